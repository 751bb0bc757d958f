/**
 * How long a server may be silent on an HTTP request. A frozen server, a connection that a firewall
 * has forgotten, and a healthy server with nothing to say all look alike there. So where silence
 * may be healthy, the client asks the server on another connection before it gives up.
 */
import type { KeyAddress, StatusResult } from "../../../api/lockd.ts";
import { keyCalls } from "../../../api/operations/keys.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import type { AttemptLimits, AttemptResult, RawResponse } from "../attempt.ts";
import type { SilenceLimit } from "../silence-watch.ts";
import { endpointStatusOf } from "./attempt-failure.ts";
import { OutgoingCall } from "./outgoing-call.ts";
import { readResponse } from "./read-response.ts";

/** The longest that a server is given for work without a response, while it responds to probes. */
const longWorkMsMax = 600_000;

/**
 * What a connection has taken may still lie in buffers on the way, and the server then has to store
 * it. This is the lowest rate that is expected of both, 32 kB/s.
 */
const uploadBytesPerMsMin = 32;

/** A stream that waits for events is opened again after this long: three missed keepalives. */
const idleStreamMsMax = 60_000;

/** A waiter is checked no more often, however short the timeout is. */
const waiterCheckMsMin = 5_000;

export interface SilenceDependencies {
  /** The timeout of calls that several endpoints do not shorten. */
  readonly fullTimeoutMs: number;
  /** The server was found through its store, and each broken request uses up a retry. */
  readonly isStoreOwner: boolean;
  /** Makes a read at the same endpoint, by default a probe. */
  readonly ask: (
    signal: AbortSignal,
    limitMs: number,
    read?: OutgoingCall,
  ) => Promise<AttemptResult>;
}

/** The limit until the response has begun. `timeoutMs` is the one that the retry policy gives. */
export function responseSilence(
  outgoing: OutgoingCall,
  timeoutMs: number | undefined,
  dependencies: SilenceDependencies,
): SilenceLimit | undefined {
  const { fullTimeoutMs } = dependencies;
  const { waitsFor, awaitedKey } = outgoing;
  if (waitsFor === "messages") {
    // The server should have ended the poll by then.
    const ms = outgoing.pollSeconds * 1_000 + fullTimeoutMs;
    return { ms, check: ({ signal }) => probe(dependencies, signal, fullTimeoutMs, "lost") };
  }
  if (waitsFor === "lease") {
    const ms = Math.max(fullTimeoutMs, waiterCheckMsMin);
    if (awaitedKey !== undefined) return waiterSilence(awaitedKey, ms, dependencies);
    return { ms, check: ({ signal }) => probe(dependencies, signal, ms, ms) };
  }
  return timeoutMs === undefined
    ? undefined
    : workSilence(timeoutMs, outgoing.isLong, dependencies);
}

/** The limit while a reader waits for the next bytes of a streamed response. */
export function streamSilence(
  { mayReopen, mayStream }: OutgoingCall,
  { limitCoversStream }: Pick<AttemptLimits, "limitCoversStream">,
  dependencies: SilenceDependencies,
): SilenceLimit | undefined {
  const { fullTimeoutMs } = dependencies;
  if (mayReopen !== undefined) {
    const ms = idleStreamMsMax;
    const check: SilenceLimit["check"] = async ({ signal }) =>
      mayReopen() ? "silent" : await probe(dependencies, signal, fullTimeoutMs, ms);
    return { ms, check };
  }
  if (mayStream === false || limitCoversStream) return undefined;
  // A query or a backup may read for long without finding anything to send.
  return workSilence(fullTimeoutMs, mayStream === "always", dependencies);
}

/** `ms`, and more for long work or a large upload, for as long as the server responds to probes. */
function workSilence(ms: number, isLong: boolean, dependencies: SilenceDependencies): SilenceLimit {
  const check: SilenceLimit["check"] = async ({ silentMs, sentBytes, signal }) => {
    const workMs = isLong ? Infinity : sentBytes / uploadBytesPerMsMin;
    const leftMs = Math.min(workMs, longWorkMsMax) - silentMs;
    return leftMs <= 0 ? "silent" : await probe(dependencies, signal, ms, Math.min(ms, leftMs));
  };
  return { ms, check };
}

async function probe<Verdict>(
  { ask }: SilenceDependencies,
  signal: AbortSignal,
  limitMs: number,
  ifResponding: Verdict,
): Promise<Verdict | "silent"> {
  return "kind" in (await ask(signal, limitMs)) ? "silent" : ifResponding;
}

/**
 * Reads the status of the key, and so leaves the waiting request in its place. Waiters are served
 * in order, and each grant raises the fencing token by one. So once the token has risen by the
 * number of waiters that were seen, this one's turn is over, and its request or response was lost.
 */
function waiterSilence(
  key: KeyAddress,
  ms: number,
  { ask, isStoreOwner }: SilenceDependencies,
): SilenceLimit {
  let lastTurn = Infinity;
  const check: SilenceLimit["check"] = async ({ signal }) => {
    const result = await ask(signal, ms, new OutgoingCall(keyCalls.status, key, onlyByHttp));
    if ("kind" in result) return result.reason === "time" ? "silent" : "lost";
    if (endpointStatusOf(result) !== "serving") return "lost";
    if (result.status === 429 || result.status >= 500) return ms;
    const status = result.status === 200 ? statusIn(result) : undefined;
    // The caller may not read the key. A request that is sent again gets its place back.
    if (status?.waiters === undefined) return isStoreOwner ? ms : "lost";
    lastTurn = Math.min(lastTurn, status.fencingToken + status.waiters);
    return status.fencingToken < lastTurn ? ms : "lost";
  };
  return { ms, check };
}

const onlyByHttp = { onlyByHttp: true };

function statusIn(response: RawResponse): StatusResult | undefined {
  return orUndefined(() => readResponse(keyCalls.status.response, response));
}
