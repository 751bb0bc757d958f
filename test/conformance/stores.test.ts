/** Runs the store suite; one line for each adapter. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { encryptedStore } from "../../src/features/encryption/storage/encrypted-store.ts";
import type { EncryptionOptions } from "../../src/ports/encryption-options.ts";
import { newRootKey } from "../../src/security/storage-keys.ts";
import { observedStore } from "../../src/storage/decorators/observed-store.ts";
import { MemoryBackend, MemoryStore } from "../../src/storage/memory/memory-store.ts";
import { type AccessMode, openStore } from "../../src/storage/open.ts";
import { TestCa } from "../support/certificates.ts";
import { MemoryBlobs } from "../support/memory-blobs.ts";
import { describeStore, type OpenedStore } from "./store-suite.ts";

async function onDisk(
  accessMode: AccessMode,
  encryption?: EncryptionOptions,
): Promise<OpenedStore> {
  const directory = await mkdtemp(path.join(tmpdir(), "lockd-store-"));
  let store = await openStore(`disk://${directory}`, { accessMode, encryption });
  return {
    store,
    reopen: async () => {
      await store.close();
      store = await openStore(`disk://${directory}`, { accessMode, encryption });
      return store;
    },
    close: async () => {
      await store.close();
      await rm(directory, { recursive: true });
    },
  };
}

async function onLog(
  accessMode: AccessMode,
  encryption?: EncryptionOptions,
  cacheDirectory?: string,
): Promise<OpenedStore> {
  const log = { ports: { blobs: new MemoryBlobs(Date.now) }, cacheDirectory };
  let store = await openStore("aws://unused", { accessMode, encryption, log });
  return {
    store,
    reopen: async () => {
      await store.close();
      store = await openStore("aws://unused", { accessMode, encryption, log });
      return store;
    },
    close: () => store.close(),
  };
}

/** The log's owner with its cache in a file, which `reopen` continues. */
async function onCachedLog(): Promise<OpenedStore> {
  const cacheDirectory = await mkdtemp(path.join(tmpdir(), "lockd-cache-"));
  const opened = await onLog("exclusive", undefined, cacheDirectory);
  const close = async (): Promise<void> => {
    await opened.close();
    await rm(cacheDirectory, { recursive: true });
  };
  return { ...opened, close };
}

function inMemory(store: MemoryStore): OpenedStore {
  return { store, close: () => store.close() };
}

describeStore("mem://", async () => inMemory(new MemoryStore()));
describeStore("mem:// shared by several", async () =>
  inMemory(new MemoryStore({ backend: new MemoryBackend() })),
);
describeStore("mem:// behind metrics and traces", async () => {
  const store = observedStore(new MemoryStore(), (_call, run) => run());
  return { store, close: () => store.close() };
});
describeStore("disk://, multi-process mode", () => onDisk("multi-process"));
describeStore("disk://, exclusive mode", () => onDisk("exclusive"));
describeStore("disk://, encrypted", async () => {
  const { pem } = await (await TestCa.make()).server();
  return onDisk("exclusive", { bundle: pem });
});
describeStore("a shared log, as a command", () => onLog("multi-process"));
describeStore("a shared log, as its owner", () => onLog("exclusive"));
describeStore("a shared log, cached in a file", onCachedLog);
describeStore("a shared log, encrypted", async () => {
  const { pem } = await (await TestCa.make()).server();
  return onLog("exclusive", { bundle: pem });
});
describeStore("mem://, compressed and encrypted during a rotation", async () => {
  const keys = { active: newRootKey(), retired: [newRootKey()] };
  const store = encryptedStore(new MemoryStore(), { keys, rootKeys: keys, compress: true });
  return { store, close: () => store.close() };
});
