import { BaseCommand } from "../../cli/base-command.ts";
import { Flags } from "../../cli/flags.ts";
import { writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";
import { messageArgs, messageOrFlag, operateFlags } from "../../cli/queue/operate.ts";

export default class QueueCancel extends BaseCommand {
  static override summary = "Delete one message, even if a consumer is working on it";
  static override description =
    "Prints what the message was: ready, delayed or in_flight. Its consumer finds out within " +
    "5 s, and stops the handler. A transaction that holds it is rolled back. With --unique, it " +
    "deletes the message with that key and its successor, and prints their ids.";
  static override usage = "queue cancel QUEUE [MESSAGE] [FLAGS]";
  static override hiddenAliases = ["q:cancel"];
  static override examples = [
    "lockd queue cancel jobs 019301d0-7a5e-7f3a-9b1c-2f9e6a0c4d11",
    "lockd queue cancel jobs 019301d0-7a5e-7f3a-9b1c-2f9e6a0c4d11 --json",
    "lockd queue cancel reminders --unique cart/42",
  ];
  static override args = messageArgs;
  static override flags = {
    ...operateFlags,
    unique: Flags.string({ description: "the unique key of the message, instead of its id" }),
  };

  override async run(): Promise<void> {
    const { flags, argv } = await this.parse(QueueCancel);
    const { unique } = flags;
    const request = { ...messageOrFlag(flags, argv, "--unique", unique !== undefined), unique };
    const { lockd } = await this.connect();
    const { state, messageId, successorId } = await lockd.queues.cancel(request, this.call);
    const json = { cancelled: true, state, message_id: messageId, successor_id: successorId };
    const lines = [`cancelled${messageId ? ` ${messageId}` : ""}, was ${state}`];
    if (successorId !== undefined) lines.push(`cancelled ${successorId}, its successor`);
    await writeResult(flags, json, asLines(lines));
  }
}
