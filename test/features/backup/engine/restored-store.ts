/** Helpers that back up a store and restore it under a separate clock. */
import type { RestoreResult } from "../../../../src/api/backups.ts";
import type { Engine } from "../../../../src/engine/engine.ts";
import { restoreBackup } from "../../../../src/features/backup/engine/restore-backup.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { ScriptedStore } from "../../../support/scripted-store.ts";
import { countingRandom, type TestEngine, testEngine } from "../../../support/test-engine.ts";

export async function backupOf(engine: Engine, namespaces?: readonly string[]): Promise<Buffer> {
  return bytesOf(await engine.backups.save({ namespaces }));
}

export async function bytesOf(body: Uint8Array | AsyncIterable<Uint8Array>): Promise<Buffer> {
  if (body instanceof Uint8Array) return Buffer.from(body);
  const chunks: Buffer[] = [];
  for await (const chunk of body) chunks.push(Buffer.from(chunk));
  return Buffer.concat(chunks);
}

/** Yields the bytes in chunks that do not line up with frame boundaries. */
export async function* inPieces(bytes: Uint8Array, length = 997): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += length) yield bytes.subarray(at, at + length);
}

export interface Restored extends TestEngine {
  readonly result: RestoreResult;
}

/** An engine on a new store, restored `laterMs` after the backup was made. */
export async function restored(bytes: Uint8Array, laterMs = 0): Promise<Restored> {
  const store = new ScriptedStore();
  const clock = new ManualClock();
  await clock.advance(laterMs);
  const result = await restoreBackup({ store, clock, random: countingRandom() }, inPieces(bytes));
  return { ...testEngine({ store, clock }), clock, result };
}
