/**
 * Ids and decisions for transactions that this process coordinates. A recorded decision never
 * changes, so it is safe to repeat: after a lost answer, while the server is unavailable, and while
 * the decision is recorded but not yet applied everywhere.
 */
import type { CarrierCall } from "../../api/carrier-call.ts";
import { LockdApiError, LockdTransportError } from "../../api/errors.ts";
import type { DecideRequest, Transactions, TxnState } from "../../api/transactions.ts";
import { updatePauseMs } from "../../host/backoff.ts";
import type { ClientClock } from "../../host/client-ports.ts";
import { pause } from "../../host/pause.ts";
import { encodeXid } from "../../ids/xid.ts";
import { isTransient } from "../call-options.ts";

export interface SureDecision {
  readonly transactions: Transactions;
  readonly clock: ClientClock;
  readonly request: DecideRequest & { readonly txnId: string; readonly state: string };
  readonly call: CarrierCall;
  /** Milliseconds for all tries together. */
  readonly msMax: number;
}

/**
 * Decides and returns the recorded state. Ignores aborts: the caller must learn the outcome.
 * @throws LockdTransportError with `outcomeUnknown` when no server answered in time
 */
export async function decideSurely(decision: SureDecision): Promise<TxnState> {
  const { transactions, clock, request, call } = decision;
  const endMs = clock.monotonicMs() + decision.msMax;
  for (let retry = 1; ; retry += 1) {
    const leftMs = endMs - clock.monotonicMs();
    try {
      const limited = { ...call, signal: undefined, timeoutMs: Math.max(1, leftMs) };
      const { state } = await transactions.decide(request, limited);
      if (state !== "pending") return state;
    } catch (error) {
      const isOpen = error instanceof LockdApiError && openCodes.has(error.code);
      if (!isOpen && !isTransient(error)) throw error;
      const pauseMs = updatePauseMs(retry);
      if (clock.monotonicMs() + pauseMs >= endMs) throw outcomeUnknownError(request, error);
      await pause(clock, pauseMs, undefined);
    }
  }
}

/** Codes that leave the outcome open, although their status is not 5xx. */
const openCodes: ReadonlySet<string> = new Set(["txn_pending", "tc_not_leader", "cas_mismatch"]);

function outcomeUnknownError(
  { txnId, state }: SureDecision["request"],
  cause: unknown,
): LockdTransportError {
  const message =
    `it is not known whether the ${state} of transaction ${txnId} was recorded; ` +
    "ask with txn.replay(id) or lockd txn replay";
  return new LockdTransportError("transport", message, {
    operation: state,
    outcomeUnknown: true,
    cause,
  });
}

/** A new transaction id: an xid of this second whose other 8 bytes are random. */
export function mintTxnId(nowMs: number): string {
  const { randomFillSync } = process.getBuiltinModule("node:crypto");
  const bytes = randomFillSync(Buffer.alloc(12));
  bytes.writeUInt32BE(Math.floor(nowMs / 1_000) >>> 0, 0);
  return encodeXid(bytes);
}
