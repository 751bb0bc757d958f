import { existsSync } from "node:fs";
import path from "node:path";
import { failure } from "../../api/errors.ts";
import { UsageError } from "../../api/usage-error.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { destructiveFlags, Flags } from "../../cli/flags.ts";
import { writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";
import { defaultListenFor } from "../../cli/serve/listener-options.ts";
import { configJson, configText, readSettings } from "../../cli/serve/settings.ts";
import { configDirectory, expandHome } from "../../platform/files/home-directory.ts";
import { replaceFile, writing } from "../../platform/files/replace-file.ts";

export default class ConfigGen extends BaseCommand {
  static override summary = "Write a config file with every server setting and its default";
  static override description =
    "Every line is a default, so the file changes nothing until edited. Exit code 4: the file " +
    "exists; see --force. With --stdout --json: the same as one JSON object.";
  static override examples = [
    "lockd config gen --stdout",
    "lockd config gen --stdout --json | jq -r .listen",
    "lockd config gen --force --dry-run",
    "lockd config gen --out /etc/lockd/config.yaml",
  ];
  static override flags = {
    out: Flags.string({ description: "file to write; default <config-dir>/config.yaml" }),
    stdout: Flags.boolean({ description: "print instead of writing a file" }),
    force: Flags.boolean({ description: "replace an existing file" }),
    ...destructiveFlags,
  };

  override async run(): Promise<void> {
    const { flags } = await this.parse(ConfigGen);
    if (flags.stdout && flags.out !== undefined) {
      throw new UsageError("--stdout and --out cannot be combined");
    }
    const { env } = process;
    const defaults = readSettings({ flags: {}, env, config: { path: undefined, values: {} } });
    const here = { listen: defaultListenFor(defaults, env) };
    if (flags.stdout) {
      await writeResult(flags, configJson(here), configText(here));
      return;
    }
    const file = path.resolve(
      flags.out === undefined
        ? path.join(configDirectory(env), "config.yaml")
        : expandHome(flags.out, env),
    );
    if (existsSync(file) && !flags.force) throw failure("already_there", `${file} exists`);
    if (flags["dry-run"]) {
      const replaced = existsSync(file);
      const text = asLines(`would ${replaced ? "replace" : "write"} ${file}`);
      await writeResult(flags, { dry_run: true, wrote: file, replaced }, text);
      return;
    }
    const { makeDurableDirectory } = await import("../../platform/files/make-directory.ts");
    await writing(file, () => makeDurableDirectory(path.dirname(file), 0o755));
    await replaceFile(file, configText(here));
    await writeResult(flags, { wrote: file }, asLines(`wrote default config to ${file}`));
  }
}
