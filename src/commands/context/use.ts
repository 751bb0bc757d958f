import { UsageError } from "../../api/usage-error.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { changeContexts, knownContext } from "../../cli/connection/contexts.ts";
import { noteContextOverrides } from "../../cli/context.ts";
import { Flags, optionalArg } from "../../cli/flags.ts";
import { writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";

export default class ContextUse extends BaseCommand {
  static override summary = "Choose the context that commands use from now on";
  static override description =
    "Flags, LOCKD_CLIENT_* variables, --context and LOCKD_CONTEXT override it, and it overrides " +
    "the config file. --none: use no context.";
  static override usage = "context use NAME | context use --none";
  static override examples = ["lockd context use production", "lockd context use --none"];
  static override args = { name: optionalArg("name of the context") };
  static override flags = { none: Flags.boolean({ description: "use no context any more" }) };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(ContextUse);
    if ((args.name === undefined) !== (flags.none === true)) {
      throw new UsageError("name a context, or say --none");
    }
    await changeContexts(process.env, (file) => {
      if (args.name !== undefined) knownContext(file, args.name);
      return { ...file, current: args.name };
    });
    const current = args.name ?? null;
    if (current !== null) noteContextOverrides(current, process.env);
    const text = current === null ? "no context is used\n" : asLines(`using context ${current}`);
    await writeResult(flags, { current }, text);
  }
}
