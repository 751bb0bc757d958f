import { PauseCommand } from "../../cli/queue/operate.ts";

export default class QueuePause extends PauseCommand {
  static override summary = "Stop the deliveries of a queue until it is resumed";
  static override description =
    "Producers can still send, and consumers finish the messages that they hold. A pause " +
    "survives restarts, and lockd queue ls shows it.";
  static override hiddenAliases = ["q:pause"];
  static override examples = ["lockd queue pause jobs", "lockd queue pause jobs -n orders --json"];
  protected override readonly paused = true;
}
