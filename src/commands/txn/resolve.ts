import { UsageError } from "../../api/usage-error.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { Flags, requiredArg } from "../../cli/flags.ts";
import { ask, canAsk, notConfirmed } from "../../cli/input/prompt.ts";
import { note, writeResult } from "../../cli/output/output.ts";
import { asLines } from "../../cli/output/plain-text.ts";
import { decidedOtherwiseError } from "../../cli/txn/decide.ts";
import { txnFlags, txnIdInput } from "../../cli/txn/txn-input.ts";
import { describeFailure, plainText } from "../../platform/text.ts";

export default class TxnResolve extends BaseCommand {
  static override summary = "End a transaction that is stuck on this island";
  static override description =
    "Asks the voters for the outcome, and follows it. If the voters cannot tell, and you confirm " +
    "by repeating the id, the outcome that you name is applied on this island alone; other " +
    "islands may get the opposite one. The same goes for a prepared transaction whose database " +
    "is gone for good; otherwise use lockd txn settle. For a decided transaction, --force stops " +
    "sending the outcome to participants that do not respond. Exit code 4: the outcome was the " +
    "other one, or the transaction can still be decided by its database or with lockd txn " +
    "commit or rollback.";
  static override examples = [
    "lockd txn resolve d3kq0ls2v1g0005fn5g0 rollback --island eu",
    "lockd txn resolve d3kq0ls2v1g0005fn5g0 rollback --force d3kq0ls2v1g0005fn5g0",
  ];
  static override args = {
    txn: requiredArg("the transaction id"),
    outcome: requiredArg("commit or rollback, for the case that nobody can tell", {
      options: ["commit", "rollback"],
    }),
  };
  static override flags = {
    force: Flags.string({
      description: "confirm without a prompt, by repeating the transaction id",
      helpValue: "ID",
    }),
    output: txnFlags.output,
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(TxnResolve);
    const request = { txnId: txnIdInput({}, args.txn, {}), state: args.outcome };
    if ((flags.force ?? request.txnId) !== request.txnId) {
      throw new UsageError(`--force takes the id of the transaction once more: ${request.txnId}`);
    }
    const { lockd } = await this.connect({ ...this.input, needsTcBundle: true });
    const send = (force: boolean) => lockd.transactions.resolve({ ...request, force }, this.call);
    const result = await send(flags.force !== undefined).catch(async (error: unknown) => {
      const { code, detail } = describeFailure(error);
      const isPrepared = code === "txn_prepared";
      if ((code !== "tc_unavailable" && !isPrepared) || flags.force !== undefined) throw error;
      const risk = isPrepared
        ? `${args.outcome} on this store alone, whatever its database has done`
        : `${args.outcome} on this island alone, whatever the others do`;
      if (!canAsk()) {
        if (flags.json !== true) note(`note: --force ${request.txnId} would ${risk}`);
        throw error;
      }
      note(plainText(detail));
      if ((await ask(`To ${risk}, type the id again:`)) !== request.txnId) throw notConfirmed();
      return await send(true);
    });
    const { txnId, state, heuristic } = result;
    const text = asLines(`txn_id=${txnId} state=${state}${heuristic ? " heuristic=true" : ""}`);
    await writeResult(flags, { txn_id: txnId, state, heuristic }, text);
    if (state !== request.state) throw decidedOtherwiseError(result);
  }
}
