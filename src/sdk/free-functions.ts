/** Methods of clients and sessions as standalone functions. */
import { v7 } from "uuid";
import { callOptions } from "./call-options.ts";
import type { Session } from "./session.ts";
import type { Transaction, TransactionOptions } from "./txn/txn-types.ts";
import type {
  AcquireRequest,
  BodyInput,
  Call,
  LeaseIds,
  LeaseSession,
  LockdClient,
  StateAccess,
  UpdateContext,
  UpdateOptions,
  UpdateResult,
} from "./types.ts";

/** A fresh correlation id: a UUIDv7. */
export function generateCorrelationId(): string {
  return v7();
}

/** As `client.acquire`. */
export function acquire(client: LockdClient, ...call: Parameters<LockdClient["acquire"]>) {
  return client.acquire(...call);
}

/** As `client.acquireForUpdate` with a handler. */
export function acquireForUpdate<T>(
  client: LockdClient,
  request: AcquireRequest,
  handler: (context: UpdateContext) => Promise<T>,
  o?: Call<{ retryHandler?: boolean | undefined }>,
): Promise<T> {
  return client.acquireForUpdate(request, handler, o);
}

/** As `session.get`. */
export function get(session: StateAccess, ...call: Parameters<StateAccess["get"]>) {
  return session.get(...call);
}

/** As `session.getBytes`. */
export function getBytes(session: StateAccess, ...call: Parameters<StateAccess["getBytes"]>) {
  return session.getBytes(...call);
}

/** As `session.update`. */
export function update(session: StateAccess, ...call: Parameters<StateAccess["update"]>) {
  return session.update(...call);
}

/** As `session.updateBytes`. */
export function updateBytes(session: StateAccess, ...call: Parameters<StateAccess["updateBytes"]>) {
  return session.updateBytes(...call);
}

/** As `session.mutate`. */
export function mutate(session: StateAccess, ...call: Parameters<StateAccess["mutate"]>) {
  return session.mutate(...call);
}

/** As `session.remove`. */
export function remove(session: StateAccess, ...call: Parameters<StateAccess["remove"]>) {
  return session.remove(...call);
}

/** As `session.release`. */
export function release(session: LeaseSession, ...call: Parameters<LeaseSession["release"]>) {
  return session.release(...call);
}

/** Stages a state under a lease obtained elsewhere, without CAS conditions unless given. */
export async function updateState(
  client: LockdClient,
  ids: LeaseIds,
  body: BodyInput,
  o?: Call<UpdateOptions>,
): Promise<UpdateResult> {
  await using session = client.attachSession(ids);
  return await session.update(body, o);
}

/** Releases a lease obtained elsewhere. */
export async function releaseLease(
  client: LockdClient,
  ids: LeaseIds,
  o?: Call<{ rollback?: boolean | undefined }>,
): Promise<void> {
  await using session = client.attachSession(ids);
  await session.release(o);
}

/** Renews a lease obtained elsewhere and returns its new expiry. */
export async function keepAliveLease(
  client: LockdClient,
  ids: LeaseIds,
  o?: Call<{ ttlMs?: number | undefined }>,
): Promise<Date> {
  await using session = client.attachSession(ids);
  return await session.keepAlive(o);
}

/**
 * Runs `work` under a lease that is kept alive; commits when it resolves and rolls back when it
 * throws. It is never run twice. When the caller's signal aborts, so does `session.signal`: then
 * the lease is kept until `work` has ended, and rolled back.
 *
 * @example await withLease(client, { key: "jobs", owner: "w1", ttlMs: 30_000 }, async (held) => {
 *   await held.save({ done: true });
 * });
 */
export async function withLease<T>(
  client: LockdClient,
  request: AcquireRequest,
  work: (session: LeaseSession) => Promise<T>,
  o?: Call,
): Promise<T> {
  const { signal } = callOptions(o);
  const session = await client.acquire({ ...request, autoKeepAlive: true }, o);
  // No `instanceof`: the session may come from another copy of this library.
  if (signal !== undefined && "stopWorkWith" in session) (session as Session).stopWorkWith(signal);
  let value: T;
  try {
    value = await work(session);
    signal?.throwIfAborted();
  } catch (error) {
    // If the rollback fails the lease expires anyway; the error of `work` matters more.
    await session.release({ rollback: true }).catch(() => {});
    throw error;
  }
  await session.release({ signal });
  return value;
}

/** As `client.transaction`. */
export function withTransaction<T>(
  client: LockdClient,
  work: (tx: Transaction) => Promise<T>,
  o?: Call<TransactionOptions>,
): Promise<T> {
  return client.transaction(work, o);
}
