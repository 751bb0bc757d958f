/** The library's `acquire`: builds the request and turns the grant into a `HeldLease`. */

import { failure, LockdApiError, LockdConfigError, LockdTimeoutError } from "../api/errors.ts";
import type { AcquireResult, Lockd, StateResult } from "../api/lockd.ts";
import type { TransportCall } from "../api/transport-call.ts";
import { blockSeconds, checkOwner, slotsMax, wireSeconds } from "./call-options.ts";
import type { ClientBase } from "./client-base.ts";
import { HeldLease } from "./held-lease.ts";
import { mintRepeatKey } from "./retry/repeats.ts";
import { clearlyShortenedTo, warnOfShort } from "./short-lease.ts";
import { acquireSlot, type SlotTerms } from "./slots.ts";
import type { AcquireRequest, CallOptions } from "./types.ts";

/** Milliseconds that a grant is assumed to be in transit at most, however long its wait was. */
const answerMsMax = 1_000;

/** A new lease, with its state if that was requested and the server sent it. */
export interface Granted {
  readonly lease: HeldLease;
  readonly state: StateResult | undefined;
}

/** @throws LockdConfigError, LockdTimeoutError with code acquire_timeout, LockdApiError */
export async function acquireLease(
  client: ClientBase,
  given: AcquireRequest,
  options: CallOptions,
  returnState?: true,
): Promise<Granted> {
  const { lockd } = client;
  const { clock, closeTimeoutMs } = client.options;
  const noting = client.notingCall(options);
  const call = { ...noting, backoff: given.backoff };
  const ttlSeconds = wireSeconds("ttlMs", given.ttlMs);
  checkOwner(given.owner, "acquire");
  const { key, namespace = client.namespace, owner, ifNotExists, txnId, txnLocal } = given;
  // Shared by all retries of this call, so that they find a grant whose answer was lost.
  const { idempotencyKey = mintRepeatKey() } = given;
  const wait = blockSeconds(given.waitMs);
  const terms = slotTerms(client, given);
  const startedMs = clock.monotonicMs();
  try {
    // Written out, here and below: a spread with further members is slow.
    const asked = {
      namespace,
      key,
      owner,
      ifNotExists,
      txnId,
      txnLocal,
      idempotencyKey,
      ttlSeconds,
      blockSeconds: wait,
      exact: true,
      returnState,
    };
    const slot = terms && (await acquireSlot(lockd, asked, terms, call));
    const result = slot?.lease ?? (await lockd.acquire(asked, call));
    const sentAt = Math.max(slot?.sentAt ?? startedMs, clock.monotonicMs() - answerMsMax);
    if (txnId !== undefined) {
      await checkJoined(lockd, result, txnId, { ...call, timeoutMs: closeTimeoutMs });
    }
    const { state, replayed: _replayed, ...grant } = result;
    const facts = {
      ...grant,
      correlationId: result.correlationId || undefined,
      endpoint: noting.endpoint,
      ttlSeconds,
      joined: txnId !== undefined,
    };
    const lease = new HeldLease(client, facts);
    lease.heldFor(sentAt, ttlSeconds * 1_000);
    const granted = clearlyShortenedTo(clock, result.expiresAtUnix, ttlSeconds);
    warnOfShort(client.options, result.key, { granted, asked: ttlSeconds });
    return { lease, state };
  } catch (error) {
    throw acquireFailure(error, wait, clock.monotonicMs() - startedMs);
  }
}

/** Undefined for a request without slots. @throws LockdConfigError */
function slotTerms({ options }: ClientBase, given: AcquireRequest): SlotTerms | undefined {
  const { slots, key, ifNotExists, idempotencyKey, backoff } = given;
  if (slots === undefined) return undefined;
  const refused = (why: string) => new LockdConfigError("invalid_option", `slots ${why}`);
  if (!Number.isInteger(slots) || slots < 1 || slots > slotsMax) {
    throw refused(`must be a whole number from 1 to ${slotsMax}`);
  }
  if (!key?.trim()) throw refused("needs a key");
  // Both are about one key, and which one it will be is not known.
  if (ifNotExists === true || idempotencyKey !== undefined) {
    throw refused("cannot be combined with ifNotExists or idempotencyKey");
  }
  const failureRetries = backoff?.failureRetries ?? options.failureRetries;
  return { slots, clock: options.clock, failureRetries };
}

/**
 * Checks that the lease joined the requested transaction. If that one is over, the server grants
 * the lease in a new one, which the caller did not ask for: the lease is then released.
 * @throws txn_conflict
 */
export async function checkJoined(
  lockd: Lockd,
  lease: Omit<AcquireResult, "state">,
  txnId: string | undefined,
  call: TransportCall,
): Promise<void> {
  const named = txnId?.trim() ?? "";
  if (named === "" || lease.txnId === named) return;
  // Best effort: the lease expires anyway.
  await lockd.release(lease, call).catch(() => {});
  const detail = `transaction ${named} is over: ${lease.key} cannot join it`;
  throw failure("txn_conflict", detail, { operation: "acquire" });
}

/** Reports a bounded wait that ran out as `acquire_timeout`. */
function acquireFailure(error: unknown, waitSeconds: number, waitedMs: number): unknown {
  if (!(error instanceof LockdApiError) || waitSeconds <= 0) return error;
  const passing = error.status === 429 || error.status >= 500;
  const over = waitedMs >= waitSeconds * 1_000;
  if (error.code !== "waiting" && !(passing && over)) return error;
  const { outcomeUnknown, endpoint, correlationId } = error;
  const message = `not acquired within ${waitSeconds} s (${error.message})`;
  const details = { operation: "acquire", cause: error, outcomeUnknown, endpoint, correlationId };
  return new LockdTimeoutError("acquire_timeout", message, details);
}
