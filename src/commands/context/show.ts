import { BaseCommand } from "../../cli/base-command.ts";
import { knownContext, readContexts } from "../../cli/connection/contexts.ts";
import { contextJson, contextText, namedOrActive } from "../../cli/context.ts";
import { optionalArg } from "../../cli/flags.ts";
import { writeResult } from "../../cli/output/output.ts";

export default class ContextShow extends BaseCommand {
  static override summary = "Show the settings of a context";
  static override description =
    "Without a name, shows the context in effect. Passwords in addresses are not shown.";
  static override examples = ["lockd context show", "lockd context show production --json"];
  static override args = { name: optionalArg("name of the context") };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(ContextShow);
    const file = readContexts(process.env);
    const name = namedOrActive(args.name, flags.context);
    const context = knownContext(file, name);
    const current = flags.context?.trim() || file.current;
    const json = contextJson(name, context, current);
    await writeResult(flags, json, contextText(name, context, current));
  }
}
