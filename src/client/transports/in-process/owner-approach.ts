/** Probes one owner of a shared log, at the endpoints that it has published in the log. */
import { LockdTransportError, NodePassiveError } from "../../../api/errors.ts";
import type { LogOwner } from "../../../engine/ports/shared-log.ts";
import type { HttpLockd } from "../http/http-lockd.ts";
import type { NamedOwner } from "../http/http-options.ts";
import type { OwnerOptions } from "./owner-link.ts";

/** Timeout of one probe. */
const reachMsMax = 5_000;

/** The options for an endpoint. Called only when there is an owner, as it may read bundles. */
export type OwnerAccess = (endpoint: string) => Promise<OwnerOptions>;

export interface ReachedOwner {
  readonly owner: LogOwner;
  readonly endpoint: string;
  readonly lockd: HttpLockd;
}

export interface ApproachParts extends Pick<NamedOwner, "isReplaced"> {
  readonly access: OwnerAccess;
  /** True if the store that the user named holds a frame of the owner under this number. */
  hasFrame(number: number, signal: AbortSignal): Promise<boolean>;
}

/** A copy of a store names the owner of the original, which must not get its calls. */
class OwnsAnotherCopy extends Error {
  override readonly name = "OwnsAnotherCopy";
}

export class OwnerApproach {
  readonly owner: LogOwner;
  /** Set once an endpoint has proved to be this owner. */
  reached: ReachedOwner | undefined;
  /** The last error of each endpoint. */
  readonly failures = new Map<string, unknown>();
  readonly #parts: ApproachParts;
  readonly #carriers = new Map<string, HttpLockd>();
  readonly #asking = new Map<string, Promise<void>>();
  readonly #over = new AbortController();
  /** True once the owner was seen to write to this store. */
  #isConfirmed = false;

  constructor(owner: LogOwner, parts: ApproachParts) {
    this.owner = owner;
    this.#parts = parts;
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
  doubt(): void {
    this.reached = undefined;
    this.failures.clear();
  }

  /** Probes all endpoints at once. Resolves when one has responded, or all have failed. */
  async ask(): Promise<void> {
    const asked = this.owner.endpoints.filter((endpoint) => !this.#refusesUs(endpoint));
    const answered = asked.map(async (endpoint) => {
      if (!this.#asking.has(endpoint)) this.#asking.set(endpoint, this.#askAt(endpoint));
      await this.#asking.get(endpoint);
      if (this.reached === undefined) throw this.failures.get(endpoint);
    });
    await Promise.any(answered).catch(() => {});
  }

  /** Ends the probes. Calls that are under way continue. */
  leave(): void {
    this.#over.abort();
  }

  async close(): Promise<void> {
    this.leave();
    await Promise.all([...this.#carriers.values()].map((lockd) => lockd.close()));
  }

  /** An endpoint that refuses us is not probed again: servers block addresses that keep failing. */
  #refusesUs(endpoint: string): boolean {
    const error = this.failures.get(endpoint);
    return (
      error instanceof OwnsAnotherCopy || (error instanceof LockdTransportError && error.fatal)
    );
  }

  async #askAt(endpoint: string): Promise<void> {
    try {
      const lockd = await this.#carrierTo(endpoint);
      const call = { timeoutMs: reachMsMax, signal: this.#over.signal };
      const frame = this.#isConfirmed ? await lockd.ready(call) : await lockd.renewedFrame(call);
      if (typeof frame === "number" && !(await this.#parts.hasFrame(frame, call.signal))) {
        throw new OwnsAnotherCopy(`${endpoint} serves another copy of this store`);
      }
      this.#isConfirmed = true;
      this.reached ??= { owner: this.owner, endpoint, lockd };
    } catch (error) {
      this.failures.set(endpoint, error);
    } finally {
      this.#asking.delete(endpoint);
    }
  }

  async #carrierTo(endpoint: string): Promise<HttpLockd> {
    const known = this.#carriers.get(endpoint);
    if (known !== undefined) return known;
    const { HttpLockd } = await import("../http/http-lockd.ts");
    const options = await this.#parts.access(endpoint);
    const owner = { writer: this.owner.writer, isReplaced: this.#parts.isReplaced };
    const lockd = new HttpLockd({ ...options, endpoints: endpoint, owner, failureRetries: 0 });
    this.#carriers.set(endpoint, lockd);
    return lockd;
  }
}
