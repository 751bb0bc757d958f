import { Flags } from "../../../cli/flags.ts";
import { DeadLettersCommand } from "../../../cli/queue/dead-letters.ts";

export default class QueueDlqPurge extends DeadLettersCommand {
  static override summary = "Delete dead letters for good";
  static override usage = "queue dlq purge QUEUE [MESSAGE...] [FLAGS]";
  static override description =
    "Name the messages, or --all of the queue. Asks on a terminal; elsewhere --yes is needed.";
  static override hiddenAliases = ["q:dlq:purge"];
  static override examples = [
    "lockd queue dlq purge jobs 019301d0-7a5e-7f3a-9b1c-2f9e6a0c4d11 --yes",
    "lockd queue dlq purge jobs --all --dry-run",
    "lockd queue dlq purge jobs --all",
  ];
  static override flags = {
    ...DeadLettersCommand.flags,
    yes: Flags.boolean({ char: "y", description: "do not ask" }),
  };
  protected override readonly kind = "purge";
}
