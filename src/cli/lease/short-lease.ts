/** The warning for a lease that is shorter than was asked for. */
import type { Lockd } from "../../api/lockd.ts";
import type { Delivery, DequeueRequest } from "../../api/queues.ts";
import { type AskedLease, deliveryShortenedTo, shortenedTo } from "../../client/short-lease.ts";
import { spanText } from "../../platform/text.ts";
import { type ConnectInput, clientConfig, maxTtlSecondsOf } from "../connection/mode.ts";
import { noteOnce } from "../connection/store-notes.ts";

export function shortLeaseText(what: string, grantedSeconds: number, askedSeconds: number): string {
  const [granted, asked] = [grantedSeconds, askedSeconds].map((one) => spanText(one * 1_000));
  const advice = "set LOCKD_MAX_TTL, for the server if there is one";
  return `the lease of ${what} lasts about ${granted}, not ${asked}; to raise the limit, ${advice}`;
}

const clock = { wallMs: () => Date.now(), monotonicMs: () => performance.now() };

/** `renewedAt` is by `performance.now()`. @returns the seconds that were granted */
export async function noteShortLease(
  lockd: Pick<Lockd, "status">,
  lease: AskedLease,
): Promise<number> {
  const { key = "", ttlSeconds } = lease;
  const granted = await shortenedTo(lockd, clock, lease);
  if (granted !== undefined) noteOnce(shortLeaseText(key, granted, ttlSeconds), true);
  return granted ?? ttlSeconds;
}

/** Warns once for all deliveries of a request, in the command's own way if it has one. */
export function noteShortDelivery(
  delivery: Delivery,
  request: DequeueRequest,
  say = (text: string): void => noteOnce(text, true),
): void {
  const { queue, visibilityTimeoutSeconds: asked = 0 } = request;
  const granted = deliveryShortenedTo(delivery, asked);
  if (granted === undefined || warned.has(request)) return;
  warned.add(request);
  say(shortLeaseText(`a message of ${queue}`, granted, asked));
}

const warned = new WeakSet<DequeueRequest>();

/** A consumer cannot tell that the producer's time was cut, so the producer is warned. */
export async function noteLongVisibility(input: ConnectInput, askedSeconds = 0): Promise<void> {
  if (askedSeconds === 0) return;
  const { leaseTtlSecondsMaxDefault } = await import("../../engine/limits.ts");
  const max = maxTtlSecondsOf(input.env, await clientConfig(input)) ?? leaseTtlSecondsMaxDefault;
  if (askedSeconds <= max) return;
  const unless = "unless LOCKD_MAX_TTL is higher for the server, or else for the consumer";
  noteOnce(`--visibility is cut to ${spanText(max * 1_000)} at each delivery, ${unless}`, true);
}
