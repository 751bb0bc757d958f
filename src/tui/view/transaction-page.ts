/** The page of a transaction. */
import { awaitedDecider } from "../../api/deciders.ts";
import { shortHash } from "../../api/island-name.ts";
import type { TxnExplanation } from "../../api/transactions.ts";
import { type DashboardState, focused, serverNowMs } from "../view-model/state.ts";
import { listedTransactions } from "../view-model/transactions.ts";
import type { PanelWriter } from "./panel-writer.ts";
import { changeText, txnStateText } from "./transactions.ts";

const isoTimes = /(?<![\w/-])\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z/g;

export function transactionPage(out: PanelWriter, txn: TxnExplanation, state: DashboardState) {
  out.fields([
    ["state", `${txn.state}, ${txn.record}${txn.shared ? ", over islands" : ""}`, "strong"],
    txn.waitsFor !== undefined && ["waits for", txn.waitsFor, "caution"],
    ["created", out.time(txn.createdAtUnix)],
    ["decided", out.time(txn.decidedAtUnix)],
    awaitedDecider(txn) === undefined && [
      txn.state === "pending" ? "deadline" : "remembered",
      out.time(txn.expiresAtUnix),
    ],
    ["term", String(txn.tcTerm)],
  ]);
  if (txn.participants.length > 0) out.heading("participants");
  const { backendHash: here, islands = [] } = focused(state).snapshot?.islands ?? {};
  for (const { namespace, key, applied, now, backendHash, ...lease } of txn.participants) {
    const island = islands.find((one) => one.backendHash === backendHash)?.name;
    const at = txn.islands === undefined ? "" : `@${island ?? shortHash(backendHash)}`;
    const { owner, leaseExpiresAtUnix: endUnix = Infinity } = lease;
    // A prepared transaction holds its keys beyond the end of their leases.
    const hasEnded = endUnix * 1000 <= serverNowMs(state) && awaitedDecider(txn) === undefined;
    const holder = hasEnded ? `the lease of ${owner} has ended` : `held by ${owner}`;
    const by = owner === undefined ? "" : `, ${holder}`;
    const text = `${namespace}/${key}${at}  ${applied ? "applied" : "not applied"}  ${now}${by}`;
    const isHere = txn.islands === undefined || backendHash === here;
    if (isHere && !key.startsWith("q/")) out.link({ kind: "key", namespace, key }, [text]);
    else out.text(text);
  }
  // The server writes its times in UTC; the rest of the page is in local time.
  const inLocalTime = (text: string): string => out.moment(Date.parse(text));
  out.heading("story").text(txn.story.join("\n").replace(isoTimes, inLocalTime));
}

/** What the polls have shown of a transaction that the server does not explain. */
export function unexplainedPage(
  out: PanelWriter,
  txnId: string,
  isForbidden: boolean,
  state: DashboardState,
): void {
  const txn = listedTransactions(state).find((one) => one.txnId === txnId);
  if (txn === undefined) out.text("It is not among the open transactions that this client sees.");
  else {
    const hasDeadline = txn.state === "pending" && awaitedDecider(txn) === undefined;
    out.fields([
      ["state", `${txnStateText(txn)}${txn.shared ? ", over islands" : ""}`, "strong"],
      txn.waitsFor !== undefined && ["waits for", txn.waitsFor, "bad"],
      ["created", out.time(txn.createdAtUnix)],
      hasDeadline && ["deadline", out.time(txn.expiresAtUnix)],
    ]);
    out.heading("staged changes");
  }
  for (const change of txn?.changes ?? []) {
    const { namespace, name, lease, isHere, messages } = change;
    const held = lease ? `  held by ${lease.owner} until ${out.time(lease.expiresAtUnix)}` : "";
    const text = changeText(change) + (change.hasEnded ? "  its lease has ended" : held);
    if (isHere && !messages) out.link({ kind: "key", namespace, key: name }, [text]);
    else out.text(text);
  }
  if (isForbidden) {
    out
      .gap()
      .text("its history needs --bundle tc-client.pem, or a bundle with --read-all", "faint");
  }
}
