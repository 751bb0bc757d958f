/** Acquire: try at once if nobody is waiting for the key, otherwise join its line. */
import { acceptedCorrelationId } from "../../../api/correlation-id.ts";
import { failure, type LockdError } from "../../../api/errors.ts";
import { msOfSeconds } from "../../../api/exact-seconds.ts";
import type { AcquireRequest, AcquireResult, LockdCall } from "../../../api/lockd.ts";
import { acquiredKeyText, normalizeKey, normalizeNamespace } from "../../../api/names.ts";
import type { EngineParts } from "../../engine-parts.ts";
import type { EngineOptions } from "../../options.ts";
import { mintTxnId } from "../../transactions/minted-ids.ts";
import { keep } from "../../transition.ts";
import { checkOwner, chosenTxnId, saysShared } from "../checked-requests.ts";
import { recordName } from "../key-record.ts";
import { InDoubt } from "../key-repository.ts";
import { inlineState } from "../state/read-state.ts";
import { type Granted, grantLease, type Held, withdrawGrant } from "./grant.ts";
import { bindingOf, derivedKey, earlierAttempt } from "./idempotency.ts";
import { committedOf, heldUntilUnix, type LeaseEnd, leaseEnd, leaseEndMs } from "./lease-rules.ts";
import type { Waiter } from "./waiting-room.ts";

/** Attempts at a grant that keeps expiring while it is written (a stalled store). */
const grantRetriesMax = 3;

type CheckedAcquire = ReturnType<typeof checked>;

/** @throws waiting, validation errors, store errors */
export async function acquireLease(
  parts: EngineParts,
  raw: AcquireRequest,
  call: LockdCall,
): Promise<AcquireResult> {
  const request = checked(parts, raw, call);
  if (request.explicit && call.caller !== undefined) await parts.loadLeases();
  const hasLine = parts.room().waiting(request.name) > 0;
  const seen = await (hasLine ? behindOthers(parts, request) : attempt(parts, request));
  const { lease, record, isReplay } =
    seen.kind === "granted" ? seen : await wait(parts, request, call, seen);
  if (request.explicit) await parts.transactions().join(lease, request.name, call.caller);
  return {
    namespace: request.namespace,
    key: request.keyText,
    owner: lease.owner,
    leaseId: lease.id,
    txnId: lease.txnId,
    expiresAtUnix: heldUntilUnix(lease),
    ...(request.exact ? { expiresAtMs: leaseEndMs(lease) } : {}),
    version: record.version,
    stateEtag: record.state?.etag,
    fencingToken: lease.fencingToken,
    ...(isReplay === true ? { replayed: true } : {}),
    correlationId: acceptedCorrelationId(call.correlationId) ?? parts.options.random.uuid(),
    state: raw.returnState === true ? inlineState(record, lease.fencingToken) : undefined,
  };
}

/** What a request gets without waiting, if others wait for its key already. */
async function behindOthers(parts: EngineParts, request: CheckedAcquire): Promise<Granted | Held> {
  const room = parts.room();
  const replayed = await replay(parts, request);
  if (replayed !== undefined) return replayed;
  // Waiters are never overtaken, except by create-only requests, which do not wait.
  const mayTry = request.ifNotExists || room.waiting(request.name) === 0;
  const held = mayTry ? undefined : room.lastHeld(request.name);
  return held ?? attempt(parts, request);
}

