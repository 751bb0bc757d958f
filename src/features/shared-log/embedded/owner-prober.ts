/** Probes one owner of a shared log, at the endpoints that it has published in the log. */
import { LockdTransportError, NodePassiveError } from "../../../api/errors.ts";
import type { HttpLockd } from "../../../client/transports/http/http-lockd.ts";
import type { NamedOwner } from "../../../client/transports/http/http-options.ts";
import type { OwnerAccess } from "../../../embedded/owner-link.ts";
import type { LogOwner } from "../../../ports/shared-log.ts";

/** Timeout of one probe. */
const reachMsMax = 5_000;

export interface ReachedOwner {
  readonly owner: LogOwner;
  readonly endpoint: string;
  readonly lockd: HttpLockd;
}

export interface ProberDependencies extends Pick<NamedOwner, "isReplaced"> {
  readonly access: OwnerAccess;
  /** True if the store that the user named holds a frame of the owner under this number. */
  hasFrame(number: number, signal: AbortSignal): Promise<boolean>;
}

/** A copy of a store names the owner of the original, which must not get its calls. */
class OwnsAnotherCopy extends Error {
  override readonly name = "OwnsAnotherCopy";
}

export class OwnerProber {
  readonly owner: LogOwner;
  /** Set once an endpoint has proved to be this owner. */
  reached: ReachedOwner | undefined;
  /** The last error of each endpoint. */
  readonly failures = new Map<string, unknown>();
  readonly #dependencies: ProberDependencies;
  readonly #clients = new Map<string, HttpLockd>();
  readonly #probing = new Map<string, Promise<void>>();
  readonly #stopped = new AbortController();
  /** True once the owner was seen to write to this store. */
  #isConfirmed = false;

  constructor(owner: LogOwner, dependencies: ProberDependencies) {
    this.owner = owner;
    this.#dependencies = dependencies;
  }

  /** True if every endpoint has failed. */
  get hasFailed(): boolean {
    return this.owner.endpoints.every((endpoint) => this.failures.has(endpoint));
  }

  /** True if the server responds, but is not yet or no longer the owner. */
  get isPassive(): boolean {
    const causes = [...this.failures.values()].map((error) => (error as Error).cause);
    return causes.some((cause) => cause instanceof NodePassiveError);
  }

  /** Forgets the results of earlier probes. */
  reset(): void {
    this.reached = undefined;
    this.failures.clear();
  }

  /** Probes all endpoints at once. Resolves when one has responded, or all have failed. */
  async probe(): Promise<void> {
    const endpointsLeft = this.owner.endpoints.filter((endpoint) => !this.#refusesUs(endpoint));
    const responses = endpointsLeft.map(async (endpoint) => {
      if (!this.#probing.has(endpoint)) this.#probing.set(endpoint, this.#probeAt(endpoint));
      await this.#probing.get(endpoint);
      if (this.reached === undefined) throw this.failures.get(endpoint);
    });
    await Promise.any(responses).catch(() => {});
  }

  /** Ends the probes. Calls that are under way continue. */
  stop(): void {
    this.#stopped.abort();
  }

  async close(graceMs?: number): Promise<void> {
    this.stop();
    await Promise.all([...this.#clients.values()].map((lockd) => lockd.close(graceMs)));
  }

  /** An endpoint that refuses us is not probed again: servers block addresses that keep failing. */
  #refusesUs(endpoint: string): boolean {
    const error = this.failures.get(endpoint);
    return (
      error instanceof OwnsAnotherCopy || (error instanceof LockdTransportError && error.fatal)
    );
  }

  async #probeAt(endpoint: string): Promise<void> {
    try {
      const lockd = await this.#clientFor(endpoint);
      const call = { timeoutMs: reachMsMax, signal: this.#stopped.signal };
      const frame = this.#isConfirmed ? await lockd.ready(call) : await lockd.renewedFrame(call);
      if (typeof frame === "number" && !(await this.#dependencies.hasFrame(frame, call.signal))) {
        throw new OwnsAnotherCopy(`${endpoint} serves another copy of this store`);
      }
      this.#isConfirmed = true;
      this.reached ??= { owner: this.owner, endpoint, lockd };
    } catch (error) {
      this.failures.set(endpoint, error);
    } finally {
      this.#probing.delete(endpoint);
    }
  }

  async #clientFor(endpoint: string): Promise<HttpLockd> {
    const cached = this.#clients.get(endpoint);
    if (cached !== undefined) return cached;
    const { HttpLockd } = await import("../../../client/transports/http/http-lockd.ts");
    const options = await this.#dependencies.access(endpoint);
    const owner = { writer: this.owner.writer, isReplaced: this.#dependencies.isReplaced };
    const lockd = new HttpLockd({ ...options, endpoints: endpoint, owner, failureRetries: 0 });
    this.#clients.set(endpoint, lockd);
    return lockd;
  }
}
