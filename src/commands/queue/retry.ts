import { BaseCommand } from "../../cli/base-command.ts";
import { Flags, progressFlag } from "../../cli/flags.ts";
import { note, writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";
import { progressMode } from "../../cli/output/progress.ts";
import {
  messageArgs,
  messageOrFlag,
  noteIfUnknown,
  operateFlags,
} from "../../cli/queue/operate.ts";
import { retryAll, retryText } from "../../cli/queue/retry.ts";

export default class QueueRetry extends BaseCommand {
  static override summary = "Make a delayed message due now, or all that wait for a retry";
  static override description =
    "--all leaves planned delays and deferred messages alone. Counts of attempts stay as they " +
    "are. A message that is ready or in flight is not changed. For dead letters, use " +
    "lockd queue dlq redrive.";
  static override usage = "queue retry QUEUE [MESSAGE] [FLAGS]";
  static override hiddenAliases = ["q:retry"];
  static override examples = [
    "lockd queue retry jobs 019301d0-7a5e-7f3a-9b1c-2f9e6a0c4d11",
    "lockd queue retry jobs --all",
  ];
  static override args = messageArgs;
  static override flags = {
    ...operateFlags,
    ...progressFlag,
    all: Flags.boolean({ description: "all messages that wait for a retry after a failure" }),
  };

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(QueueRetry);
    const { messageId, ...address } = messageOrFlag(flags, argv, "--all", flags.all === true);
    const { queues } = (await this.connect()).lockd;
    if (messageId !== undefined) {
      const result = await queues.retry({ ...address, messageId }, this.call);
      const { retried, state, obstacle } = result;
      return await writeResult(flags, { retried, state, obstacle }, asLines(retryText(result)));
    }
    const { signal: stop, correlationId } = this.interruptibleCall();
    const progress = progressMode(flags);
    const retried = await retryAll(queues, { address, progress, stop, correlationId });
    await writeResult(flags, { retried }, asLines(`retried=${retried}`));
    if (retried > 0 || (await noteIfUnknown(queues, address, { signal: stop, correlationId })))
      return;
    note(
      `no message of ${address.queue} waits for a retry; lockd queue ls also counts dead letters`,
    );
  }
}
