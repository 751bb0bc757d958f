import { UsageError } from "../../api/usage-error.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { activeContext, knownContext, readContexts } from "../../cli/connection/contexts.ts";
import { contextJson, contextText } from "../../cli/context.ts";
import { optionalArg } from "../../cli/flags.ts";
import { writeResult } from "../../cli/output/output.ts";

export default class ContextShow extends BaseCommand {
  static override summary = "Show the settings of a context";
  static override description =
    "Without a name, shows the context in effect. Passwords in addresses are not shown.";
  static override examples = ["lockd context show", "lockd context show production --json"];
  static override args = { name: optionalArg("name of the context") };

  protected override async run(): Promise<void> {
    const { flags, args } = await this.parse(ContextShow);
    const file = readContexts(process.env);
    const active = args.name === undefined ? activeContext(flags.context, process.env) : undefined;
    const name = args.name ?? active?.name;
    if (name === undefined) {
      throw new UsageError("no context is in effect; name one (see lockd context list)");
    }
    const context = knownContext(file, name);
    const current = flags.context?.trim() || file.current;
    const json = contextJson(name, context, current);
    await writeResult(flags, json, contextText(name, context, current));
  }
}
