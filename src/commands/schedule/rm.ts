import { BaseCommand } from "../../cli/base-command.ts";
import { outputFlag, requiredArg } from "../../cli/flags.ts";
import { note, writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";
import { queueFlags, queueNamespace } from "../../cli/queue/queue-input.ts";
import { warnOfStoreClock } from "../../cli/store/store-clock.ts";

export default class ScheduleRm extends BaseCommand {
  static override summary = "End a schedule";
  static override description =
    "Messages that are already due stay in the queue. Removing a missing schedule is not an error.";
  static override hiddenAliases = ["schedule:remove"];
  static override examples = ["lockd schedule rm nightly", "lockd schedule rm invoices -n billing"];
  static override args = { name: requiredArg("the name of the schedule") };
  static override flags = { namespace: queueFlags.namespace, output: outputFlag("text", "json") };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(ScheduleRm);
    const request = { namespace: queueNamespace(flags, process.env), name: args.name };
    const { lockd } = await this.connect();
    const { removed } = await lockd.schedules.remove(request, this.call);
    if (!removed) note(`note: there is no schedule ${args.name}; see lockd schedule ls`);
    await writeResult(flags, { removed }, asLines(`removed=${removed}`));
    await warnOfStoreClock(lockd, request.namespace, this.call);
  }
}
