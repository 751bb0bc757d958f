import { UsageError } from "../../../api/usage-error.ts";
import { BaseCommand } from "../../../cli/base-command.ts";
import { Flags, keyFlags, optionalArg, outputFlag } from "../../../cli/flags.ts";
import { secondsInput } from "../../../cli/queue/queue-input.ts";
import { writeNamespaceConfig } from "../../../features/query/cli/query.ts";
import { firstGiven } from "../../../platform/values.ts";

export default class NamespaceSetRetention extends BaseCommand {
  static override summary = "Delete the records of empty keys that nobody has held for some time";
  static override description =
    "The sweep deletes the record of a key that has no state and no attachment. Its tokens and " +
    "versions still never repeat. It needs the right ALL=rw.";
  static override hiddenAliases = ["ns:set:retention"];
  static override examples = [
    "lockd namespace set retention 30d -n orders",
    "lockd namespace set retention none -n orders",
  ];
  static override args = { time: optionalArg("from 1s to 3650d; or none, to keep them for ever") };
  static override flags = {
    namespace: keyFlags.namespace,
    yes: Flags.boolean({ char: "y", description: "has no effect" }),
    output: outputFlag("json", "text"),
  };

  override async run(): Promise<void> {
    const { args, flags } = await this.parse(NamespaceSetRetention);
    const isOff = args.time?.trim() === "none";
    const retentionSeconds = isOff ? 0 : secondsInput(firstGiven(args.time), "the retention");
    // Somebody who writes 0 may mean "at once" or "never".
    if (!isOff && !retentionSeconds) {
      throw new UsageError("give a time such as 30d, or none to keep the records of keys for ever");
    }
    const request = { namespace: firstGiven(flags.namespace), retentionSeconds };
    const { lockd } = await this.connect();
    await writeNamespaceConfig(flags, await lockd.queries.setNamespaceConfig(request, this.call));
  }
}
