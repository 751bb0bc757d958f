/**
 * Remembers why a server cannot use its store, from the results of its own calls. Asking for the
 * fault never writes, so callers without a certificate may do that.
 */

import { LockdError } from "../api/errors.ts";
import type { StoreFault } from "../api/observation.ts";
import { openFilesAdvice } from "../api/open-files-advice.ts";
import { reasonOf } from "../api/usage-error.ts";
import { descriptorShortage } from "../platform/files/sqlite-failure.ts";
import type { Clock, ScheduledCall } from "../ports/clock.ts";
import { type ApplyResult, type Store, StoreFailure } from "../ports/store.ts";
import type { StoreSpace } from "../ports/store-space.ts";
import type { Telemetry } from "../ports/telemetry.ts";
import { observedStore, type StoreCall } from "./decorators/observed-store.ts";
import { writeNothing } from "./decorators/store-with.ts";
import { diskSpaceOf } from "./disk/reserve.ts";
import type { Standby } from "./standby.ts";

/** A write that failed is repeated this often, so that an idle server notices the recovery. */
const probeMs = 5_000;

/** The failure of a call that is not repeated is forgotten after this long. */
const rememberMs = 60_000;

/** A restart is asked for once writes or polls have got only `store_failed` for this long. */
const failedMsMax = 30_000;

/** A standby whose requests have been retried for this long reports its store as unavailable. */
const retryMsMax = 5_000;

/** The failures that concern the whole store, and not one object or a change of its owner. */
const faultKinds = new Set(["full", "read_only", "unavailable", "failed", "replaced"]);

/** `poll` is a standby's attempt to read or take the store. */
type Verb = StoreCall["verb"] | "poll";

/** The server repeats these by itself, so their failure cannot be due to one caller's request. */
const isRepeated = (verb: Verb): boolean => verb === "poll" || verb === "apply";

interface Failures extends Omit<StoreFault, "needsRestart"> {
  readonly firstMs: number;
  readonly lastMs: number;
  /** Of the last of them. */
  readonly refusesCredentials: boolean;
}

/** The server repeats a failed poll or write, so these have failed without a break. */
function isLasting([verb, { code, firstMs, lastMs }]: readonly [Verb, Failures]): boolean {
  return isRepeated(verb) && code === "store_failed" && lastMs - firstMs >= failedMsMax;
}

interface Dependencies {
  readonly standby: Pick<Standby, "place" | "status">;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
}

export class StoreFaults {
  readonly #deps: Dependencies;
  /** The failures of each verb since its last success. */
  readonly #failures = new Map<Verb, Failures>();
  #store: Store | undefined;
  #probe: ScheduledCall | undefined;
  #logged: StoreFault | undefined;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Returns the store with its calls watched, until `unwatch`. */
  watch(inner: Store): Store {
    const store: Store = observedStore(inner, ({ verb }, run) =>
      run().then(
        (result) => {
          const applied = verb === "apply" ? (result as ApplyResult) : undefined;
          if (applied?.kind === "unknown") this.#callFailed(store, verb, applied.cause);
          // A conflict is found without writing.
          else if (applied?.kind !== "conflict") this.succeeded(verb);
          return result;
        },
        (error: unknown) => {
          this.#callFailed(store, verb, error);
          throw error;
        },
      ),
    );
    this.#store = store;
    return store;
  }

  /** The last failures stay until the next poll shows whether they persist. */
  unwatch(): void {
    this.#store = undefined;
    this.#probe?.cancel();
    this.#probe = undefined;
  }

