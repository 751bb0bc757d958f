import { BaseCommand } from "../../cli/base-command.ts";
import { Flags, keyArgs } from "../../cli/flags.ts";
import { fenceInput, withReplacement } from "../../cli/lease/fence-input.ts";
import { typedKey } from "../../cli/lease/lease-input.ts";
import { writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";

export default class FenceCheck extends BaseCommand {
  static override summary = "Guard a file against stale fencing tokens";
  static override description =
    "Remembers the highest token seen for a file in FILE.fence. Exit code 0 if this token is at " +
    "least as high, 6 (fencing_token_stale) if it is lower. --replace checks the token and " +
    "replaces the file under one lock, so that no older holder can write after a newer one; " +
    "without it, the check holds only for the moment it was made. Recipes for SQL, S3 and HTTP: " +
    "docs/guides/fencing.md.";
  static override examples = [
    "lockd run k -- sh -c " + "'./make >new && lockd fence check -f out.json --replace new'",
    "lockd fence check --file /srv/report.json --token 7",
    "./make | lockd fence check --file report.json --token 7 --replace - --json",
  ];
  static override args = keyArgs;
  static override flags = {
    file: Flags.string({ char: "f", description: "the file that is guarded; need not exist" }),
    token: Flags.string({
      description: "fencing token, an integer > 0 [env: LOCKD_CLIENT_FENCING_TOKEN]",
    }),
    key: Flags.string({
      char: "k",
      description: "the token's key; other keys are then refused [env: LOCKD_CLIENT_KEY]",
    }),
    namespace: Flags.string({
      char: "n",
      env: "LOCKD_CLIENT_NAMESPACE",
      description: "namespace of the key; default: default",
    }),
    replace: Flags.string({
      description: "new content of the file: a file, or - for standard input",
    }),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(FenceCheck);
    const key = typedKey(flags, args.key);
    const input = fenceInput({ ...flags, key }, this.shell, this.input.typed.has("namespace"));
    const { checkFence } = await import("../../cli/lease/fence-file.ts");
    const verdict = await withReplacement(input.file, flags.replace, (replacement) =>
      checkFence({ ...input, replacement }, new Date()),
    );
    const { file, fenceFile: guard, token, seen, replaced } = verdict;
    const before = seen === undefined ? "the first" : `newest before: ${seen}`;
    const more = replaced ? `; ${file} replaced` : "";
    const text = asLines(`fencing token ${token} passes (${before})${more}`);
    const json = { file, guard, token, seen: seen ?? null, key: input.key ?? null, replaced };
    await writeResult(flags, json, text);
  }
}
