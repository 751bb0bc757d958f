import { BaseCommand } from "../../cli/base-command.ts";
import { withRetries } from "../../cli/txn/decide.ts";
import { txnArgs, txnFlags, txnInput } from "../../cli/txn/txn-input.ts";
import { writeOutcome } from "../../cli/txn/txn-output.ts";

export default class TxnReplay extends BaseCommand {
  static override summary = "Find out how a transaction stands, and finish it when it is decided";
  static override description =
    "Prints the outcome, applies it where that has not happened yet, and rolls the transaction " +
    "back if it is undecided past its deadline. Use it when the response to a commit was lost.";
  static override examples = ["lockd txn replay d3kq0ls2v1g0005fn5g0", "lockd txn replay --json"];
  static override args = txnArgs;
  static override flags = txnFlags;

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(TxnReplay);
    const { txnId, input } = txnInput(flags, args.txn, this.input);
    const call = this.interruptibleCall();
    const { lockd } = await this.connect(input);
    const result = await withRetries(
      () => lockd.transactions.replay({ txnId }, call),
      call.signal,
      this.input,
    );
    await writeOutcome(flags, result);
  }
}
