import { DeadLettersCommand } from "../../../cli/queue/dead-letters.ts";

export default class QueueDlqRedrive extends DeadLettersCommand {
  static override summary = "Put dead letters back into their queue, with fresh counters";
  static override usage = "queue dlq redrive QUEUE [MESSAGE...] [FLAGS]";
  static override description =
    "Name the messages, or --all of the queue. A dead letter whose unique key is taken is " +
    "skipped and named; the others are redriven, and the exit code is 4.";
  static override hiddenAliases = ["q:dlq:redrive"];
  static override examples = [
    "lockd queue dlq redrive jobs 019301d0-7a5e-7f3a-9b1c-2f9e6a0c4d11",
    "lockd queue dlq redrive jobs --all --dry-run",
    "lockd queue dlq redrive jobs --all",
  ];
  protected override readonly kind = "redrive";
}
