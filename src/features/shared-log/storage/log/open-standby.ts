/** The `Standby` through which a server opens a shared log. */

import { checkStoredMark, markName } from "../../../../ports/needed-version.ts";
import type { PersistentStore } from "../../../../ports/persistent-store.ts";
import type { LogClaim } from "../../../../ports/shared-log.ts";
import { LogOwned, type Store } from "../../../../ports/store.ts";
import type { Cipher } from "../../../../ports/store-encryption.ts";
import type { Occupied, Standby } from "../../../../storage/standby.ts";
import type { LogUrl } from "../../../../storage/store-url.ts";
import { verifyAtStart } from "./create-once.ts";
import type { LogStoreOptions } from "./log-ports.ts";
import { LogStandby } from "./log-standby.ts";
import { openError, openNode } from "./open-log.ts";
import { hasFrame } from "./read-frames.ts";

/** What a standby needs to read and to take a log that may be encrypted. */
interface StandbyEncryption extends Required<Pick<LogStoreOptions, "initialMetadata">> {
  /** Undefined for a plaintext store. Throws if this process lacks the key. */
  cipherFor(label: string, encryptionMetadata: string | undefined): Promise<Cipher | undefined>;
  /** The store as an engine uses it. Closes it if that fails. */
  wrap(store: PersistentStore): Promise<Store>;
}

/** Sends no request yet. @throws invalid_store */
export async function openLogStandby(
  url: LogUrl,
  options: Pick<LogStoreOptions, "log" | "onNotice">,
  encryption: StandbyEncryption,
): Promise<Omit<Standby, "place">> {
  const { initialMetadata } = encryption;
  const node = await openNode(url, { ...options, accessMode: "exclusive", initialMetadata });
  const standby = new LogStandby(node, node.beforeCreate, checkMark);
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
    cipher = await encryption.cipherFor(label, position.keyNote);
    unlockedMetadata = position.keyNote;
    checkMark({ label });
  }

  /** A server that is too old for the store must not claim it, and so block the newer ones. */
  function checkMark({ label }: { readonly label: string }): void {
    checkStoredMark(label, node.replica.get(markName)?.bytes, cipher);
  }

  async function take(claim: LogClaim) {
    // A server that lacks a new storage key must not claim the log and so block those that have it.
    if (node.replica.position.keyNote !== unlockedMetadata) await readAndUnlock();
    const taken = await standby.take(claim);
    if (!(taken instanceof LogOwned)) return { store: await encryption.wrap(taken) };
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
