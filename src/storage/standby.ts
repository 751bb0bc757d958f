/**
 * How a server opens a store of any kind: as a standby, which polls until it may become the owner.
 */
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { failure, LockdApiError } from "../api/errors.ts";
import { reasonOf } from "../api/usage-error.ts";
import type { LogClaim, LogOwner, LogStatus } from "../ports/shared-log.ts";
import { type Store, StoreFailure } from "../ports/store.ts";
import type { OwnerClaim } from "./disk/ownership.ts";
import { locationOf, type StoreLocation } from "./store-location.ts";
import { storeLabel } from "./store-url.ts";

/** Describes the store's owner, when that is another process. */
export interface Occupied {
  /** Names the owner, for messages. */
  readonly detail: string;
  /** The owner's CAs when it took the store, if its claim has them. */
  readonly cas?: LogClaim["cas"];
  /** The owner's name, if its claim has one. */
  readonly node?: string | undefined;
  /** Only a shared log has these. */
  readonly owner?: LogOwner & {
    /** True if the log holds a frame of this owner under that number. @throws StoreFailure */
    hasFrame(number: number, signal: AbortSignal): Promise<boolean>;
  };
  readonly freeInMs?: number | undefined;
}

export interface Standby {
  readonly place: StoreLocation;
  /** Identifies this process in a shared log. */
  readonly writer?: string;
  /** Called when a server starts: throws if it could never use the store. Claims nothing. */
  check(leaseMs: number): Promise<void>;
  /**
   * Polls once, and takes the store if it has no owner; closing the store gives it up again. One
   * call at a time. A local store records only the CAs and the node of the claim.
   * @throws as `openStore`
   */
  take(claim: LogClaim): Promise<{ readonly store: Store } | Occupied>;
  /** A record as of the last poll. Only a shared log can be read beside its owner. */
  peek?(name: string): Uint8Array | undefined;
  /** Undefined unless the store is a shared log that has been read. */
  status(): LogStatus | undefined;
  /** For the owner of a local store: whether a standby waits. A shared log cannot tell. */
  hasSuccessor?(): boolean;
  /** Aborts a running poll. Must not be called while a store that `take` returned is open. */
  interrupt(): void;
  close(): Promise<void>;
}

/** How long a start waits to convert a store that another server may be converting just now. */
const convertWaitMs = 5_000;
const convertEveryMs = 200;

function isOwned(error: unknown): error is LockdApiError {
  return error instanceof LockdApiError && error.code === "store_owned";
}

/** Repeats the conversion of a store to a shared log while another process owns the store. */
export async function retryWhileOwned<T>(convert: () => Promise<T>): Promise<T> {
  for (let waitedMs = 0; ; waitedMs += convertEveryMs) {
    try {
      return await convert();
    } catch (error) {
      if (!isOwned(error)) throw error;
      if (waitedMs >= convertWaitMs) {
        const advice = "once that has stopped, a start turns the store into a shared log";
        throw failure("store_owned", `${error.message}; ${advice}`, { cause: error });
      }
    }
    await sleep(convertEveryMs);
  }
}

/** The store that a standby waits for, as `open.ts` provides it. */
interface LocalStore {
  readonly url: string;
  readonly place: Exclude<StoreLocation, { kind: "log" }>;
  /** Throws if this process lacks the store's key. */
  checkKeys(): Promise<unknown>;
  /** Opens it in exclusive mode. @throws store_owned while another process owns it */
  open(claim: Pick<LogClaim, "cas" | "node">): Promise<Store>;
}

/** The standby of a store in memory or on a local disk. */
export async function localStandby({ url, place, checkKeys, open }: LocalStore): Promise<Standby> {
  const indicator =
    place.kind === "sqlite"
      ? new (await import("./disk/ownership.ts")).StandbyIndicator(place.directory)
      : undefined;
  let refuseIfReplaced: (() => void) | undefined;
  return {
    place,
    async check() {
      await checkKeys();
    },
    async take({ cas, node }) {
      if ((await locationOf(url)).kind === "log") {
        const detail = `${storeLabel(url)} has become a shared log; start this server again`;
        throw failure("store_unusable", detail);
      }
      refuseIfReplaced?.();
      try {
        const store = await open({ cas, node });
        indicator?.clear();
        return { store };
      } catch (error) {
        if (!isOwned(error)) throw error;
        indicator?.set();
        if (place.kind === "sqlite") refuseIfReplaced ??= await sameStoreCheck(place.directory);
        const claim = error.cause as OwnerClaim | undefined;
        return { detail: error.detail, cas: claim?.cas, node: claim?.node };
      }
    },
    status: () => undefined,
    hasSuccessor: () => indicator?.isSetElsewhere() === true,
    interrupt() {},
    close: async () => indicator?.clear(),
  };
}

/**
 * A standby takes over only the store that it waited for. In place of a lost one it would create an
 * empty store, whose fencing tokens begin at 1 again.
 */
async function sameStoreCheck(directory: string): Promise<() => void> {
  const { sameFileCheck } = await import("../platform/files/private-database.ts");
  const check = sameFileCheck(path.join(directory, "lockd.db"));
  return () => {
    try {
      check();
    } catch (error) {
      const advice = "move it back, or restore a backup and then restart the servers";
      throw new StoreFailure("replaced", `${reasonOf(error)}; ${advice}`);
    }
  };
}
