import { failure } from "../api/errors.ts";
import { writeFields } from "../api/operations/fields.ts";
import { keyCalls } from "../api/operations/keys.ts";
import { allIslandsFlag, keyArgs, keyFlags, outputFlag } from "../cli/flags.ts";
import { keyInput } from "../cli/lease/lease-input.ts";
import { fieldLines, formatOf, writeResult } from "../cli/output/output.ts";
import { MultiIslandCommand } from "../features/islands/cli/command-parts.ts";

export default class Describe extends MultiIslandCommand {
  static override summary = "Show what is known of a key, without a lease";
  static override description =
    "Needs no lease, waits for nobody and changes nothing. Exit code 3: there is no such key. " +
    "lockd status shows more, in readable form.";
  static override examples = ["lockd describe orders", "lockd describe -k a -o text"];
  static override args = keyArgs;
  static override flags = {
    ...keyFlags,
    output: outputFlag("json", "text"),
    "all-islands": allIslandsFlag,
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(Describe);
    const request = keyInput(flags, args.key, process.env);
    await this.onIslands(formatOf(flags), async () => {
      const { lockd } = await this.connect();
      const found = await lockd.describe(request, this.call);
      if (found.updatedAtUnix === undefined) {
        const why = "was never acquired, or a retention has deleted it";
        throw failure("not_found", `${found.namespace}/${found.key} ${why}`);
      }
      const value = writeFields(keyCalls.describe.response, found);
      await writeResult(flags, value, fieldLines(value));
    });
  }
}
