/** Acquire: try at once if the key has no waiters, otherwise join its wait queue. */

import { deciderName } from "../../../api/deciders.ts";
import { failure, type LockdError } from "../../../api/errors.ts";
import { msOfSeconds } from "../../../api/exact-seconds.ts";
import { acceptedCorrelationId } from "../../../api/header-value.ts";
import type { AcquireRequest, AcquireResult, LockdCall } from "../../../api/lockd.ts";
import {
  acquiredKeyText,
  hasCapitals,
  normalizeKey,
  normalizeNamespace,
} from "../../../api/names.ts";
import type { TokenFloor } from "../../backup/restore-mark.ts";
import type { EnginePorts } from "../../ports/engine-ports.ts";
import { type Ttl, toSeconds, toSecondsUp } from "../../time/seconds.ts";
import { checkOwner, checkTtl, chosenTxnId, declaresDistributed } from "../checked-requests.ts";
import { recordName } from "../key-record.ts";
import { InDoubt } from "../key-repository.ts";
import { deciderOfKey, type KeyDependencies } from "../key-transactions.ts";
import { inlineState } from "../state/read-state.ts";
import { keep } from "../transition.ts";
import {
  bindingOf,
  derivedKey,
  earlierAttempt,
  type Grant,
  grantLease,
  type HeldByOther,
  withdrawGrant,
} from "./grant.ts";
import { committedOf, type LeaseEnd, leaseEnd, type TtlLimits } from "./lease-rules.ts";
import type { Waiter, WaitQueues } from "./wait-queues.ts";

export interface AcquireDependencies
  extends Pick<EnginePorts, "clock" | "random">,
    KeyDependencies,
    TtlLimits {
  /** How long a request waits that asks for the server's default. */
  readonly acquireWaitMs: number;
  readonly tokenFloor: TokenFloor;
  readonly waitQueues: () => WaitQueues;
  /** An id for the transaction of a call that names none. */
  readonly mintTxnId: () => string;
  /** Awaited before a certificate joins a transaction, whose leases may predate this process. */
  readonly loadLeases: () => Promise<void> | undefined;
  /** @throws shutdown_draining */
  readonly refuseWhenDraining: () => void;
}

/** Attempts at a grant that keeps expiring while it is written (a stalled store). */
const grantRetriesMax = 3;

type CheckedAcquire = ReturnType<typeof checkAcquire>;

/** @throws waiting, validation errors, store errors */
export async function acquireLease(
  deps: AcquireDependencies,
  raw: AcquireRequest,
  call: LockdCall,
): Promise<AcquireResult> {
  let request = checkAcquire(deps, raw, call, false);
  if (request.isFolded && (await deps.keys.cases.isExactOrFold(request.namespace))) {
    request = checkAcquire(deps, raw, call, true);
  }
  if (request.explicit && call.caller !== undefined) await deps.loadLeases();
  const hasWaiters = deps.waitQueues().waiting(request.name) > 0;
  const seen = await (hasWaiters ? behindOthers(deps, request) : attempt(deps, request));
  const { lease, record, isReplay } =
    seen.kind === "granted" ? seen : await wait(deps, request, call, seen);
  if (request.explicit) await deps.transactions().join(lease, request.name, call.caller);
  return {
    namespace: request.namespace,
    key: request.keyText,
    owner: lease.owner,
    leaseId: lease.id,
    txnId: lease.txnId,
    expiresAtUnix: toSeconds(lease.expiresAtMs),
    ...(raw.exact === true ? { expiresAtMs: lease.expiresAtMs } : {}),
    version: record.version,
    stateEtag: record.state?.etag,
    fencingToken: lease.fencingToken,
    ...(isReplay === true ? { replayed: true } : {}),
    ...(request.isFolded ? { folded: true } : {}),
    correlationId: acceptedCorrelationId(call.correlationId) ?? deps.random.uuid(),
    state: raw.returnState === true ? inlineState(record, lease.fencingToken) : undefined,
  };
}

/** The immediate result of a request for a key that has waiters already. */
async function behindOthers(
  deps: AcquireDependencies,
  request: CheckedAcquire,
): Promise<Grant | HeldByOther> {
  const waitQueues = deps.waitQueues();
  const replayed = await replay(deps, request);
  if (replayed !== undefined) return replayed;
  // Waiters are never overtaken, except by create-only requests, which do not wait.
  const mayTry = request.ifNotExists || waitQueues.waiting(request.name) === 0;
  const held = mayTry ? undefined : waitQueues.lastHeld(request.name);
  return held ?? attempt(deps, request);
}

