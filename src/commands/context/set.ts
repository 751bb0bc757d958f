import { BaseCommand } from "../../cli/base-command.ts";
import { changeContexts, knownContext } from "../../cli/connection/contexts.ts";
import { changedContext, contextJson, contextText, namedOrActive } from "../../cli/context.ts";
import { Flags, optionalArg } from "../../cli/flags.ts";
import { writeResult } from "../../cli/output/output.ts";

export default class ContextSet extends BaseCommand {
  static override summary = "Change some settings of a context, and keep the others";
  static override description =
    "Takes the settings of `lockd context add`. Without a name, changes the context in effect.";
  static override usage = "context set [NAME] [FLAGS]";
  static override examples = [
    "lockd context set --server locks-a,locks-b",
    "lockd context set production -n shop --timeout 5s",
  ];
  static override args = { name: optionalArg("name of the context") };
  static override flags = {
    namespace: Flags.string({ char: "n", description: "namespace of keys that name none" }),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(ContextSet);
    const name = namedOrActive(args.name, flags.context);
    const file = await changeContexts(process.env, (before) => {
      const changed = changedContext(knownContext(before, name), flags, this.input.typed);
      return { ...before, contexts: new Map(before.contexts).set(name, changed) };
    });
    const shown = [name, knownContext(file, name), file.current] as const;
    await writeResult(flags, contextJson(...shown), contextText(...shown));
  }
}
