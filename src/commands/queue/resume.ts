import { PauseCommand } from "../../cli/queue/operate.ts";

export default class QueueResume extends PauseCommand {
  static override summary = "Let a paused queue deliver again";
  static override description = "Waiting consumers go on by themselves. A rate stays as it is.";
  static override hiddenAliases = ["q:resume"];
  static override examples = [
    "lockd queue resume jobs",
    "lockd queue resume jobs -n orders --json",
  ];
  protected override readonly paused = false;
}
