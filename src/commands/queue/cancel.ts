import { BaseCommand } from "../../cli/base-command.ts";
import { writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";
import { messageArgs, namedMessage, operateFlags } from "../../cli/queue/operate.ts";

export default class QueueCancel extends BaseCommand {
  static override summary = "Delete one message, even if a consumer is working on it";
  static override description =
    "Prints what the message was: ready, delayed or in_flight. Its consumer finds out within " +
    "5 s, and stops the handler. A transaction that holds it is rolled back.";
  static override usage = "queue cancel QUEUE MESSAGE [FLAGS]";
  static override hiddenAliases = ["q:cancel"];
  static override examples = [
    "lockd queue cancel jobs 019301d0-7a5e-7f3a-9b1c-2f9e6a0c4d11",
    "lockd queue cancel jobs 019301d0-7a5e-7f3a-9b1c-2f9e6a0c4d11 --json",
  ];
  static override args = messageArgs;
  static override flags = operateFlags;

  protected override async run(): Promise<void> {
    const { flags, argv } = await this.parse(QueueCancel);
    const request = namedMessage(flags, argv);
    const { lockd } = await this.connect();
    const { state } = await lockd.queues.cancel(request, this.call);
    await writeResult(flags, { cancelled: true, state }, asLines(`cancelled, was ${state}`));
  }
}
