import { DecideCommand } from "../../cli/txn/decide.ts";
import { txnCluster } from "../../features/islands/cli/command-parts.ts";

export default class TxnCommit extends DecideCommand {
  static override summary = "Commit everything that was changed under a transaction";
  static override description =
    "All changed keys become visible at once and their leases end; dequeued messages are " +
    "acknowledged. A key without changes stays held. Safe to repeat. Exit code 4: the " +
    "transaction was already rolled back.";
  static override examples = [
    "lockd txn commit",
    "lockd txn commit d3kq0ls2v1g0005fn5g0 -p orders/1",
  ];
  protected override readonly state = "commit";
  protected override readonly cluster = txnCluster;
}
