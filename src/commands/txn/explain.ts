import { writeMembers } from "../../api/operations/fields.ts";
import { txnCalls } from "../../api/operations/transactions.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { writeResult } from "../../cli/output/output.ts";
import { txnArgs, txnFlags, txnIdInput } from "../../cli/txn/txn-input.ts";
import { explanationText } from "../../cli/txn/txn-output.ts";

export default class TxnExplain extends BaseCommand {
  static override summary = "Tell the whole story of one transaction";
  static override description =
    "Who takes part, what was decided and when, where it is applied, and what is missing.";
  static override examples = ["lockd txn explain d3kq0ls2v1g0005fn5g0", "lockd txn explain --json"];
  static override args = txnArgs;
  static override flags = txnFlags;

  protected override async run(): Promise<void> {
    const { flags, args } = await this.parse(TxnExplain);
    const txnId = txnIdInput(flags, args.txn, process.env);
    const { lockd } = await this.connect();
    const txn = await lockd.transactions.explain({ txnId }, this.call);
    await writeResult(flags, writeMembers(txnCalls.explain.answer, txn), explanationText(txn));
  }
}