function checked(parts: EngineParts, raw: AcquireRequest, { caller }: LockdCall) {
  const { options } = parts;
  const namespace = normalizeNamespace(raw.namespace, options.defaultNamespace);
  parts.refuseWhenDraining();
  const named = raw.owner ?? "";
  // A certificate says who the owner is, so the caller need not.
  const owner =
    named.trim() === "" && caller !== undefined ? caller.identity : checkOwner(named, caller);
  const txnId = raw.txnId?.trim() ?? "";
  const ttlSeconds = ttlSecondsOf(raw.ttlSeconds, options);
  const binding = bindingOf(raw, { namespace, owner, txnId, caller }, ttlSeconds);
  const given = raw.key === undefined ? "" : acquiredKeyText(raw.key, namespace);
  const isGenerated = given === "" && (raw.key ?? "").trim() === "";
  const generated = binding === undefined ? options.random.uuid : () => derivedKey(binding);
  const keyText = isGenerated ? generated() : given;
  const key = normalizeKey(keyText);
  const chosen = chosenTxnId(txnId);
  return {
    namespace,
    key,
    /** What the answer shows as the key. */
    keyText,
    name: recordName(namespace, key),
    owner,
    ttlSeconds,
    exact: raw.exact === true,
    /** undefined: for ever; 0: do not wait. */
    waitSeconds: waitSecondsOf(raw.blockSeconds ?? 0, options),
    ifNotExists: raw.ifNotExists ?? false,
    txnId: chosen ?? mintTxnId(options),
    explicit: chosen !== undefined,
    saysShared: saysShared(raw),
    binding,
    caller,
  };
}

/**
 * The lease granted to an earlier attempt of this request, looked up only when others are waiting,
 * because the request then may not try the key itself. @throws idempotency_conflict
 */
async function replay(
  { shell }: EngineParts,
  request: CheckedAcquire,
): Promise<Granted | undefined> {
  if (request.binding === undefined) return undefined;
  const record = await shell.read(request.name);
  if (record === undefined) return undefined;
  const earlier = earlierAttempt(record, request.binding, shell.nowUnix());
  if (earlier.kind === "conflict") throw failure("idempotency_conflict", earlier.detail);
  if (earlier.kind === "none") return undefined;
  return { kind: "granted", lease: earlier.lease, record, isReplay: true };
}

function waitSecondsOf(
  blockSeconds: number,
  { acquireBlockSeconds }: EngineOptions,
): number | undefined {
  if (blockSeconds === -1) return 0;
  if (blockSeconds < -1) return acquireBlockSeconds;
  return blockSeconds === 0 ? undefined : blockSeconds;
}

/** Tries to take the lease; retries if the grant expired while it was being written. */
async function attempt(parts: EngineParts, request: CheckedAcquire): Promise<Granted | Held> {
  const { shell, options, transactions, tokenFloor } = parts;
  const { name, txnId, explicit, ttlSeconds } = request;
  for (let count = 0; count < grantRetriesMax; count += 1) {
    const leaseId = options.random.secretXid();
    const floor = tokenFloor.known ?? (await tokenFloor.read());
    const result = await shell
      .transact<Granted | Held | { readonly kind: "overdue" }>(name, (record, nowUnix, view) => {
        const { expiresAtUnix, expiresAtMs } = leaseEnd(view.nowMs, ttlSeconds, request.exact);
        // Written out, since a spread with further members is slow.
        const asked = {
          namespace: request.namespace,
          key: request.key,
          owner: request.owner,
          ifNotExists: request.ifNotExists,
          binding: request.binding,
          txnId,
          explicit,
          leaseId,
          tokenFloor: floor,
          expiresAtUnix,
          expiresAtMs,
        };
        const granted = grantLease(record, asked, nowUnix);
        if (granted.kind !== "write" || !explicit) return granted;
        const { joining } = transactions();
        const { openness, shared } = joining.openness(view, txnId, request.saysShared);
        // The transaction is past its deadline and must be rolled back first.
        if (openness === "overdue") return keep({ kind: "overdue" });
        if (openness === "open") joining.admit(view, txnId, request.caller);
        // If the requested transaction has ended, the lease is granted under a new one.
        const under = openness === "open" ? txnId : options.random.secretXid();
        return grantLease(record, { ...asked, shared, txnId: under }, nowUnix);
      })
      .catch(heldInDoubt);
    if (result.kind === "overdue") await transactions().expire(txnId);
    else if (result.kind === "held" || !isStale(parts, result.lease, ttlSeconds)) return result;
  }
  throw failure(
    "store_unavailable",
    `${request.namespace}/${request.key}: writing the lease took longer than its ttl`,
    { outcomeUnknown: true },
  );
}

