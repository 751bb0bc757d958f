import { Flags, keyFlags } from "../../cli/flags.ts";
import {
  CheckCommand,
  type Probe,
  thresholdFlags,
} from "../../features/diagnostics/cli/check/check-command.ts";
import type { CheckStatus } from "../../features/diagnostics/cli/check/verdict.ts";
import { firstGiven } from "../../platform/values.ts";

export default class CheckServer extends CheckCommand {
  static override summary = "Probe for monitoring: does lockd respond, and how fast";
  static override description =
    "One line with performance data; exit code 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN. Metrics: " +
    "latency (milliseconds), held, waiters. No response within --timeout (5s) is CRITICAL, a " +
    "draining server a WARNING. --write acquires and releases the key lockd-check/HOSTNAME, so " +
    "that a full or read-only store is found too.";
  static override examples = [
    "lockd check server -s http://127.0.0.1:9341 --warning 100 --critical 1000",
    "lockd check server --write --warning waiters=100 --json",
  ];
  static override flags = {
    namespace: keyFlags.namespace,
    write: Flags.boolean({ description: "acquire and release a lease" }),
    ...thresholdFlags,
  };
  protected override readonly unreachable: CheckStatus = "CRITICAL";

  protected override async prepare(): Promise<Probe> {
    const { flags } = await this.parse(CheckServer);
    const { probeServer, serverMetrics } = await import(
      "../../features/diagnostics/cli/check/probes.ts"
    );
    const probe = { namespace: firstGiven(flags.namespace), write: flags.write };
    const collect: Probe["collect"] = (lockd, call, credentials) =>
      probeServer(lockd, { ...probe, readable: credentials?.readable }, call);
    return { flags, metrics: serverMetrics, collect };
  }
}
