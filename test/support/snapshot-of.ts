import type { Snapshot, StoredObject } from "../../src/ports/store.ts";
import { MemoryStore } from "../../src/storage/memory/memory-store.ts";

/** A snapshot of a store made of maps. */
export async function snapshotOf(
  objects: Iterable<readonly [string, Pick<StoredObject, "bytes">]>,
  streams: Iterable<readonly [string, Uint8Array]>,
): Promise<Snapshot> {
  const copy = new MemoryStore();
  const all = [...objects];
  for (const [name, { bytes }] of all) {
    await copy.apply([{ kind: "put", name, bytes, when: { kind: "any" } }]);
  }
  for (const [name, bytes] of streams) await copy.putStream(name, inOnePiece(bytes));
  return copy;
}

async function* inOnePiece(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