/** True if a lease ended while it was written. One below a second may: the store is not stalled. */
function isStale({ options }: EngineParts, lease: LeaseEnd, ttlSeconds: number): boolean {
  return leaseEndMs(lease) + Math.max(0, 1 - ttlSeconds) * 1000 <= options.clock.wallMs();
}

async function wait(
  parts: EngineParts,
  request: CheckedAcquire,
  call: LockdCall,
  seen: Held,
): Promise<Granted> {
  const { options } = parts;
  if (request.waitSeconds === 0) throw waitingError(options, request, seen);
  const room = parts.room();
  const signal = call.waitSignal ?? call.signal;
  signal?.throwIfAborted();
  const leavePool = room.places.take({ caller: call.caller });
  const { promise, resolve, reject } = Promise.withResolvers<Granted>();
  let isTrying = false;
  let isLate = false;
  const waiter: Waiter = {
    gone: false,
    owner: request.owner,
    keyHash: request.binding?.keyHash,
    ticket: 0,
    sinceUnixMs: options.clock.wallMs(),
    attempt: async () => {
      isTrying = true;
      const result = await attempt(parts, request);
      isTrying = false;
      if (isLate && result.kind === "held") late();
      return result;
    },
    withdraw: (granted) => withdraw(parts, request, granted),
    resolve,
    reject,
  };
  const leave = (error: unknown): void => {
    waiter.gone = true;
    room.leave(request.name, waiter);
    reject(error);
  };
  const onAbort = (): void => leave(signal?.reason);
  signal?.addEventListener("abort", onAbort, { once: true });
  const late = (): void => {
    isLate = true;
    // Such a grant is never withdrawn, so its caller must hear of it.
    if (isTrying && request.binding !== undefined) return;
    leave(waitingError(options, request, room.lastHeld(request.name) ?? seen));
  };
  const { waitSeconds } = request;
  const deadline =
    waitSeconds === undefined ? undefined : options.clock.schedule(msOfSeconds(waitSeconds), late);
  try {
    room.join(request.name, waiter, seen);
    return await promise;
  } finally {
    leavePool();
    deadline?.cancel();
    signal?.removeEventListener("abort", onAbort);
  }
}

async function withdraw(
  { shell }: EngineParts,
  request: CheckedAcquire,
  granted: Granted,
): Promise<void> {
  // A caller with an idempotency key will retry to get this lease, or has done so already.
  if (request.binding !== undefined) return;
  await shell.transact(request.name, (record, nowUnix) =>
    withdrawGrant(record, granted.lease.id, nowUnix),
  );
}

function waitingError({ clock }: EngineOptions, request: CheckedAcquire, held: Held): LockdError {
  const leftMs = leaseEndMs(held.lease) - clock.wallMs();
  const seconds = Math.max(1, Math.ceil(leftMs / 1000));
  const { shared, txnId } = held.lease;
  const howLong =
    shared === true && leftMs <= 0 && held.record.staged !== undefined
      ? `until transaction ${txnId} is no longer in doubt; see \`lockd txn explain ${txnId}\``
      : `for another ${seconds} s at most`;
  return failure(
    "waiting",
    `${request.namespace}/${request.key} is held by ${held.lease.owner} ` +
      `(fencing token ${held.lease.fencingToken}) ${howLong}`,
    { retryAfterMs: seconds * 1000, ...committedOf(held.record) },
  );
}

/** Treats an expired lease as held while the outcome of its transaction is unknown. */
function heldInDoubt(error: unknown): Held {
  if (!(error instanceof InDoubt) || error.record.lease === undefined) throw error;
  return { kind: "held", lease: error.record.lease, record: error.record };
}

/** Absent or not positive: the default; above the maximum: clamped. */
export function ttlSecondsOf(raw: number | undefined, options: EngineOptions): number {
  const asked = raw === undefined || raw <= 0 ? options.defaultTtlSeconds : raw;
  return Math.min(asked, options.maxTtlSeconds);
}