  succeeded(verb: Verb): void {
    if (this.#failures.size === 0) return;
    if (verb === "poll") this.#failures.clear();
    else if (!this.#failures.delete(verb)) return;
    this.current();
  }

  failed(verb: Verb, error: unknown): void {
    const cause = error instanceof LockdError ? error.cause : error;
    const other = error instanceof LockdError ? error.code : "store_unavailable";
    const isFault = cause instanceof StoreFailure && faultKinds.has(cause.kind);
    const code = isFault ? `store_${cause.kind}` : other;
    const lastMs = this.#deps.clock.monotonicMs();
    const before = this.#failures.get(verb);
    const continues = before?.code === code && lastMs - before.lastMs < rememberMs;
    const firstMs = continues ? before.firstMs : lastMs;
    if (verb === "poll") this.#failures.clear();
    const detail = reasonOf(isFault ? cause : error);
    const refusesCredentials = isFault && cause.refusesCredentials;
    this.#failures.set(verb, { code, detail, firstMs, lastMs, refusesCredentials });
    if (!continues || code === "store_failed") this.current();
  }

  /** Undefined while the store works. Logs each change. */
  current(): StoreFault | undefined {
    const fault = this.#worst();
    const { code, needsRestart } = this.#logged ?? {};
    if (fault?.code === code && fault?.needsRestart === needsRestart) return fault;
    this.#logged = fault;
    const { telemetry } = this.#deps;
    const sys = "storage.backend.core";
    const advice = fault && openFilesAdvice(fault.detail);
    const fields = { code: fault?.code ?? code, error: fault?.detail, ...(advice && { advice }) };
    if (fault === undefined) telemetry.info(sys, "storage.recovered", fields);
    else if (fault.needsRestart) telemetry.error(sys, "storage.failed", fields);
    else telemetry.warn(sys, "storage.fault", fields);
    return fault;
  }

  /**
   * The fault that this process cannot outlive, whatever is repaired. It leaves out a store that is
   * gone, such as a dropped table: a new process would begin an empty one, and repeat its tokens.
   */
  incurable(): StoreFault | undefined {
    const fatal = this.#store?.fatalFailure?.();
    const isRefused = [...this.#failures].some(
      (one) => isLasting(one) && one[1].refusesCredentials,
    );
    return (fatal === undefined ? isRefused : fatal.kind !== "replaced")
      ? this.current()
      : undefined;
  }

  #worst(): StoreFault | undefined {
    const fatal = this.#store?.fatalFailure?.();
    if (fatal) return { code: "store_failed", detail: fatal.message, needsRestart: true };
    const nowMs = this.#deps.clock.monotonicMs();
    for (const [verb, { detail }] of this.#failures) {
      // No repetition will show that this shortage is over, but the process can see for itself.
      const wasShort = !isRepeated(verb) && openFilesAdvice(detail) !== undefined;
      if (wasShort && descriptorShortage() === undefined) this.#failures.delete(verb);
    }
    const faults = [...this.#failures]
      // One attempt at a poll or a write may take minutes.
      .filter(([verb, { lastMs }]) => isRepeated(verb) || nowMs - lastMs < rememberMs)
      .map((one) => ({ code: one[1].code, detail: one[1].detail, needsRestart: isLasting(one) }));
    const worst = faults.find(({ needsRestart }) => needsRestart) ?? faults[0];
    return worst ?? this.#unreachable() ?? this.#fullDisk();
  }

  /** A poll may retry its requests for minutes before it fails. */
  #unreachable(): StoreFault | undefined {
    const { behindMs = 0, lastFailure: detail } = this.#deps.standby.status() ?? {};
    if (this.#store !== undefined || detail === undefined || behindMs < retryMsMax)
      return undefined;
    return { code: "store_unavailable", detail, needsRestart: false };
  }

  /** Undefined unless the store is watched, and keeps a reserve. */
  space(): StoreSpace | undefined {
    return this.#store?.space?.();
  }

  /** Renewals and deletions go on succeeding while new data is refused. */
  #fullDisk(): StoreFault | undefined {
    const { place } = this.#deps.standby;
    if (place.kind !== "sqlite") return undefined;
    if ((this.space() ?? diskSpaceOf(place.directory)).leftBytes > 0) return undefined;
    const detail = `${place.directory} has no room for new data: only its reserve is left`;
    return { code: "store_full", detail, needsRestart: false };
  }

  #callFailed(store: Store, verb: Verb, error: unknown): void {
    if (store !== this.#store || !(error instanceof StoreFailure)) return;
    if (store.fatalFailure?.() !== undefined) return void this.current();
    // One unreadable body says nothing about the others.
    if (!faultKinds.has(error.kind) || verb === "getStream" || verb === "deleteStream") return;
    this.failed(verb, error);
    if (verb !== "apply") return;
    // Further failures do not postpone it: they may all be retries of one bad write.
    this.#probe ??= this.#deps.clock.schedule(probeMs, () => {
      this.#probe = undefined;
      if (this.#failures.has("apply")) void writeNothing(store);
    });
  }
}
