import { DecideCommand } from "../../cli/txn/decide.ts";
import { txnCluster } from "../../features/islands/cli/command-parts.ts";

export default class TxnRollback extends DecideCommand {
  static override summary = "Discard everything that was changed under a transaction";
  static override description =
    "All changed keys stay as they were and their leases end; dequeued messages return to their " +
    "queues. A key without changes stays held. Safe to repeat. Exit code 4: the transaction was " +
    "already committed.";
  static override examples = [
    "lockd txn rollback",
    "lockd txn rollback d3kq0ls2v1g0005fn5g0 --dry-run",
  ];
  protected override readonly state = "rollback";
  protected override readonly cluster = txnCluster;
}
