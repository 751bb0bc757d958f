/** Methods of clients and sessions as standalone functions. */
import { v7 } from "uuid";
import { insideOf } from "./client-base.ts";
import { atCaller } from "./guard/guard.ts";
import type { Transaction, TransactionOptions } from "./txn/txn-types.ts";
import type {
  AcquireRequest,
  BodyInput,
  Call,
  LeaseIds,
  LeaseSession,
  LeaseWork,
  LockdClient,
  StateAccess,
  UpdateContext,
  UpdateOptions,
  UpdateResult,
} from "./types.ts";
import { leaseCall, withAcquired } from "./with-lease.ts";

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

/** As `client.withLease`. */
export function withLease<T>(client: LockdClient, ...call: LeaseWork<T>): Promise<T> {
  try {
    if (typeof client?.acquire !== "function") insideOf(client, "withLease");
    if (typeof client.withLease === "function") return client.withLease(...call);
    return withAcquired(client, leaseCall(client, "withLease", call));
  } catch (error) {
    return Promise.reject(atCaller(error, withLease));
  }
}

/** As `client.transaction`. */
export function withTransaction<T>(
  client: LockdClient,
  work: (tx: Transaction) => Promise<T>,
  o?: Call<TransactionOptions>,
): Promise<T> {
  return client.transaction(work, o);
}
