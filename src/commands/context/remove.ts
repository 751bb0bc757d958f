import { BaseCommand } from "../../cli/base-command.ts";
import { type ContextFile, changeContexts, knownContext } from "../../cli/connection/contexts.ts";
import { destructiveFlags, requiredArg } from "../../cli/flags.ts";
import { writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";

export default class ContextRemove extends BaseCommand {
  static override summary = "Remove a context";
  static override description =
    "Removes only the saved settings, and no data on the server or in the store.";
  static override hiddenAliases = ["context:rm"];
  static override examples = [
    "lockd context remove production",
    "lockd context remove production --dry-run",
  ];
  static override args = { name: requiredArg("name of the context") };
  static override flags = destructiveFlags;

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(ContextRemove);
    const without = (file: ContextFile): ContextFile => {
      knownContext(file, args.name);
      const contexts = new Map(file.contexts);
      contexts.delete(args.name);
      return { current: file.current === args.name ? undefined : file.current, contexts };
    };
    const dry = flags["dry-run"];
    const { current } = await changeContexts(process.env, without, { dryRun: dry });
    const json = { removed: args.name, current: current ?? null, dry_run: dry ? true : undefined };
    const verb = dry ? "would remove" : "removed";
    await writeResult(flags, json, asLines(`${verb} context ${args.name}`));
  }
}
