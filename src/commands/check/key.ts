import { Flags, keyArgs, keyFlags } from "../../cli/flags.ts";
import { keyInput } from "../../cli/lease/lease-input.ts";
import {
  CheckCommand,
  type Probe,
  thresholdFlags,
} from "../../features/diagnostics/cli/check/check-command.ts";
import { firstGiven } from "../../platform/values.ts";

export default class CheckKey extends CheckCommand {
  static override summary = "Probe for monitoring: who holds a key, and for how long";
  static override description =
    "One line with performance data; exit code 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN. Metrics: " +
    "held-for and remaining (seconds), waiters. Use --expect held to detect a service that is " +
    "not running, and --critical held-for=RANGE to detect one that hangs.";
  static override examples = [
    "lockd check key nightly --warning 3600 --critical 7200",
    "lockd check key leader --expect held --owner 'web-*'",
    "lockd check key migration --expect free --json",
  ];
  static override args = keyArgs;
  static override flags = {
    ...keyFlags,
    expect: Flags.string({
      options: ["held", "free"],
      description: "CRITICAL unless the key is in this state",
    }),
    owner: Flags.string({
      description: "CRITICAL unless this owner holds the key; a * at the end matches any text",
    }),
    ...thresholdFlags,
  };

  protected override async prepare(): Promise<Probe> {
    const { flags, args } = await this.parse(CheckKey);
    const { probeKey, keyMetrics } = await import("../../features/diagnostics/cli/check/probes.ts");
    const { namespace, key = "" } = keyInput(flags, args.key, process.env);
    const probe = { namespace, key, expect: flags.expect, owner: firstGiven(flags.owner) };
    const collect: Probe["collect"] = (lockd, call) => probeKey(lockd, probe, call);
    return { flags, metrics: keyMetrics, collect };
  }
}
