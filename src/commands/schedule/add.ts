import { chunksOf } from "../../api/bodies.ts";
import { failure } from "../../api/errors.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { scheduleCalls } from "../../api/operations/schedules.ts";
import { schedulePayloadBytesMax } from "../../api/schedules.ts";
import { UsageError } from "../../api/usage-error.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { Flags, optionalArg, outputFlag, requiredArg } from "../../cli/flags.ts";
import { limitedText } from "../../cli/input/input-text.ts";
import { note, writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";
import { enqueueFlags, payloadInput, scheduleOptionsOf } from "../../cli/queue/enqueue-input.ts";
import { queueFlags, queueNamespace } from "../../cli/queue/queue-input.ts";
import { warnOfStoreClock } from "../../cli/store/store-clock.ts";
import { cronWarning } from "../../client/queue/cron-warning.ts";
import { isoTime } from "../../platform/text.ts";

export default class ScheduleAdd extends BaseCommand {
  static override summary = "Put a message into a queue at every occurrence of a cron expression";
  static override description =
    "Replaces the schedule of the same name; the same command again changes nothing. After " +
    "downtime, one message stands for all occurrences that were missed. Each message has the " +
    "attributes lockd_schedule and lockd_scheduled_at.";
  static override examples = [
    "lockd schedule add nightly '0 3 * * *' --queue reports --tz Europe/Berlin",
    "lockd schedule add poll '*/5 * * * *' -q jobs --no-overlap '{\"task\": \"poll\"}'",
  ];
  static override strict = false;
  static override args = {
    name: requiredArg("the name of the schedule"),
    cron: requiredArg("minute, hour, day of the month, month, day of the week; in quotes"),
    payload: optionalArg("the text of each message, up to 8 KiB; - for stdin"),
  };
  static override flags = {
    queue: Flags.string({ char: "q", required: true, description: "the queue" }),
    namespace: queueFlags.namespace,
    tz: Flags.string({ description: "time zone, such as Europe/Berlin; default UTC" }),
    data: Flags.string({ char: "d", description: "the payload as text, even if it begins with -" }),
    file: Flags.string({ char: "f", description: "file with the payload, - for stdin" }),
    "content-type": enqueueFlags["content-type"],
    "max-attempts": enqueueFlags["max-attempts"],
    "max-deliveries": enqueueFlags["max-deliveries"],
    priority: enqueueFlags.priority,
    group: enqueueFlags.group,
    attr: enqueueFlags.attr,
    "attr-json": enqueueFlags["attr-json"],
    visibility: enqueueFlags.visibility,
    ttl: Flags.string({ description: "drop a message this long after its occurrence" }),
    "no-overlap": Flags.boolean({ description: "skip an occurrence while the last waits or runs" }),
    output: outputFlag("text", "json"),
  };

  override async run(): Promise<void> {
    const { flags, args, argv } = await this.parse(ScheduleAdd);
    if (argv.length > 3) {
      throw new UsageError("too many arguments; put the cron expression in quotes: '0 3 * * *'");
    }
    const body = payloadInput(this.words, args.payload, flags);
    const payload = await limitedText(chunksOf(body), "the payload", schedulePayloadBytesMax, () =>
      failure("invalid_schedule", `the payload has more than ${schedulePayloadBytesMax} bytes`),
    );
    const when = { name: args.name, cron: args.cron, timeZone: flags.tz, queue: flags.queue };
    const namespace = queueNamespace(flags, process.env);
    const request = { ...scheduleOptionsOf(flags), ...when, namespace, payload };
    const { lockd } = await this.connect();
    const added = await lockd.schedules.add(request, this.call);
    const { name, outcome, nextAtUnix } = added;
    const text = `schedule=${name} outcome=${outcome} next=${isoTime(nextAtUnix)}`;
    await writeResult(flags, writeFields(scheduleCalls.add.response, added), asLines(text));
    const warning = cronWarning(added.cron);
    if (warning !== undefined) note(`warning: ${warning}`);
    await warnOfStoreClock(lockd, namespace, this.call);
  }
}
