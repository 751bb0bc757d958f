import { pagesOf } from "../../api/call.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { scheduleFields } from "../../api/operations/schedules.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { outputFlag } from "../../cli/flags.ts";
import { writeList } from "../../cli/output/output.ts";
import { table } from "../../cli/output/plain-text.ts";
import { queueFlags, queueNamespace } from "../../cli/queue/queue-input.ts";
import { warnOfStoreClock } from "../../cli/store/store-clock.ts";
import { isoTime } from "../../platform/text.ts";

const heads = ["NAME", "CRON", "TIME ZONE", "QUEUE", "NEXT", "LAST", "STATE", "LAST SKIPPED"];

export default class ScheduleLs extends BaseCommand {
  static override summary = "List the schedules of a namespace, with their next and last jobs";
  static override description =
    "A next occurrence in the past means that its message still waits for a consumer.";
  static override hiddenAliases = ["schedule:list"];
  static override examples = ["lockd schedule ls", "lockd schedule ls -n orders --json"];
  static override flags = { namespace: queueFlags.namespace, output: outputFlag("text", "json") };

  override async run(): Promise<void> {
    const { flags } = await this.parse(ScheduleLs);
    const namespace = queueNamespace(flags, process.env);
    const { lockd } = await this.connect();
    const pages = pagesOf((cursor) => lockd.schedules.list({ namespace, cursor }, this.call));
    const all = (await Array.fromAsync(pages)).flatMap((page) => page.schedules);
    const rows = all.map((one) => {
      const { name, cron, timeZone, queue, nextAtUnix, lastState = "-" } = one;
      const [last, skipped] = [one.lastAtUnix, one.lastSkippedAtUnix].map((unix) =>
        unix === undefined ? "-" : isoTime(unix),
      );
      return [name, cron, timeZone, queue, isoTime(nextAtUnix), `${last}`, lastState, `${skipped}`];
    });
    const text = table(heads, rows);
    const json = all.map((one) => writeFields(scheduleFields, one));
    await writeList(flags, json, text, "this namespace has no schedules");
    await warnOfStoreClock(lockd, namespace, this.call);
  }
}
