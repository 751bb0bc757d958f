/** Checks in the store that a transaction took effect on all its keys and messages, or none. */
import { foldKey } from "../../../src/api/names.ts";
import type { TxnState } from "../../../src/api/transactions.ts";
import { recordName } from "../../../src/engine/keys/key-record.ts";
import { decodeRecord } from "../../../src/engine/keys/record-codec.ts";
import type { Evidence, Report } from "../queue/checks.ts";
import type { SeenDelivery } from "../queue/delivery.ts";
import type { StoreTruth } from "../store-truth.ts";

interface Sent {
  readonly queue: string;
  readonly messageId: string;
  readonly dedupeKey: string | undefined;
}

interface Changed {
  readonly namespace: string;
  readonly key: string;
}

/** One transaction as its client saw it. It wants a commit only if every step was confirmed. */
export interface Attempt {
  readonly txnId: string;
  readonly mark: string;
  readonly keys: Changed[];
  readonly sent: Sent[];
  taken?: SeenDelivery | undefined;
  /** When its client heard that it is prepared. */
  preparedMs?: number;
  /** For a prepared transaction, this is the outcome in its database. */
  wanted: "commit" | "rollback";
  answered?: TxnState | undefined;
}

export function marksIn(state: Uint8Array): readonly string[] {
  return (JSON.parse(Buffer.from(state).toString()) as { marks: string[] }).marks;
}

export function checkTransactions(
  evidence: Evidence,
  truth: StoreTruth,
  attempts: readonly Attempt[],
  report: Report,
): void {
  for (const attempt of attempts) {
    const { txnId, mark, wanted, answered, preparedMs } = attempt;
    const effects = effectsOf(evidence, truth, attempt);
    const done = [...effects].filter(([, isDone]) => isDone).map(([what]) => what);
    const missing = [...effects.keys()].filter((what) => !done.includes(what));
    const fail = (property: string, text: string): void =>
      report(property, txnId, `${mark} ${text}; done: [${done}], missing: [${missing}]`);
    if (done.length > 0 && missing.length > 0) fail("T01 all or nothing", "took effect in part");
    const against = (state: TxnState): boolean => (state === "commit" ? missing : done).length > 0;
    if (answered !== undefined && against(answered)) fail("T02 answer", `was answered ${answered}`);
    // A restore rolls back even a prepared transaction.
    const { ledger, history } = evidence;
    const beganMs = history.operations.find(({ about }) => about.txnId === txnId)?.invokedMs ?? 0;
    const isBinding =
      preparedMs !== undefined && !ledger.isRestoredBetween(beganMs, Number.POSITIVE_INFINITY);
    if ((wanted === "rollback" || isBinding) && against(wanted)) {
      fail("T03 outcome", `was to ${wanted}`);
    }
  }
}

/** For each confirmed step: whether the store shows it as committed. */
function effectsOf(
  { ledger }: Evidence,
  truth: StoreTruth,
  attempt: Attempt,
): Map<string, boolean> {
  const { mark, taken } = attempt;
  const effects = new Map<string, boolean>();
  for (const changed of attempt.keys)
    effects.set(changed.key, marksOf(truth, changed).includes(mark));
  for (const { queue, messageId, dedupeKey } of attempt.sent) {
    const isThere = ledger.arrivals.some((one) => one.messageId === messageId);
    // A commit drops a message whose dedupe key another one has taken meanwhile.
    const hasRival =
      dedupeKey !== undefined &&
      ledger.arrivals.some((one) => one.queue === queue && one.message.dedupe?.key === dedupeKey);
    if (isThere || !hasRival) effects.set(`sent ${messageId}`, isThere);
  }
  if (taken !== undefined) {
    const isAcked = ledger.removals.some(
      ({ messageId, message, hasOther }) =>
        messageId === taken.messageId && message.lease?.txnId === attempt.txnId && !hasOther,
    );
    effects.set(`taken ${taken.messageId}`, isAcked);
  }
  return effects;
}

/** The marks in a key's committed state, whether its namespace is exact or folds. */
function marksOf({ durable, streams }: StoreTruth, { namespace, key }: Changed): readonly string[] {
  return [key, foldKey(key)].flatMap((spelling) => {
    const name = recordName(namespace, spelling);
    const stored = durable.get(name);
    const place = stored && decodeRecord(name, stored.bytes).record.state?.location;
    const bytes = place?.kind === "object" ? streams.get(place.name) : place?.bytes;
    return bytes === undefined ? [] : marksIn(bytes);
  });
}
