import { LockdTransportError } from "../../api/errors.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { txnCalls } from "../../api/operations/transactions.ts";
import { withTxnTarget } from "../../cli/connection/exported-target.ts";
import { writeResult } from "../../cli/output/output.ts";
import { txnArgs, txnFlags, txnIdInput } from "../../cli/txn/txn-input.ts";
import { explanationText, namesFor } from "../../cli/txn/txn-output.ts";
import { MultiIslandCommand, txnCluster } from "../../features/islands/cli/command-parts.ts";
import { describeFailure } from "../../platform/text.ts";

export default class TxnExplain extends MultiIslandCommand {
  static override summary = "Show the participants and history of one transaction";
  static override description =
    "Who takes part, what was decided and when, where it is applied, and what is missing.";
  static override examples = ["lockd txn explain d3kq0ls2v1g0005fn5g0", "lockd txn explain --json"];
  static override args = txnArgs;
  static override flags = txnFlags;

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(TxnExplain);
    const txnId = txnIdInput(flags, args.txn, process.env);
    const input = await this.anyIsland(withTxnTarget(this.input, txnId));
    const connection = await this.connect({ ...input, readsAllNamespaces: true });
    const txn = await connection.lockd.transactions.explain({ txnId }, this.call).catch((error) => {
      const other = input.clusterIsland?.name;
      if (other === undefined || describeFailure(error).code !== "txn_not_found") throw error;
      // The silent island may have committed it alone, so "not found" would be a guess.
      const text = `the island in use does not respond, and ${other} has no record of ${txnId}`;
      throw new LockdTransportError("transport", text);
    });
    const target = { input: this.input, connection, cluster: txnCluster };
    const text = explanationText(txn, await namesFor(target, txn));
    await writeResult(flags, writeFields(txnCalls.explain.response, txn), text);
  }
}
