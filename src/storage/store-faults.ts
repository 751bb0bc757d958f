/**
 * Remembers why a server cannot use its store, from the results of its own calls. Asking for the
 * fault never writes, so callers without a certificate may do that.
 */
import { statfsSync } from "node:fs";
import { LockdError } from "../api/errors.ts";
import type { StoreFault } from "../api/observation.ts";
import { orUndefined } from "../api/or-undefined.ts";
import { reasonOf } from "../api/usage-error.ts";
import type { Clock, ScheduledCall } from "../engine/ports/clock.ts";
import { type ApplyResult, type Store, StoreFailure } from "../engine/ports/store.ts";
import type { Telemetry } from "../engine/ports/telemetry.ts";
import { observedStore, type StoreCall } from "./decorators/observed-store.ts";
import { writeNothing } from "./decorators/store-with.ts";
import { freeBytesMin } from "./disk/file-systems.ts";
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
    this.#failures.set(verb, { code, detail: reasonOf(isFault ? cause : error), firstMs, lastMs });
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
    const fields = { code: fault?.code ?? code, error: fault?.detail };
    if (fault === undefined) telemetry.info(sys, "storage.recovered", fields);
    else if (fault.needsRestart) telemetry.error(sys, "storage.failed", fields);
    else telemetry.warn(sys, "storage.fault", fields);
    return fault;
  }

  #worst(): StoreFault | undefined {
    const fatal = this.#store?.fatalFailure?.();
    if (fatal) return { code: "store_failed", detail: fatal.message, needsRestart: true };
    const nowMs = this.#deps.clock.monotonicMs();
    const faults = [...this.#failures]
      // One attempt at a poll or a write may take minutes.
      .filter(([verb, { lastMs }]) => isRepeated(verb) || nowMs - lastMs < rememberMs)
      .map(([verb, { code, detail, firstMs, lastMs }]) => {
        const isLasting = isRepeated(verb) && lastMs - firstMs >= failedMsMax;
        return { code, detail, needsRestart: isLasting && code === "store_failed" };
      });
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

  /** The journal's files are allocated in advance, so writes go on for a while on a full disk. */
  #fullDisk(): StoreFault | undefined {
    const { place } = this.#deps.standby;
    if (place.kind !== "sqlite") return undefined;
    const {
      blocks = 0,
      bavail = 0,
      bsize = 0,
    } = orUndefined(() => statfsSync(place.directory)) ?? {};
    // Some file systems report no size at all.
    if (blocks === 0 || bavail * bsize >= freeBytesMin) return undefined;
    const detail = `${place.directory}: less than ${freeBytesMin / 1024 ** 2} MiB are free`;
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