function checkAcquire(
  deps: AcquireDependencies,
  raw: AcquireRequest,
  { caller }: LockdCall,
  isExact: boolean,
) {
  const namespace = normalizeNamespace(raw.namespace, deps.defaultNamespace);
  deps.refuseWhenDraining();
  const named = raw.owner ?? "";
  // With a certificate the owner is optional, and defaults to the certificate's identity.
  const owner =
    named.trim() === "" && caller !== undefined ? caller.identity : checkOwner(named, caller);
  const txnId = raw.txnId?.trim() ?? "";
  const ttl = checkTtl(raw, deps);
  const binding = bindingOf(raw, { namespace, owner, txnId, caller }, ttl.ms);
  const namedKey = raw.key === undefined ? "" : acquiredKeyText(raw.key, namespace);
  const isGenerated = namedKey === "" && (raw.key ?? "").trim() === "";
  const generated = binding === undefined ? deps.random.uuid : () => derivedKey(binding);
  const keyText = isGenerated ? generated() : namedKey;
  const key = normalizeKey(keyText, isExact);
  const chosen = chosenTxnId(txnId);
  return {
    namespace,
    key,
    /** The key as the response shows it. */
    keyText,
    isFolded: hasCapitals(keyText) && key !== normalizeKey(keyText, true),
    name: recordName(namespace, key),
    owner,
    ttl,
    /** undefined: for ever; 0: do not wait. */
    waitMs: waitMsOf(raw.blockSeconds ?? 0, deps),
    ifNotExists: raw.ifNotExists ?? false,
    txnId: chosen ?? deps.mintTxnId(),
    explicit: chosen !== undefined,
    declaresDistributed: declaresDistributed(raw),
    binding,
    caller,
  };
}

/**
 * The lease granted to an earlier attempt of this request. It is looked up separately only if the
 * key has waiters, because the request may then not try the key itself. @throws
 * idempotency_conflict
 */
async function replay(
  { keys }: AcquireDependencies,
  request: CheckedAcquire,
): Promise<Grant | undefined> {
  if (request.binding === undefined) return undefined;
  const record = await keys.read(request.name);
  if (record === undefined) return undefined;
  const earlier = earlierAttempt(record, request.binding, keys.nowMs());
  if (earlier.kind === "conflict") throw failure("idempotency_conflict", earlier.detail);
  if (earlier.kind === "none") return undefined;
  return { kind: "granted", lease: earlier.lease, record, isReplay: true };
}

function waitMsOf(
  blockSeconds: number,
  { acquireWaitMs }: AcquireDependencies,
): number | undefined {
  if (blockSeconds === -1) return 0;
  if (blockSeconds < -1) return acquireWaitMs;
  return blockSeconds === 0 ? undefined : msOfSeconds(blockSeconds);
}

/** Tries to take the lease; retries if the grant expired while it was being written. */
async function attempt(
  deps: AcquireDependencies,
  request: CheckedAcquire,
): Promise<Grant | HeldByOther> {
  const { keys, transactions, tokenFloor } = deps;
  const { name, txnId, explicit, ttl } = request;
  for (let count = 0; count < grantRetriesMax; count += 1) {
    const leaseId = deps.random.secretXid();
    const floor = tokenFloor.known ?? (await tokenFloor.read());
    const result = await keys
      .transact<Grant | HeldByOther | { readonly kind: "overdue" }>(name, (record, nowMs, view) => {
        const { expiresAtMs, precisionMs } = leaseEnd(nowMs, ttl);
        // Written out, since a spread with further fields is slow.
        const grantRequest = {
          namespace: request.namespace,
          key: request.key,
          owner: request.owner,
          ifNotExists: request.ifNotExists,
          binding: request.binding,
          txnId,
          explicit,
          leaseId,
          tokenFloor: floor,
          expiresAtMs,
          precisionMs,
        };
        const granted = grantLease(record, grantRequest, nowMs);
        if (granted.kind !== "write" || !explicit) return granted;
        const { joining } = transactions();
        const { openness, shared } = joining.openness(view, txnId, request.declaresDistributed);
        // The transaction is past its deadline and must be rolled back first.
        if (openness === "overdue") return keep({ kind: "overdue" });
        if (openness === "open") joining.admit(view, txnId, request.caller);
        // If the requested transaction has ended, the lease is granted under a new one.
        const under = openness === "open" ? txnId : deps.random.secretXid();
        return grantLease(record, { ...grantRequest, shared, txnId: under }, nowMs);
      })
      .catch(heldInDoubt);
    if (result.kind === "overdue") await transactions().expire(txnId);
    else if (result.kind === "held" || !isStale(deps, result.lease, ttl)) return result;
  }
  throw failure(
    "store_unavailable",
    `${request.namespace}/${request.key}: writing the lease took longer than its ttl`,
    { outcomeUnknown: true },
  );
}

