/** The short ways to a lease: by its key alone, around a function, and without waiting. */
import { LockdError } from "../api/errors.ts";
import { acquiredKeyText, normalizeKey, normalizeNamespace } from "../api/names.ts";
import { acquireLease } from "./acquire.ts";
import { callOptions, defaultOwner, ttlMsDefault } from "./call-options.ts";
import type { ClientBase } from "./client-base.ts";
import { isBusy, isLeaseLost } from "./error-tests.ts";
import { checkOptions, isObject, mismatch, mistake } from "./guard/argument-checks.ts";
import { leaseOptions } from "./guard/signatures.ts";
import { Session } from "./session.ts";
import type { AcquireRequest, Busy, CallOptions, Holder } from "./types.ts";

/** Tries for a key that is free again each time its holder is looked up. */
const triesMax = 3;

/** The arguments of a call that takes a lease, whichever way they were written. */
export interface LeaseCall<Work = never> {
  readonly request: AcquireRequest;
  readonly options: CallOptions & { readonly retryHandler?: boolean | undefined };
  readonly work: Work | undefined;
}

/**
 * Reads a key or a request, followed by options and a function in either order. An option counts in
 * the request as well as in the options. @throws LockdConfigError
 */
export function leaseCall<Work>(
  client: ClientBase,
  method: string,
  args: readonly unknown[],
): LeaseCall<Work> {
  const [first, ...rest] = args;
  const work = rest.find((arg) => typeof arg === "function") as Work | undefined;
  const last = rest.find((arg) => arg !== work && arg !== undefined) ?? {};
  const needsWork = method.endsWith("ithLease");
  const usage = `${method}(key, ${needsWork ? "work, " : ""}options?)`;
  if (typeof first !== "string" && !isObject(first)) throw mismatch(usage, "key", "text", first);
  if (needsWork && work === undefined) throw mismatch(usage, "work", "function", rest[0]);
  if (work !== undefined && /acquire$/i.test(method)) {
    throw mistake(`${usage} runs no function; withLease does`);
  }
  if (!isObject(last)) throw mismatch(usage, "options", leaseOptions, last);
  const own = callOptions(last);
  const named = typeof first === "string" ? { key: first } : first;
  const all = { ...own, ...named } as Partial<AcquireRequest> & LeaseCall["options"];
  checkOptions(method, leaseOptions, all as Record<string, unknown>);
  const { key, namespace = client.namespace } = all;
  if (key?.trim()) normalizeKey(acquiredKeyText(key, normalizeNamespace(namespace, "default")));
  const { signal = all.signal, timeoutMs = all.timeoutMs, correlationId = all.correlationId } = own;
  const options = { signal, timeoutMs, correlationId, retryHandler: all.retryHandler };
  // The request of an acquire is complete by contract, and without a key it gets a new one.
  if (named === first && method.startsWith("acquire")) {
    return { request: (rest.length === 0 ? first : all) as AcquireRequest, options, work };
  }
  if (!key?.trim() && ("key" in all || all.owner === undefined)) {
    throw mistake(`${usage}: the key is missing or empty`);
  }
  const { owner = defaultOwner(), ttlMs = ttlMsDefault } = all;
  return { request: { ...all, owner, ttlMs }, options, work };
}

export async function openSession(
  client: ClientBase,
  { request, options, work }: LeaseCall<unknown>,
): Promise<Session> {
  const { lease } = await acquireLease(client, request, options);
  const session = client.adopt(new Session(lease, work === undefined ? "session" : "handler"));
  if (work !== undefined || request.autoKeepAlive === true) session.startKeepAlive();
  return session;
}

/** As {@link openSession}, but waits only if told to, and returns a held key as a value. */
export async function trySession(
  client: ClientBase,
  call: LeaseCall<unknown>,
): Promise<{ acquired: true; lease: Session } | Busy> {
  const { waitMs = "none" } = call.request;
  for (let tries = 1; ; tries += 1) {
    const request = { ...call.request, waitMs: tries === 1 ? waitMs : "none" } as const;
    try {
      return { acquired: true, lease: await openSession(client, { ...call, request }) };
    } catch (error) {
      if (!isBusy(error)) throw error;
    }
    const holder = await holderOf(client, call);
    if (holder.owner !== undefined || tries === triesMax) return { acquired: false, holder };
  }
}

/** With slots, the holder of the first. A caller that may not read the key learns nothing. */
async function holderOf(
  client: ClientBase,
  { request, options }: LeaseCall<unknown>,
): Promise<Holder> {
  const { namespace = client.namespace, slots } = request;
  const named = acquiredKeyText(request.key ?? "", normalizeNamespace(namespace, "default"));
  const key = slots === undefined ? named : `${named}/1`;
  try {
    const status = await client.lockd.status({ namespace, key }, client.carrierCall(options));
    const { held, owner, remainingMs = 0 } = status;
    return held ? { owner, expiresAt: new Date(client.options.clock.wallMs() + remainingMs) } : {};
  } catch (error) {
    if (error instanceof LockdError && options.signal?.aborted !== true) return {};
    throw error;
  }
}

type WorkCall<T> = LeaseCall<(lease: Session) => T | Promise<T>>;

export async function withLease<T>(client: ClientBase, call: WorkCall<T>): Promise<T> {
  return await runOnce(await openSession(client, call), call);
}

export async function tryWithLease<T>(
  client: ClientBase,
  call: WorkCall<T>,
): Promise<{ acquired: true; value: T } | Busy> {
  const got = await trySession(client, call);
  return got.acquired ? { acquired: true, value: await runOnce(got.lease, call) } : got;
}

/** Runs `work` once while the lease is renewed; commits if it returns, else rolls back. */
async function runOnce<T>(
  session: Session,
  { options: { signal }, work }: WorkCall<T>,
): Promise<T> {
  if (signal !== undefined) session.stopWorkWith(signal);
  let value: T;
  try {
    value = await (work?.(session) as T | Promise<T>);
    signal?.throwIfAborted();
    await checkKept(session);
  } catch (error) {
    // If the rollback fails the lease expires anyway; the error of `work` matters more.
    await session.release({ rollback: true }).catch(() => {});
    throw error;
  }
  await session.release({ signal });
  return value;
}

/**
 * A release succeeds for a lost lease that has staged nothing. But the work may then have run
 * beside another holder's, which its caller must hear. @throws LeaseLostError
 */
async function checkKept(session: Session): Promise<void> {
  const { hold, dirty, options } = session.lease;
  if (session.released || dirty) return;
  // Only the server knows whether a lease that was not renewed in time is really gone.
  if (hold === undefined || options.clock.monotonicMs() < hold.sureUntil) {
    if (isLeaseLost(session.signal.reason)) throw session.signal.reason;
  } else await session.keepAlive();
}
