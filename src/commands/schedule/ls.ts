import { pagesOf } from "../../api/call.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { scheduleFields } from "../../api/operations/schedules.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { outputFlag } from "../../cli/flags.ts";
import { warnOfStoreClock } from "../../cli/observe/store-clock.ts";
import { writeList } from "../../cli/output/output.ts";
import { table } from "../../cli/output/plain-text.ts";
import { queueFlags, queueNamespace } from "../../cli/queue/queue-input.ts";
import { isoTime } from "../../platform/text.ts";

export default class ScheduleLs extends BaseCommand {
  static override summary = "List the schedules of a namespace, and their next occurrences";
  static override description =
    "A next occurrence in the past means that its message still waits for a consumer.";
  static override hiddenAliases = ["schedule:list"];
  static override examples = ["lockd schedule ls", "lockd schedule ls -n orders --json"];
  static override flags = { namespace: queueFlags.namespace, output: outputFlag("text", "json") };

  protected override async run(): Promise<void> {
    const { flags } = await this.parse(ScheduleLs);
    const namespace = queueNamespace(flags, process.env);
    const { lockd } = await this.connect();
    const pages = pagesOf((cursor) => lockd.schedules.list({ namespace, cursor }, this.call));
    const all = (await Array.fromAsync(pages)).flatMap((page) => page.schedules);
    const rows = all.map((one) => {
      return [one.name, one.cron, one.timeZone, one.queue, isoTime(one.nextAtUnix)];
    });
    const text = table(["NAME", "CRON", "TIME ZONE", "QUEUE", "NEXT"], rows);
    const json = all.map((one) => writeFields(scheduleFields, one));
    await writeList(flags, json, text, "this namespace has no schedules");
    await warnOfStoreClock(lockd, namespace, this.call);
  }
}
