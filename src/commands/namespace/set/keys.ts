import { UsageError } from "../../../api/usage-error.ts";
import { BaseCommand } from "../../../cli/base-command.ts";
import { Flags, keyFlags, optionalArg, outputFlag } from "../../../cli/flags.ts";
import { warnAndConfirm } from "../../../cli/input/prompt.ts";
import { writeNamespaceConfig } from "../../../features/query/cli/query.ts";
import { firstGiven } from "../../../platform/values.ts";

const consequence = "This cannot be undone.";

export default class NamespaceSetKeys extends BaseCommand {
  static override summary = "Make upper and lower case differ in the keys of a namespace";
  static override description =
    `Refused once the namespace has a key with one of the letters A to Z. ${consequence} ` +
    "Asks on a terminal.";
  static override hiddenAliases = ["ns:set:keys"];
  static override examples = [
    "lockd namespace set keys exact -n orders",
    "lockd namespace set keys exact -n orders --yes -o text",
  ];
  static override args = { mode: optionalArg("exact") };
  static override flags = {
    namespace: keyFlags.namespace,
    yes: Flags.boolean({ char: "y", description: "do not ask or warn" }),
    output: outputFlag("json", "text"),
  };

  override async run(): Promise<void> {
    const { args, flags } = await this.parse(NamespaceSetKeys);
    if (args.mode !== "exact") {
      throw new UsageError("write lockd namespace set keys exact; there is no way back to folding");
    }
    if (flags.yes !== true) await warnAndConfirm(consequence, "Make the namespace exact?");
    const request = { namespace: firstGiven(flags.namespace), keys: args.mode };
    const { lockd } = await this.connect();
    await writeNamespaceConfig(flags, await lockd.queries.setNamespaceConfig(request, this.call));
  }
}
