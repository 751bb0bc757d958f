/**
 * The link to the owner of a shared log. Calls do not look the owner up: this process uses the
 * store itself until the store refuses, and then the owner until that fails. After either event one
 * search runs for all calls, until an owner responds, the log is free, or the owner turns out to be
 * alive but unreachable.
 */

import {
  failure,
  LockdApiError,
  type LockdError,
  LockdTimeoutError,
  LockdTransportError,
} from "../../../api/errors.ts";
import { closedError } from "../../../api/transport-call.ts";
import { withDetails } from "../../../api/with-details.ts";
import type { HttpLockd } from "../../../client/transports/http/http-lockd.ts";
import type { OwnerAccess, OwnerFailure, OwnerLink } from "../../../embedded/owner-link.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import { pause } from "../../../platform/pause.ts";
import type { LogOwner } from "../../../ports/shared-log.ts";
import { LogOwned, type Store, StoreFailure, storeFailureIn } from "../../../ports/store.ts";
import type { LogUrl } from "../../../storage/store-url.ts";
import type { OpenLogOptions } from "../storage/log/log-ports.ts";
import { OwnerProber } from "./owner-prober.ts";

/** Pause between two polls of the log, and the shorter one when the log is about to be free. */
const pollMs = 500;
const fastPollMs = 150;
const soonMs = 1_000;

/** How long to wait for an owner that still writes but is unreachable: it may be stopping. */
const stoppingMs = 3_000;

/** How long to wait for an owner that writes but responds as passive: it may be starting. */
const startingMs = 30_000;

/**
 * How long a process without the store's key waits for a server to claim a free log: after an owner
 * has gone, and if there was none.
 */
const successorMs = 8_000;
const standbyMs = 1_500;

/** The user gets a notice about a wait that may be longer than this, the usual owner's lease. */
const quietWaitMsMax = 15_000;

const noServer = "no server runs on the store, through which a command would need no key";

export interface LogLinkOptions {
  readonly store: string;
  readonly url: LogUrl;
  readonly log: OpenLogOptions;
  readonly clock: ClientClock;
  readonly access: OwnerAccess;
  readonly onRoute: (text: string) => void;
  readonly onNotice: (text: string) => void;
}

/** Since when an owner has been unreachable, and the last frame that it had written by then. */
interface UnreachableOwner {
  readonly prober: OwnerProber;
  readonly sinceMs: number;
  readonly frame: number | undefined;
}

export class LogOwnerLink implements OwnerLink {
  search: Promise<void> | undefined;
  /** True once the log was seen to be free: the owner that its checkpoint names is gone. */
  wasFree = false;
  readonly #options: LogLinkOptions;
  readonly #closing = new AbortController();
  #prober: OwnerProber | undefined;
  #hadOwner = false;
  /** When the log was first and last seen free, since it last had an owner. */
  #seenFree: { readonly sinceMs: number; readonly atMs: number } | undefined;

  constructor(options: LogLinkOptions) {
    this.#options = options;
  }

  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  get lockd(): HttpLockd | undefined {
    return this.#prober?.reached?.lockd;
  }

  onOwnerFailure(error: unknown, at: HttpLockd): OwnerFailure | undefined {
    if (!(error instanceof LockdTransportError || error instanceof LockdTimeoutError)) return;
    if (at !== this.lockd) return "moved";
    this.#startSearch(this.#prober?.owner);
    return "connection-broken";
  }

  onStoreRefusal(error: LockdError, elapsedMs: number): number | LockdError {
    const lacksKey = error instanceof LockdApiError && error.code === "store_encrypted";
    if (lacksKey) return this.#onMissingKey(error, elapsedMs);
    const owned = storeFailureIn(error);
    if (!(owned instanceof LogOwned)) return error;
    if (this.lockd === undefined) this.#startSearch(owned.owner);
    return 0;
  }

