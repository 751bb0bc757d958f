import { writeFields } from "../../api/operations/fields.ts";
import { txnCalls } from "../../api/operations/transactions.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { withTxnTarget } from "../../cli/connection/exported-target.ts";
import { writeResult } from "../../cli/output/output.ts";
import { txnArgs, txnFlags, txnIdInput } from "../../cli/txn/txn-input.ts";
import { explanationText, namesFor } from "../../cli/txn/txn-output.ts";

export default class TxnExplain extends BaseCommand {
  static override summary = "Show the participants and history of one transaction";
  static override description =
    "Who takes part, what was decided and when, where it is applied, and what is missing.";
  static override examples = ["lockd txn explain d3kq0ls2v1g0005fn5g0", "lockd txn explain --json"];
  static override args = txnArgs;
  static override flags = txnFlags;

  protected override async run(): Promise<void> {
    const { flags, args } = await this.parse(TxnExplain);
    const txnId = txnIdInput(flags, args.txn, process.env);
    const connection = await this.connect(withTxnTarget(this.input, txnId));
    const txn = await connection.lockd.transactions.explain({ txnId }, this.call);
    const text = explanationText(txn, await namesFor({ input: this.input, connection }, txn));
    await writeResult(flags, writeFields(txnCalls.explain.response, txn), text);
  }
}
