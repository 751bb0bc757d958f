import { writeFields } from "../../api/operations/fields.ts";
import { scheduleCalls } from "../../api/operations/schedules.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { outputFlag, requiredArg } from "../../cli/flags.ts";
import { note, writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";
import { queueFlags, queueNamespace } from "../../cli/queue/queue-input.ts";
import { mintRepeatKey } from "../../client/retry/repeats.ts";

export default class ScheduleRun extends BaseCommand {
  static override summary = "Put a schedule's message into its queue now";
  static override description =
    "The times of the schedule do not change. If the schedule has --no-overlap and its last " +
    "message waits or runs, nothing is added: the command prints that message's id, and " +
    "outcome=skipped.";
  static override examples = ["lockd schedule run nightly", "lockd schedule run sync -n billing"];
  static override args = { name: requiredArg("the name of the schedule") };
  static override flags = { namespace: queueFlags.namespace, output: outputFlag("text", "json") };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(ScheduleRun);
    const request = { namespace: queueNamespace(flags, process.env), name: args.name };
    const { lockd } = await this.connect();
    const ran = await lockd.schedules.run(
      { ...request, idempotencyKey: mintRepeatKey() },
      this.call,
    );
    const { queue, messageId, outcome } = ran;
    if (outcome === "skipped")
      note("note: nothing was added: the last message still waits or runs");
    const text = asLines(`message_id=${messageId} queue=${queue} outcome=${outcome}`);
    await writeResult(flags, writeFields(scheduleCalls.run.response, ran), text);
  }
}
