import { failure } from "../../api/errors.ts";
import { printJson } from "../../api/json-text.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { finishedJob } from "../../api/operations/queues.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { noteOnce, writeResult } from "../../cli/output/output.ts";
import { messageArgs, namedMessage, operateFlags } from "../../cli/queue/operate.ts";
import { waitFlags, waitMsOf } from "../../cli/wait-flags.ts";
import { doneJob, droppedResultText, waitForJob } from "../../client/queue/job-outcomes.ts";
import { SystemClock } from "../../platform/clock.ts";

export default class QueueWait extends BaseCommand {
  static override summary = "Wait until a job has finished, and print its result";
  static override description =
    "Prints the result as one line of JSON, or nothing if the job has none; --json prints the " +
    "whole outcome. If the result was dropped, a warning on stderr says why. " +
    "The queue must keep outcomes: lockd queue set QUEUE --keep 24h. A typed " +
    "--timeout also limits the wait, unless --wait is given.";
  static override usage = "queue wait QUEUE MESSAGE [FLAGS]";
  static override hiddenAliases = ["q:wait"];
  static override examples = [
    "lockd queue wait jobs 019301d0-7a5e-7f3a-9b1c-2f9e6a0c4d11",
    "lockd queue wait jobs 019301d0-7a5e-7f3a-9b1c-2f9e6a0c4d11 --wait 5m --json",
  ];
  static override args = messageArgs;
  static override flags = { ...operateFlags, ...waitFlags("for the job", "forever") };

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(QueueWait);
    const request = namedMessage(flags, argv);
    const typed = this.input.typed.has("timeout") && this.input.flags.timeout;
    const timeoutMs = waitMsOf(flags, typed && typed !== "0" ? typed : "forever");
    const call = this.interruptibleCall();
    const { queues } = (await this.connect()).lockd;
    const clock = new SystemClock();
    const { finished } =
      timeoutMs === 0
        ? await queues.outcome(request, call)
        : { finished: await waitForJob(queues, clock, request, { ...call, timeoutMs }) };
    if (finished === undefined) {
      throw failure("timeout", `job ${request.messageId} has not finished`, { operation: "wait" });
    }
    const { result } = doneJob(request, finished);
    const warning = droppedResultText(request, finished);
    if (warning !== undefined) noteOnce(warning, true);
    const text = result === undefined ? "" : `${printJson(result)}\n`;
    await writeResult(flags, writeFields(finishedJob, finished), text);
  }
}
