import {
  CheckCommand,
  type Probe,
  thresholdFlags,
} from "../../features/diagnostics/cli/check/check-command.ts";

export default class CheckTxn extends CheckCommand {
  static override summary = "Probe for monitoring: transactions that are old or in doubt";
  static override description =
    "One line with performance data; exit code 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN. Metrics: " +
    "in-doubt (pending beyond its deadline, waiting for its database for over 10 s, or decided " +
    "and not applied everywhere), pending, pending-age (seconds, of the oldest). By default any " +
    "transaction in doubt is a WARNING; a damaged one is always CRITICAL.";
  static override examples = [
    "lockd check txn",
    "lockd check txn --critical in-doubt=10 --warning pending-age=300",
  ];
  static override flags = { ...thresholdFlags };

  protected override async prepare(): Promise<Probe> {
    const { flags } = await this.parse(CheckTxn);
    this.input = { ...this.input, readsAllNamespaces: true };
    const { probeTransactions, txnMetrics } = await import(
      "../../features/diagnostics/cli/check/probes.ts"
    );
    // A default: the last range of a metric wins, so the user's own overrides it.
    const warning = ["in-doubt=0", ...(flags.warning ?? [])];
    return { flags: { ...flags, warning }, metrics: txnMetrics, collect: probeTransactions };
  }
}