/**
 * True if a lease ended while it was being written, which means that the store has stalled. A lease
 * shorter than a second can do so on a healthy store, so it is judged as if it lasted a second.
 */
function isStale({ clock }: AcquireDependencies, lease: LeaseEnd, ttl: Ttl): boolean {
  return lease.expiresAtMs + Math.max(0, 1000 - ttl.ms) <= clock.wallMs();
}

async function wait(
  deps: AcquireDependencies,
  request: CheckedAcquire,
  call: LockdCall,
  seen: HeldByOther,
): Promise<Grant> {
  if (request.waitMs === 0) throw await waitingError(deps, request, seen);
  const waitQueues = deps.waitQueues();
  const signal = call.waitSignal ?? call.signal;
  signal?.throwIfAborted();
  const leavePool = waitQueues.permits.take({ caller: call.caller });
  const { promise, resolve, reject } = Promise.withResolvers<Grant>();
  let isTrying = false;
  let isLate = false;
  const waiter: Waiter = {
    gone: false,
    owner: request.owner,
    keyHash: request.binding?.keyHash,
    ticket: 0,
    sinceUnixMs: deps.clock.wallMs(),
    attempt: async () => {
      isTrying = true;
      const result = await attempt(deps, request);
      isTrying = false;
      if (isLate && result.kind === "held") late();
      return result;
    },
    withdraw: (granted) => withdraw(deps, request, granted),
    resolve,
    reject,
  };
  const leave = (error: unknown): void => {
    waiter.gone = true;
    waitQueues.leave(request.name, waiter);
    reject(error);
  };
  const onAbort = (): void => leave(signal?.reason);
  signal?.addEventListener("abort", onAbort, { once: true });
  const late = (): void => {
    isLate = true;
    // A grant with an idempotency key is never withdrawn, so wait for the running attempt.
    if (isTrying && request.binding !== undefined) return;
    leave(waitingError(deps, request, waitQueues.lastHeld(request.name) ?? seen));
  };
  const { waitMs } = request;
  const deadline = waitMs === undefined ? undefined : deps.clock.schedule(waitMs, late);
  try {
    waitQueues.join(request.name, waiter, seen);
    return await promise;
  } catch (error) {
    // `late` rejects with the promise of its error, so that the waiter leaves its queue at once.
    throw await error;
  } finally {
    leavePool();
    deadline?.cancel();
    signal?.removeEventListener("abort", onAbort);
  }
}

async function withdraw(
  { keys }: AcquireDependencies,
  request: CheckedAcquire,
  granted: Grant,
): Promise<void> {
  // A caller with an idempotency key will retry to get this lease, or has done so already.
  if (request.binding !== undefined) return;
  await keys.transact(request.name, (record, nowMs) =>
    withdrawGrant(record, granted.lease.id, nowMs),
  );
}

async function waitingError(
  deps: AcquireDependencies,
  request: CheckedAcquire,
  held: HeldByOther,
): Promise<LockdError> {
  const decider = await deciderOfKey(deps, held.record);
  const leftMs = held.lease.expiresAtMs - deps.clock.wallMs();
  // A prepared transaction may end at any moment, whatever its leases say.
  const seconds = decider === undefined ? Math.max(1, toSecondsUp(leftMs)) : 1;
  const { shared, txnId } = held.lease;
  const see = `see \`lockd txn explain ${txnId}\``;
  let howLong = `for another ${seconds} s at most`;
  if (decider !== undefined) {
    howLong = `while transaction ${txnId} waits for ${deciderName(decider)}; ${see}`;
  } else if (shared === true && leftMs <= 0 && held.record.staged !== undefined) {
    howLong = `until transaction ${txnId} is no longer in doubt; ${see}`;
  }
  return failure(
    "waiting",
    `${request.namespace}/${request.key} is held by ${held.lease.owner} ` +
      `(fencing token ${held.lease.fencingToken}) ${howLong}`,
    { retryAfterMs: seconds * 1000, ...committedOf(held.record) },
  );
}

/** Treats an expired lease as held while the outcome of its transaction is unknown. */
function heldInDoubt(error: unknown): HeldByOther {
  if (!(error instanceof InDoubt) || error.record.lease === undefined) throw error;
  return { kind: "held", lease: error.record.lease, record: error.record };
}
