import { queueArgs, queueFlags, queueInput } from "../../cli/queue/queue-input.ts";
import {
  CheckCommand,
  type Probe,
  thresholdFlags,
} from "../../features/diagnostics/cli/check/check-command.ts";

export default class CheckQueue extends CheckCommand {
  static override summary = "Probe for monitoring: how full a queue is, and how old";
  static override description =
    "One line with performance data; exit code 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN. Metrics: " +
    "ready, age (seconds since the oldest ready message was enqueued), in-flight, delayed, dead, " +
    "paused (0 or 1), workers, running (seconds since the oldest delivery began), stuck " +
    "(problems that the dashboard would list, except retries), retrying (the part of delayed " +
    "that waits after a failure). A range without a name applies to ready. " +
    "An unused queue counts as empty.";
  static override examples = [
    "lockd check queue jobs --warning 100 --critical 1000",
    "lockd check queue jobs --warning age=60 --critical age=600 --critical dead=0",
    "lockd check queue jobs --critical stuck=0 --warning running=600",
    "lockd check queue jobs --warning retrying=10",
    "lockd check queue jobs -n orders -w in-flight=1: --json",
  ];
  static override args = queueArgs;
  static override flags = { ...queueFlags, ...thresholdFlags };

  protected override async prepare(): Promise<Probe> {
    const { flags, args } = await this.parse(CheckQueue);
    const { probeQueue, queueMetrics } = await import(
      "../../features/diagnostics/cli/check/probes.ts"
    );
    const probe = queueInput(flags, args.queue, process.env);
    const collect: Probe["collect"] = (lockd, call) => probeQueue(lockd, probe, call);
    return { flags, metrics: queueMetrics, collect };
  }
}