  /**
   * Without the store's key only a server can make the call, so wait a while: a standby may be
   * about to claim the free log.
   */
  #onMissingKey(error: LockdApiError, elapsedMs: number): number | LockdError {
    if (this.lockd !== undefined) return 0;
    const { sinceMs = 0, atMs = -Infinity } = this.#seenFree ?? {};
    const isRecent = this.#options.clock.monotonicMs() - atMs <= elapsedMs;
    if (!isRecent || atMs - sinceMs < (this.#hadOwner ? successorMs : standbyMs)) {
      this.#startSearch(undefined);
      return fastPollMs;
    }
    // As with a directory, a missing bundle is a usage error that waiting does not fix.
    if (!this.#hadOwner) return withDetails(error, { detail: `${error.detail}; ${noServer}` });
    const detail = "the store's server has gone and none has taken over; start one";
    const message = `${detail}, or name a server bundle: ${error.message}`;
    return failure("store_unavailable", message, { cause: error });
  }

  async close(graceMs?: number): Promise<void> {
    this.#closing.abort(closedError());
    await this.search?.catch(() => {});
    await this.#prober?.close(graceMs);
  }

  #startSearch(owner: LogOwner | undefined): void {
    if (this.search !== undefined || this.#closing.signal.aborted) return;
    this.#prober?.reset();
    this.search = this.#find(owner).finally(() => {
      this.search = undefined;
    });
    // The calls that wait for the search may all have given up before it fails.
    this.search.catch(() => {});
  }

  /** @throws store_owned, store errors */
  async #find(named: LogOwner | undefined): Promise<void> {
    let log: Store | undefined;
    let unreachable: UnreachableOwner | undefined;
    try {
      if (named !== undefined) await this.#waitAtMost(pollMs, this.#proberFor(named).probe());
      while (this.lockd === undefined) {
        log = await this.#openLog(log);
        const owned = await ownerOf(log);
        if (log.log?.ended.aborted === true) continue;
        if (owned === undefined) return this.#noteFree();
        const prober = this.#proberFor(owned.owner);
        const isSoon = (owned.seen?.freeInMs ?? 0) <= soonMs;
        const reached = prober.probe().then(() => prober.reached ?? new Promise(() => {}));
        await this.#waitAtMost(isSoon ? fastPollMs : pollMs, reached);
        if (this.lockd !== undefined || !prober.hasFailed) continue;
        if (unreachable?.prober !== prober) unreachable = this.#noteUnreachable(prober, owned);
        else this.#refuseWhenAlive(unreachable, owned);
      }
      const { owner, endpoint } = this.#prober?.reached ?? {};
      this.#options.onRoute(`through the owner ${owner?.node} at ${endpoint}`);
    } catch (error) {
      // An endpoint that responds later must not decide the route of the next call.
      this.#stopProber();
      throw (await import("../../../engine/store-failure.ts")).engineErrorOf(error);
    } finally {
      await log?.close();
    }
  }

  #noteFree(): void {
    this.#stopProber();
    this.wasFree = true;
    const atMs = this.#options.clock.monotonicMs();
    this.#seenFree = { sinceMs: this.#seenFree?.sinceMs ?? atMs, atMs };
  }

  #stopProber(): void {
    this.#prober?.stop();
    this.#prober = undefined;
  }

  #proberFor(owner: LogOwner): OwnerProber {
    if (this.#prober?.owner.writer === owner.writer) return this.#prober;
    this.#stopProber();
    const { url, log, access } = this.#options;
    const prober: OwnerProber = new OwnerProber(owner, {
      access,
      isReplaced: async () => {
        if (this.#prober === prober) this.#startSearch(owner);
        await this.search?.catch(() => {});
        return this.#prober !== prober;
      },
      async hasFrame(number, signal) {
        const { logHasFrame } = await import("../storage/log/open-log.ts");
        return await logHasFrame(url, log, { number, writer: owner.writer }, signal);
      },
    });
    this.#prober = prober;
    this.#hadOwner = true;
    this.#seenFree = undefined;
    return prober;
  }

  #noteUnreachable(prober: OwnerProber, { seen }: LogOwned): UnreachableOwner {
    const { clock, onNotice, onRoute } = this.#options;
    const waitMs = seen?.freeInMs ?? 0;
    const wait = `waiting up to ${Math.ceil(waitMs / 1_000) + 1} s for its lease to end`;
    const notify = waitMs > quietWaitMsMax ? onNotice : onRoute;
    notify(`the owner ${prober.owner.node} cannot be reached (${reasonsOf(prober)}); ${wait}`);
    return { prober, sinceMs: clock.monotonicMs(), frame: seen?.frame };
  }

  #refuseWhenAlive({ prober, sinceMs, frame }: UnreachableOwner, owned: LogOwned): void {
    const waitMsMax = prober.isPassive ? startingMs : stoppingMs;
    const isOver = this.#options.clock.monotonicMs() - sinceMs >= waitMsMax;
    if (!isOver || owned.seen?.frame === frame) return;
    const detail = `${owned.message}, which is running but cannot be reached`;
    throw failure("store_owned", `${detail}: ${reasonsOf(prober)}`);
  }

  /** Opens the log without decrypting it: no key is needed to see who owns it. */
  async #openLog(cached: Store | undefined): Promise<Store> {
    this.#closing.signal.throwIfAborted();
    if (cached?.log?.ended.aborted === false) return cached;
    await cached?.close();
    const { store, log } = this.#options;
    const { openPersistentStore } = await import("../../../storage/open.ts");
    const gone = new StoreFailure("corrupt", "the store was deleted while in use");
    const initialMetadata = () => Promise.reject(gone);
    return await openPersistentStore(store, { accessMode: "multi-process", log, initialMetadata });
  }

  async #waitAtMost(limitMs: number, work: Promise<unknown>): Promise<void> {
    const done = new AbortController();
    void work.then(() => done.abort());
    const signal = AbortSignal.any([done.signal, this.#closing.signal]);
    await pause(this.#options.clock, limitMs, signal).catch(() => {});
  }
}

/** Undefined if the log is free, or if this handle of the log has ended. @throws StoreFailure */
async function ownerOf({ log }: Store): Promise<LogOwned | undefined> {
  try {
    await log?.catchUp();
  } catch (error) {
    if (error instanceof LogOwned) return error;
    const { kind } = error as Partial<StoreFailure>;
    if (kind !== "outdated" && kind !== "rekeyed") throw error;
  }
  return undefined;
}

function reasonsOf({ failures }: OwnerProber): string {
  const reasons = [...failures.values()].map((error) =>
    (error as Error).message.replace(/^probe at /, ""),
  );
  return [...new Set(reasons)].join("; ") || "it has left no address";
}
