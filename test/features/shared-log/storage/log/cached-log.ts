/** A shared log in memory whose processes keep their caches in a temporary directory. */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { onTestFinished } from "vitest";
import type { PersistentStore } from "../../../../../src/ports/persistent-store.ts";
import type { Store } from "../../../../../src/ports/store.ts";
import {
  type AccessMode,
  type OpenStoreOptions,
  openPersistentStore,
} from "../../../../../src/storage/open.ts";
import { MemoryBlobs } from "../../../../support/memory-blobs.ts";

export const logUrl = "aws://unused";

export class CachedLog {
  readonly root = mkdtempSync(path.join(tmpdir(), "lockd-cache-"));
  /** How far the store's clock is ahead. */
  aheadMs = 0;
  readonly blobs = new MemoryBlobs(() => Date.now() + this.aheadMs);
  readonly notices: string[] = [];

  constructor() {
    onTestFinished(() => rmSync(this.root, { recursive: true, force: true }));
  }

  options(accessMode: AccessMode, cacheDirectory = this.root): OpenStoreOptions {
    const log = { ports: { blobs: this.blobs }, cacheDirectory };
    return { accessMode, log, onNotice: (event) => void this.notices.push(event) };
  }

  server(cacheDirectory?: string): Promise<PersistentStore> {
    return openPersistentStore(logUrl, this.options("exclusive", cacheDirectory));
  }

  command(cacheDirectory?: string): Promise<PersistentStore> {
    return openPersistentStore(logUrl, this.options("multi-process", cacheDirectory));
  }

  /** A process on another machine. */
  elsewhere(accessMode: AccessMode): Promise<PersistentStore> {
    return openPersistentStore(logUrl, { accessMode, log: { ports: { blobs: this.blobs } } });
  }

  files(): string[] {
    return readdirSync(this.root, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => path.join(entry.parentPath, entry.name));
  }

  /** Only while no cache is open: closing a file drops this process's locks on it. */
  filesWith(text: string): string[] {
    return this.files().filter((file) => readFileSync(file).includes(text));
  }
}

export async function put(store: Store, name: string, value: string | Buffer): Promise<void> {
  await store.apply([{ kind: "put", name, bytes: Buffer.from(value), when: { kind: "any" } }]);
}

export async function textOf(store: Store, name: string): Promise<string | undefined> {
  const found = await store.get(name);
  return found && Buffer.from(found.bytes).toString();
}

export async function joined(chunks: AsyncIterable<Uint8Array> | undefined): Promise<Buffer> {
  const all: Uint8Array[] = [];
  for await (const chunk of chunks ?? []) all.push(chunk);
  return Buffer.concat(all);
}
