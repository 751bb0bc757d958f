/** Renews a client's certificate in the background when that is due, or warns of its end. */
import type { Credentials } from "../../../api/credentials.ts";
import { islandCalls } from "../../../api/operations/islands.ts";
import {
  type CertificateKeeper,
  type CertificateKeeperOf,
  type PresentedCertificate,
  RemoteCaller,
} from "../../../client/transports/http/remote-caller.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import { within } from "../../../ports/clock.ts";
import { enrolledUri, expiryWarningMs, renewalDueMs } from "../../../security/certificate.ts";
import type { RenewalOptions } from "./renew-bundle.ts";

/** A client that makes no calls, such as an idle consumer, looks at the date this often. */
const checkIntervalMs = 60_000;

/** The time between two attempts to renew, also of different processes. */
const retryMs = 3_600_000;

const warnAgainMs = 24 * 3_600_000;

/** How long a client that closes waits for a renewal; a short command has no other chance. */
const finishMsMax = 3_000;

interface Dependencies extends Pick<RenewalOptions, "endpoints" | "members">, PresentedCertificate {
  readonly clock: ClientClock;
  readonly warn: (message: string) => void;
}

/** Watches the certificate of a client that has asked for that by `onExpiring`. */
export const watchCertificate: CertificateKeeperOf = (options, presented) => {
  const { clock, onExpiring: warn } = options;
  const endpoints = options.endpoints
    .map(({ url }) => url)
    .filter((url) => url.startsWith("https:"));
  if (warn === undefined || endpoints.length === 0) return undefined;
  // A caller of its own, because the client's may be closing by then.
  const members = async (signal: AbortSignal): Promise<readonly string[]> => {
    const own = {
      httpLibrary: "node",
      wire: "never",
      failureRetries: 0,
      closeTimeoutMs: 1,
    } as const;
    const credentials = presented.credentials();
    const caller = new RemoteCaller({ ...own, endpoints, credentials, clock });
    const asked = caller.call(islandCalls.status, {}, { signal });
    const { members, islands } = await asked.finally(() => caller.close());
    // An island that is cut off from this one is no member, but may respond to the client.
    return [...new Set([...members, ...islands.flatMap((one) => one.endpoints ?? [])])];
  };
  return new CertificateWatch({ ...presented, clock, endpoints, members, warn });
};

class CertificateWatch implements CertificateKeeper {
  readonly #deps: Dependencies;
  readonly #closing = new AbortController();
  #due: { readonly of: Credentials; readonly atMs: number } | undefined;
  #timer: { cancel(): void } | undefined;
  #running: Promise<void> | undefined;
  #triedAtMs = -Infinity;
  #warnedAtMs = -Infinity;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  check(): void {
    const { clock, credentials } = this.#deps;
    this.#timer ??= CertificateWatch.#checkLater(clock, new WeakRef(this));
    const current = credentials();
    const nowMs = clock.wallMs();
    if (this.#due?.of !== current) this.#due = { of: current, atMs: firstDueMs(current) };
    if (nowMs < this.#due.atMs || Math.abs(nowMs - this.#triedAtMs) < retryMs) return;
    this.#triedAtMs = nowMs;
    this.#running = this.#attempt(current, nowMs).catch(() => {});
  }

  close(timeoutMs: number): Promise<void> | undefined {
    this.#timer?.cancel();
    const running = this.#running;
    if (running === undefined) return undefined;
    return within(this.#deps.clock, Math.min(timeoutMs, finishMsMax), running).then(() => {
      this.#closing.abort(new Error("no server with ca.pem responded in time"));
      return running;
    });
  }

  /** The timer must not keep a client in memory that its program has dropped without closing. */
  static #checkLater(clock: ClientClock, weak: WeakRef<CertificateWatch>) {
    return clock.schedule(checkIntervalMs, () => {
      const watch = weak.deref();
      if (watch === undefined) return;
      watch.#timer = undefined;
      watch.check();
    });
  }

  async #attempt(credentials: Credentials, nowMs: number): Promise<void> {
    const { renewOrExplain } = await import("./renew-bundle.ts");
    const options = { ...this.#deps, nowMs, retryMs, signal: this.#closing.signal };
    const warning = await renewOrExplain(credentials, options);
    this.#deps.reload();
    if (warning === undefined || Math.abs(nowMs - this.#warnedAtMs) < warnAgainMs) return;
    this.#warnedAtMs = nowMs;
    this.#deps.warn(warning);
  }
}

/** Unix milliseconds before which there is nothing to renew, and nothing to warn of. */
function firstDueMs({ notBefore, notAfter, uris, caWarnsAt }: Credentials): number {
  const life = { validFromDate: notBefore, validToDate: notAfter };
  const ownMs = uris.includes(enrolledUri)
    ? renewalDueMs(life)
    : notAfter.getTime() - expiryWarningMs(life);
  return Math.min(ownMs, caWarnsAt?.getTime() ?? Infinity);
}
