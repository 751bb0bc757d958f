import {
  CheckCommand,
  type Probe,
  thresholdFlags,
} from "../../features/diagnostics/cli/check/check-command.ts";

export default class CheckIslands extends CheckCommand {
  static override summary = "Probe for monitoring: can the islands decide transactions";
  static override description =
    "One line with performance data; exit code 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN. A lost " +
    "majority of the voters, an unfinished bootstrap and a server that is out of its cluster are " +
    "CRITICAL. Other problems are a WARNING, such as a missing leader, an island or witness that " +
    "does not respond, another island's server that has left, or two islands without a witness. " +
    "Metrics: answering (voters), voters, members, in-doubt and lag (sums over the islands), " +
    "term. A store that is not an island is UNKNOWN.";
  static override examples = [
    "lockd check islands",
    "lockd check islands --critical answering=3: --warning in-doubt=0",
  ];
  static override flags = { ...thresholdFlags };

  protected override async prepare(): Promise<Probe> {
    const { flags } = await this.parse(CheckIslands);
    const { respondingInput } = await import("../../features/islands/cli/other-islands.ts");
    this.input = await respondingInput(this.input);
    const { probeIslands, islandMetrics } = await import(
      "../../features/diagnostics/cli/check/probes.ts"
    );
    return { flags, metrics: islandMetrics, collect: probeIslands };
  }
}
