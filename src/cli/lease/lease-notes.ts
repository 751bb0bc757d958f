/**
 * Notes on stderr about leases: whom a command is waiting for, keys that lose their namespace
 * prefix, and TTLs that the server shortened.
 */

import { ForbiddenError, LockdError, LockdTransportError } from "../../api/errors.ts";
import type { AcquireRequest, KeyAddress } from "../../api/keys.ts";
import type { Lockd } from "../../api/lockd.ts";
import {
  acquiredKey,
  acquiredKeyText,
  droppedPrefixText,
  hasNamespacePrefix,
  normalizeNamespace,
} from "../../api/names.ts";
import type { Delivery, DequeueRequest } from "../../api/queues.ts";
import { withoutRetries } from "../../api/transport-call.ts";
import {
  deliveryShortenedTo,
  type RequestedLease,
  shortenedTo,
} from "../../client/leases/short-lease.ts";
import { plainText, spanText, withoutSecrets } from "../../platform/text.ts";
import { type ConnectInput, clientConfig, maxTtlSecondsOf } from "../connection/mode.ts";
import { noteOnce } from "../output/output.ts";

/** A shorter wait than this is not mentioned. */
const silentMs = 1_000;

type WaitingAcquire = AcquireRequest & { readonly slots?: number | undefined };

/** Settles like `acquiring`; if that takes a while, says once what it waits for. */
export async function withWaitNotice<T>(
  acquiring: Promise<T>,
  lockd: Pick<Lockd, "status">,
  request: WaitingAcquire,
  say: (text: string) => void,
): Promise<T> {
  const { key, blockSeconds = 0 } = request;
  // If the wait times out that soon, its error names the holder anyway.
  const isBrief = blockSeconds !== 0 && blockSeconds * 1_000 <= silentMs;
  if (key === undefined || isBrief) return await acquiring;
  const done = new AbortController();
  let isUnreached = false;
  const explain = async (): Promise<void> => {
    const text = await waitText(lockd, { ...request, key }, done.signal).catch((error: unknown) => {
      // A certificate that may only write cannot see the holder.
      if (error instanceof ForbiddenError) return key;
      if (error instanceof LockdTransportError && !isUnreached && !done.signal.aborted) {
        isUnreached = true;
        say(plainText(`waiting for the server: ${withoutSecrets(error.message)}`));
      }
      if (error instanceof LockdError || done.signal.aborted) return undefined;
      throw error;
    });
    if (done.signal.aborted) return;
    if (text === undefined) timer.refresh();
    else say(plainText(`waiting for ${text}`));
  };
  const timer = setTimeout(() => void explain(), silentMs);
  try {
    return await acquiring;
  } finally {
    clearTimeout(timer);
    done.abort();
  }
}

/** Undefined if nobody holds it just now. */
async function waitText(
  lockd: Pick<Lockd, "status">,
  { namespace, slots, ...requested }: WaitingAcquire & { readonly key: string },
  signal: AbortSignal,
): Promise<string | undefined> {
  const key = acquiredKey({ namespace, key: requested.key });
  const call = withoutRetries({ signal });
  if (slots === undefined) {
    const status = await lockd.status({ namespace, key }, call);
    return status.held ? `${status.namespace}/${key}, held by ${status.owner}` : undefined;
  }
  const { holdersText, namedHoldersMax, slotKey } = await import("../../client/leases/slots.ts");
  const found = await Promise.all(
    Array.from({ length: Math.min(slots, namedHoldersMax) }, (_, at) =>
      lockd.status(
        { namespace, key: acquiredKey({ namespace, key: slotKey(requested.key, at + 1) }) },
        call,
      ),
    ),
  );
  if (!found.every(({ held }) => held)) return undefined;
  const owners = found.map(({ owner = "" }) => owner);
  return `a slot of ${found[0]?.namespace}/${key}, held by ${holdersText(owners, slots)}`;
}

/** Warns of the first of these keys whose acquire drops a namespace prefix. */
export function warnOfPrefix(keys: readonly KeyAddress[], say: (text: string) => void): void {
  const found = keys.find((one) => hasNamespacePrefix(one));
  if (found === undefined) return;
  const namespace = normalizeNamespace(found.namespace, "default");
  say(`warning: ${droppedPrefixText(namespace, acquiredKeyText(found.key ?? "", namespace))}`);
}

export function shortLeaseText(
  what: string,
  grantedSeconds: number,
  requestedSeconds: number,
): string {
  const [granted, requested] = [grantedSeconds, requestedSeconds].map((one) =>
    spanText(one * 1_000),
  );
  const advice = "set LOCKD_MAX_TTL, for the server if there is one";
  const lasts = `the lease of ${what} lasts about ${granted}, not ${requested}`;
  return `${lasts}; to raise the limit, ${advice}`;
}

const clock = { wallMs: () => Date.now(), monotonicMs: () => performance.now() };

/**
 * Warns if the server shortened the TTL. `renewedAt` is a `performance.now()` time.
 * @returns the seconds that were granted
 */
export async function noteShortLease(
  lockd: Pick<Lockd, "status">,
  lease: RequestedLease,
): Promise<number> {
  const { key = "", ttlSeconds } = lease;
  const granted = await shortenedTo(lockd, clock, lease);
  if (granted !== undefined) noteOnce(shortLeaseText(key, granted, ttlSeconds), true);
  return granted ?? ttlSeconds;
}

/** Warns, once for each request, if the server shortened the visibility timeout. */
export function noteShortDelivery(
  delivery: Delivery,
  request: DequeueRequest,
  say = (text: string): void => noteOnce(text, true),
): void {
  const { queue, visibilityTimeoutSeconds: requested = 0 } = request;
  const granted = deliveryShortenedTo(delivery, requested);
  if (granted === undefined || warned.has(request)) return;
  warned.add(request);
  say(shortLeaseText(`a message of ${queue}`, granted, requested));
}

const warned = new WeakSet<DequeueRequest>();

/**
 * Warns the producer of a visibility timeout above the limit, because a consumer cannot tell that
 * it was cut.
 */
export async function noteLongVisibility(input: ConnectInput, requestedSeconds = 0): Promise<void> {
  if (requestedSeconds === 0) return;
  const { leaseTtlSecondsMaxDefault } = await import("../../engine/limits.ts");
  const max = maxTtlSecondsOf(input.env, await clientConfig(input)) ?? leaseTtlSecondsMaxDefault;
  if (requestedSeconds <= max) return;
  const unless = "unless LOCKD_MAX_TTL is higher for the server, or else for the consumer";
  noteOnce(`--visibility is cut to ${spanText(max * 1_000)} at each delivery, ${unless}`, true);
}
