/**
 * Finds leftovers in an idle store after every retention has passed: transaction records and
 * markers, staged changes, leases, and unreferenced objects. Used by the simulator and by the soak
 * of a real server.
 */

import { recordPrefix, referencedObjects } from "../../src/engine/keys/key-record.ts";
import { decodeRecord } from "../../src/engine/keys/record-codec.ts";
import {
  deadLetterPrefix,
  messagePrefix,
  payloadObjects,
} from "../../src/engine/queues/message.ts";
import { decodeMessage } from "../../src/engine/queues/message-codec.ts";
import { decodeMarker } from "../../src/engine/transactions/txn-codec.ts";
import { markerPrefix, txnPrefix } from "../../src/engine/transactions/txn-record.ts";

export interface StoreContent {
  readonly objects: readonly { readonly name: string; readonly bytes: Uint8Array }[];
  /** Names of the objects that were written as streams. */
  readonly streams: readonly string[];
}

/** One sentence per leftover; a marker counts as one once it has expired. */
export function* leftoversIn(
  { objects, streams }: StoreContent,
  nowUnix = Number.POSITIVE_INFINITY,
): Generator<string> {
  const wanted = new Set<string>();
  for (const { name, bytes } of objects) {
    if (name.startsWith(txnPrefix)) yield `${name}: a transaction is never finished`;
    if (name.startsWith(markerPrefix)) {
      const overdue = nowUnix - decodeMarker(name, bytes).expiresAtMs / 1000;
      if (overdue >= 0) yield `${name}, by ${overdue} s: a decision is remembered for too long`;
    }
    if (name.startsWith(recordPrefix)) {
      const { record } = decodeRecord(name, bytes);
      if (record.lease !== undefined) yield `${name}: keeps a lease`;
      if (record.staged !== undefined) yield `${name}: keeps staged changes`;
      for (const object of referencedObjects(record)) wanted.add(object);
    }
    if (name.startsWith(messagePrefix) || name.startsWith(deadLetterPrefix)) {
      for (const object of payloadObjects(decodeMessage(name, bytes).message)) wanted.add(object);
    }
  }
  for (const name of streams) {
    if (!wanted.delete(name)) yield `${name}: bytes that nothing points at`;
  }
  for (const name of wanted) yield `${name}: bytes that are missing`;
}
