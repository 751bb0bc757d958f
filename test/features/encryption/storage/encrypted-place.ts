/** A directory with bundles and a store, and data that is marked so that it can be searched for. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished } from "vitest";
import type { Lockd } from "../../../../src/api/lockd.ts";
import { LocalLockd } from "../../../../src/embedded/local-lockd.ts";
import type { EncryptionOptions } from "../../../../src/ports/encryption-options.ts";
import { newRootKey, type StorageKeys } from "../../../../src/security/storage-keys.ts";
import { TestCa } from "../../../support/certificates.ts";
import { bytesOf } from "../../backup/engine/restored-store.ts";

export const marker = "toosecrettokeep";

const ca = await TestCa.make();

export const oldKey = newRootKey();
export const newKey = newRootKey();

async function serverPem(storageKeys: StorageKeys): Promise<string> {
  return (await ca.server({ storageKeys })).pem;
}

const pems = {
  old: await serverPem({ active: oldKey, retired: [] }),
  rotated: await serverPem({ active: newKey, retired: [oldKey] }),
  new: await serverPem({ active: newKey, retired: [] }),
  keyless: (await ca.leaf({ usages: ["serverAuth"] })).pem,
  client: (await ca.client()).pem,
};

export class EncryptedPlace {
  readonly directory = mkdtempSync(path.join(tmpdir(), "lockd-encrypted-"));
  readonly store = path.join(this.directory, "store");
  readonly url = `disk://${this.store}`;
  readonly #opened: Lockd[] = [];

  constructor() {
    onTestFinished(async () => {
      await Promise.all(this.#opened.map((lockd) => lockd.close()));
      rmSync(this.directory, { recursive: true, force: true });
    });
  }

  /** The path of a bundle. */
  bundle(which: keyof typeof pems, name = `${which}.pem`): string {
    const file = path.join(this.directory, name);
    writeFileSync(file, pems[which]);
    return file;
  }

  open(encryption?: EncryptionOptions): LocalLockd {
    const lockd = new LocalLockd({ store: this.url, encryption });
    this.#opened.push(lockd);
    return lockd;
  }

  /** Opens the store for one piece of work. */
  async using<T>(encryption: EncryptionOptions, work: (lockd: Lockd) => Promise<T>): Promise<T> {
    const lockd = this.open(encryption);
    try {
      return await work(lockd);
    } finally {
      await lockd.close();
    }
  }
}

/** Closing a file of a database drops this process's locks on it, so close the store first. */
export function filesWith(directory: string, text: string | Buffer = marker): string[] {
  return filesIn(directory).filter((file) => readFileSync(file).includes(text));
}

export function filesIn(directory: string): string[] {
  const entries = readdirSync(directory, { recursive: true, withFileTypes: true });
  return entries.filter((one) => one.isFile()).map((one) => path.join(one.parentPath, one.name));
}

export function flipped(bytes: Uint8Array, at: number, bit = 1): Buffer {
  const copy = Buffer.from(bytes);
  copy[at] = (copy[at] ?? 0) ^ bit;
  return copy;
}

const small = Buffer.from(JSON.stringify({ text: marker }));
const large = Buffer.from(JSON.stringify({ text: marker, more: `${marker} `.repeat(12_000) }));

export async function setState(lockd: Lockd, key: string, state = small): Promise<void> {
  const lease = await lockd.acquire({ key, owner: marker });
  await lockd.update({ ...lease, release: "commit" }, state);
}

/** Writes the marker as state, attachment, payload and owner, inside records and as bodies. */
export async function fill(lockd: Lockd): Promise<void> {
  await setState(lockd, "small");
  await setState(lockd, "large", large);
  const lease = await lockd.acquire({ key: "small", owner: marker });
  await lockd.attachments.attach({ ...lease, name: marker }, large);
  await lockd.release(lease);
  for (const payload of [small, large]) await lockd.queues.enqueue({ queue: "jobs" }, payload);
  await lockd.acquire({ key: "held", owner: marker, ttlSeconds: 1_800 });
}

export async function stateOf(lockd: Lockd, key: string): Promise<Buffer> {
  return bytesOf((await lockd.get({ key, public: true })).body);
}

/** Reads all that `fill` wrote, and takes its messages. */
export async function expectFilled(lockd: Lockd): Promise<void> {
  const file = await lockd.attachments.retrieve({ key: "small", name: marker, public: true });
  const read = [
    await stateOf(lockd, "small"),
    await stateOf(lockd, "large"),
    await bytesOf(file.body),
  ];
  const deliveries = await lockd.queues.dequeue({ queue: "jobs", owner: marker, pageSize: 2 });
  for (const { payload } of deliveries) read.push(await bytesOf(payload));
  expect(read.map(String)).toEqual([small, large, large, small, large].map(String));
}
