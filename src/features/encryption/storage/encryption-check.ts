/** The check `CryptoRoundTrip` of `verify store`; it writes nothing. */
import { randomBytes } from "node:crypto";
import { LockdError } from "../../../api/errors.ts";
import type { EncryptionOptions } from "../../../ports/encryption-options.ts";
import type { PersistentStore } from "../../../ports/persistent-store.ts";
import { refuseUnreadable, type Store } from "../../../ports/store.ts";
import { isCorrupt } from "./data-keys.ts";
import { encryptedStore, unlock } from "./encrypted-store.ts";
import { keysOfStore } from "./find-keys.ts";
import { ValueCipher } from "./value-cipher.ts";

/** Milliseconds of reading records, and as many of reading bodies; a large store is sampled. */
const readMsDefault = 10_000;

const pageSize = 256;

/** This many damaged objects are named; the rest are only counted. */
const namedMax = 20;

/**
 * Encrypts and decrypts a probe, then decrypts what is stored.
 * @returns a remark for the report @throws what is wrong
 */
export async function checkCrypto(
  inner: PersistentStore,
  options: EncryptionOptions,
  readMsMax = readMsDefault,
): Promise<string> {
  const { metadata, rootKeys } = unlock(inner, options);
  const keys = keysOfStore(rootKeys, metadata);
  const probe = randomBytes(100);
  const encrypted = new ValueCipher(keys, options).encrypt("probe", probe);
  if (!new ValueCipher(keys).decrypt("probe", encrypted).equals(probe)) {
    throw new Error("a probe came back changed");
  }
  const store = encryptedStore(inner, { keys, rootKeys });
  const records = await checkEach(recordChecks(store), readMsMax);
  const bodies = await checkEach(bodyChecks(store), readMsMax);
  const damage = [...records.damage, ...bodies.damage];
  const more = damage.length > namedMax ? `; and ${damage.length - namedMax} more` : "";
  if (damage.length > 0) throw new Error(damage.slice(0, namedMax).join("; ") + more);
  const rest = records.isComplete && bodies.isComplete ? "" : "; there was no time for the rest";
  return `key ${keys.active.id}, records: ${records.count}, bodies: ${bodies.count}${rest}`;
}

type DecryptionCheck = (isLate: () => boolean) => void | Promise<void>;

async function checkEach(checks: AsyncIterable<DecryptionCheck>, readMsMax: number) {
  const endsAt = performance.now() + readMsMax;
  const isLate = (): boolean => performance.now() > endsAt;
  const found = { count: 0, isComplete: true, damage: [] as string[] };
  for await (const check of checks) {
    try {
      await check(isLate);
    } catch (error) {
      const cause = error instanceof LockdError ? error.cause : error;
      if (!isCorrupt(cause)) throw error;
      found.damage.push(cause.message);
    }
    if (isLate()) return { ...found, isComplete: false };
    found.count += 1;
  }
  return found;
}

async function* recordChecks(store: Store): AsyncGenerator<DecryptionCheck> {
  for (let after: string | undefined; ;) {
    const { objects, more } = await store.scan("", { after, limit: pageSize });
    for (const { bytes } of objects) yield () => refuseUnreadable(bytes);
    if (!more) return;
    after = objects.at(-1)?.name;
  }
}

async function* bodyChecks(store: Store): AsyncGenerator<DecryptionCheck> {
  for (let after: string | undefined; ;) {
    const { names, next } = await store.listStreams("", { after, limit: pageSize });
    for (const name of names) {
      yield async (isLate) => {
        const body = (await store.getStream(name))?.body;
        for await (const _chunk of body?.lent?.() ?? body ?? []) if (isLate()) return;
      };
    }
    if (next === undefined) return;
    after = next;
  }
}
