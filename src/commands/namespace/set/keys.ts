import { UsageError } from "../../../api/usage-error.ts";
import { BaseCommand } from "../../../cli/base-command.ts";
import { keyFlags, optionalArg, outputFlag } from "../../../cli/flags.ts";
import { writeNamespaceConfig } from "../../../cli/query.ts";
import { firstGiven } from "../../../platform/values.ts";

export default class NamespaceSetKeys extends BaseCommand {
  static override summary = "Make upper and lower case differ in the keys of a namespace";
  static override description =
    "Refused once the namespace has a key with one of the letters A to Z. It cannot be undone, " +
    "and releases without exact namespaces refuse the whole store from then on.";
  static override hiddenAliases = ["ns:set:keys"];
  static override examples = ["lockd namespace set keys exact -n orders"];
  static override args = { mode: optionalArg("exact") };
  static override flags = { namespace: keyFlags.namespace, output: outputFlag("json", "text") };

  protected override async run(): Promise<void> {
    const { args, flags } = await this.parse(NamespaceSetKeys);
    if (args.mode === undefined) throw new UsageError("write lockd namespace set keys exact");
    const request = { namespace: firstGiven(flags.namespace), keys: args.mode };
    const { lockd } = await this.connect();
    await writeNamespaceConfig(flags, await lockd.queries.setNamespaceConfig(request, this.call));
  }
}
