import { BaseCommand } from "../../cli/base-command.ts";
import { Flags } from "../../cli/flags.ts";
import { msUntil } from "../../cli/input/dates.ts";
import { decide, resolveIslands } from "../../cli/txn/decide.ts";
import {
  participantFlags,
  participantsInput,
  txnArgs,
  txnFlags,
  txnInput,
} from "../../cli/txn/txn-input.ts";
import { txnCluster } from "../../features/islands/cli/command-parts.ts";
import { parseWhole } from "../../platform/values.ts";

export default class TxnPrepare extends BaseCommand {
  static override summary = "Record what takes part in a transaction";
  static override description =
    "Decides nothing: the participants are added to what is recorded, and the deadline can only " +
    "become later. Keys that the transaction changes are recorded without this command.";
  static override examples = [
    "lockd txn prepare -p orders/1",
    "lockd txn prepare $LOCKD_CLIENT_TXN_ID -p orders/1 -p billing:invoices/7@us",
  ];
  static override args = txnArgs;
  static override flags = {
    ...txnFlags,
    ...participantFlags,
    "expires-unix": Flags.string({
      description: "deadline: Unix seconds, a date, or a duration",
    }),
  };

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(TxnPrepare);
    const { txnId, txnLocal, input } = txnInput(flags, args.txn, this.input);
    const request = {
      txnId,
      state: "pending" as const,
      participants: participantsInput(flags),
      txnLocal,
      expiresAtUnix: deadlineOf(flags["expires-unix"]),
    };
    const call = this.interruptibleCall();
    const target = { input, cluster: txnCluster, connection: await this.connect(input) };
    await decide(target, await resolveIslands(target, request), call, flags);
  }
}

function deadlineOf(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  if (/^\s*-?\d+\s*$/.test(text)) return parseWhole(text, "--expires-unix", 0);
  const nowMs = Date.now();
  return Math.ceil((nowMs + msUntil(text, "--expires-unix", nowMs)) / 1000);
}
