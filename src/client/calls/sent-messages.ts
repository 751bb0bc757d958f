/**
 * The transaction ids under which a client has sent messages. Work that returns commits them, and a
 * release or ack that leaves them to nobody warns.
 */
import { escapeControls } from "../../api/control-characters.ts";
import { isQueueKey } from "../../api/names.ts";
import { BusySet } from "../../platform/bytes/busy-map.ts";
import type { ClientBase } from "./client-base.ts";
import { warnProgram } from "./client-options.ts";
import { withoutRestartWait } from "./holder-calls.ts";
import { txnWithParticipants } from "./txn-participants.ts";

/** Ids that are remembered. Nothing else removes one that another program decides. */
const idsMax = 10_000;

/** Milliseconds for each lookup that a warning needs. The release or ack has succeeded already. */
const lookupTimeoutMs = 2_000;

interface Sent {
  readonly client: ClientBase;
  readonly count: number;
  /** The failure of a nested piece of work has rolled them back. */
  readonly isDiscarded?: true;
}

export class SentMessages {
  readonly #sent = new Map<string, Sent>();
  /** The ids that an implicit delivery or a running `transaction` of this client will decide. */
  readonly #held = new BusySet<string>();
  /** The ids under which this client has taken a message, until that is settled. */
  readonly #taken = new BusySet<string>();
  #pruneAt = idsMax;
  #hasWarned = false;

  add(client: ClientBase, txnId: string, results: readonly { duplicate?: boolean }[]): void {
    const added = results.filter(({ duplicate }) => !duplicate).length;
    if (added === 0) return;
    if (this.#sent.size >= this.#pruneAt) {
      for (const id of this.#sent.keys()) {
        if (!client.shared.sessionsByTxn.get(id) && !this.#held.has(id)) this.#sent.delete(id);
      }
      this.#pruneAt = this.#sent.size + idsMax;
    }
    this.#sent.set(txnId, { client, count: added + (this.#sent.get(txnId)?.count ?? 0) });
  }

  has(txnId: string): boolean {
    return this.#sent.has(txnId);
  }

  /** True if work that returns is to commit them. */
  areStaged(txnId: string): boolean {
    const sent = this.#sent.get(txnId);
    return sent !== undefined && !sent.isDiscarded;
  }

  /** Nested work has failed. The outer work may catch that, and not know of the rollback. */
  discard(txnId: string): void {
    const sent = this.#sent.get(txnId);
    if (sent !== undefined) this.#sent.set(txnId, { ...sent, isDiscarded: true });
  }

  /** Call when the transaction is decided, or its work has failed. */
  forget(txnId: string): void {
    this.#sent.delete(txnId);
    this.#taken.delete(txnId);
  }

  addDelivery(txnId: string): void {
    if (this.#taken.size >= idsMax) this.#taken.clear();
    this.#taken.add(txnId);
  }

  hasDelivery(txnId: string): boolean {
    return this.#taken.has(txnId);
  }

  beginHold(txnId: string): void {
    // A program need not settle its deliveries.
    if (this.#held.size >= idsMax) this.#held.clear();
    this.#held.add(txnId);
  }

  endHold(txnId: string): void {
    this.#held.delete(txnId);
  }

  isHeld(txnId: string): boolean {
    return this.#held.has(txnId);
  }

  /**
   * Call after `action`, a release or ack that may not have committed. Never rejects.
   * @param isLikely the call has probably left the messages, so no cheaper lookup comes first
   */
  async warnIfLeft(txnId: string, action: string, { isLikely = false } = {}): Promise<void> {
    const sent = this.#sent.get(txnId);
    if (sent === undefined || this.#held.has(txnId)) return;
    this.forget(txnId);
    if (this.#hasWarned) return;
    const fate = await fateOf(txnId, sent, isLikely).catch(() => undefined);
    if (fate === undefined || this.#hasWarned) return;
    this.#hasWarned = true;
    const text =
      `${action} has not committed what this client sent under its txnId: ${fate}. ` +
      "Use transaction() to send messages together with other work";
    warnProgram(sent.client.options.logger, "client.queue.left_staged", escapeControls(text));
  }
}

/** Undefined if the messages are committed, or a holder may still commit them. */
async function fateOf(txnId: string, { client, count }: Sent, isLikely: boolean) {
  const { lockd } = client;
  const call = client.transportOptions({ ...withoutRestartWait, timeoutMs: lookupTimeoutMs });
  // With narrow rights the participants are costly, and most calls have committed.
  const known = isLikely ? undefined : await lockd.transactions.replay({ txnId }, call);
  if (known?.state === "commit") return undefined;
  const { state, participants } = await txnWithParticipants(lockd, txnId, call);
  if (state === "commit") return undefined;
  if (state === "rollback") return `transaction ${txnId} had been rolled back`;
  const areStaged = participants.every(({ key, now }) => now === "staged" && isQueueKey(key));
  if (!areStaged && participants.length > count) return undefined;
  return `the messages stay staged, and are rolled back unless you commit transaction ${txnId}`;
}

/** By the options of each client, which its leases and messages have too. */
const byClient = new WeakMap<object, SentMessages>();

export function sentMessagesOf(options: object): SentMessages {
  const known = byClient.get(options);
  if (known !== undefined) return known;
  const sent = new SentMessages();
  byClient.set(options, sent);
  return sent;
}
