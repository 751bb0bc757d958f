/**
 * How a server opens a store of any kind: as a standby, which polls until it may become the owner.
 */
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { failure, LockdApiError } from "../api/errors.ts";
import { reasonOf } from "../api/usage-error.ts";
import type { LogClaim, LogOwner, LogStatus } from "../ports/shared-log.ts";
import { LogOwned, type Store, StoreFailure } from "../ports/store.ts";
import type { Cipher } from "../ports/store-encryption.ts";
import type { OwnerClaim } from "./disk/ownership.ts";
import {
  initialMetadataOf,
  openStore,
  prepareLocation,
  readEncryptionMetadata,
  type StoreOptions,
  withEncryption,
} from "./open.ts";
import { locationOf, type StoreLocation } from "./store-location.ts";
import { type LogUrl, storeLabel } from "./store-url.ts";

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

async function locationAtStart(url: string, options: StoreOptions): Promise<StoreLocation> {
  for (let waitedMs = 0; ; waitedMs += convertEveryMs) {
    try {
      return await prepareLocation(url, options);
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

/** @throws what `prepareLocation` throws */
export async function openStandby(url: string, options: StoreOptions): Promise<Standby> {
  const place = await locationAtStart(url, options);
  if (place.kind === "log") return { place, ...(await openLogStandby(place.url, options)) };
  const indicator =
    place.kind === "sqlite"
      ? new (await import("./disk/ownership.ts")).StandbyIndicator(place.directory)
      : undefined;
  let refuseIfReplaced: (() => void) | undefined;
  return {
    place,
    async check() {
      await cipherFor(storeLabel(url), await readEncryptionMetadata(url), options);
    },
    async take({ cas, node }) {
      if ((await locationOf(url)).kind === "log") {
        const detail = `${storeLabel(url)} has become a shared log; start this server again`;
        throw failure("store_unusable", detail);
      }
      refuseIfReplaced?.();
      try {
        const store = await openStore(url, { ...options, accessMode: "exclusive", cas, node });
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

async function openLogStandby(url: LogUrl, options: StoreOptions): Promise<Omit<Standby, "place">> {
  const [{ openNode, openError }, { LogStandby }, { verifyAtStart }, { hasFrame }] =
    await Promise.all([
      import("../features/shared-log/storage/log/open-log.ts"),
      import("../features/shared-log/storage/log/log-standby.ts"),
      import("../features/shared-log/storage/log/create-once.ts"),
      import("../features/shared-log/storage/log/read-frames.ts"),
    ]);
  const { encryption = {} } = options;
  const initialMetadata = () => initialMetadataOf(encryption);
  const node = await openNode(url, { ...options, accessMode: "exclusive", initialMetadata });
  const standby = new LogStandby(node, node.beforeCreate);
  const failed = (error: unknown) => Promise.reject(openError(error));
  const interrupted = new AbortController();
  let unlockedMetadata: string | undefined;
  let cipher: Cipher | undefined;

  function interrupt(): void {
    interrupted.abort();
    standby.stop();
  }

  async function readAndUnlock(): Promise<void> {
    const { label, position } = await standby.follow();
    cipher = await cipherFor(label, position.keyNote, options);
    unlockedMetadata = position.keyNote;
  }

  async function take(claim: LogClaim) {
    // A server that lacks a new storage key must not claim the log and so block those that have it.
    if (node.replica.position.keyNote !== unlockedMetadata) await readAndUnlock();
    const taken = await standby.take(claim);
    if (!(taken instanceof LogOwned)) return { store: await withEncryption(taken, encryption) };
    const { message: detail, seen } = taken;
    const owner: Occupied["owner"] = {
      ...taken.owner,
      hasFrame: (number, signal) =>
        hasFrame(node.requests, { number, writer: taken.owner.writer }, signal),
    };
    return { detail, owner, node: owner.node, cas: owner.cas, freeInMs: seen?.freeInMs };
  }

  return {
    writer: node.writer,
    check: (leaseMs) =>
      verifyAtStart(node, { leaseMs, signal: interrupted.signal })
        .then(readAndUnlock)
        .catch(failed),
    take: (claim) => take(claim).catch(failed),
    peek(name) {
      // After a change of keys, the next poll unlocks the store again.
      if (node.replica.position.keyNote !== unlockedMetadata) return undefined;
      const bytes = node.replica.get(name)?.bytes;
      return bytes && (cipher?.decrypt(name, bytes) ?? bytes);
    },
    status: () => standby.status(),
    interrupt,
    async close() {
      interrupt();
      await node.close();
    },
  };
}

/** Undefined for a plaintext store. @throws what `unlock` throws */
async function cipherFor(
  label: string,
  encryptionMetadata: string | undefined,
  { encryption = {} }: StoreOptions,
): Promise<Cipher | undefined> {
  if (encryptionMetadata === undefined) return undefined;
  const { unlock } = await import("../features/encryption/storage/encrypted-store.ts");
  const { ValueCipher } = await import("../features/encryption/storage/value-cipher.ts");
  const { keysOfStore } = await import("../features/encryption/storage/find-keys.ts");
  const { rootKeys, metadata } = unlock({ label, encryptionMetadata }, encryption);
  return new ValueCipher(keysOfStore(rootKeys, metadata));
}
