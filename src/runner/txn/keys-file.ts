/**
 * The file in which nested commands record what they do in the transaction of the enclosing `lockd
 * run` or `lockd work`: one JSON object a line, only ever appended to.
 */
import { stat } from "node:fs/promises";
import type { AcquireResult, LeaseAddress } from "../../api/lockd.ts";
import {
  type LogPosition,
  logStart,
  parseLines,
  readLines,
  readSummarized,
} from "../../platform/files/line-log.ts";

/** An island, and the values of the flags with which another process connects to it. */
export interface IslandAddress {
  readonly backendHash: string;
  readonly server?: string | undefined;
  readonly store?: string | undefined;
  readonly bundle?: string | undefined;
}

/** In a distributed transaction, says on which island a key or message is. */
export interface OnIsland {
  readonly island?: IslandAddress | undefined;
}

/** A key that a nested command acquired in the enclosing transaction. */
export type NestedKey = LeaseAddress &
  OnIsland &
  Pick<AcquireResult, "namespace" | "key" | "leaseId" | "txnId" | "fencingToken"> & {
    readonly ttlSeconds: number;
  };

/** One line. Keep the format stable: a running worker may be older than its commands. */
interface KeysFileEntry extends OnIsland {
  readonly namespace?: string;
  readonly key?: string;
  readonly lease_id?: string;
  readonly fencing_token?: number;
  readonly ttl_seconds?: number;
  /** The id of a lease that was released. */
  readonly released?: string | undefined;
  readonly rolled_back?: true;
  /** The id of a transaction that an acquire has started after this one, and that has a change. */
  readonly later?: string;
}

export interface KeysFileContent {
  /** The keys that were acquired and not released. */
  readonly keys: readonly NestedKey[];
  /** The ids of the released leases. */
  readonly released: ReadonlySet<string>;
  /** The islands that were used, with repetitions. */
  readonly islands: readonly IslandAddress[];
  /** A message was sent or taken in a distributed transaction. */
  readonly hasMessages: boolean;
  /** A command rolled the transaction back on purpose. */
  readonly rolledBack: boolean;
  /** The ids of later transactions with changes, with repetitions. */
  readonly later: readonly string[];
}

export function keysFileName(txnId: string): string {
  return `${txnId}.keys`;
}

export function entryLine(entry: KeysFileEntry): string {
  return `${JSON.stringify(entry)}\n`;
}

export function keyLine({ namespace, key, island, ...lease }: Omit<NestedKey, "txnId">): string {
  const { leaseId: lease_id, fencingToken, ttlSeconds: ttl_seconds } = lease;
  const fencing_token = Number(fencingToken);
  return entryLine({ namespace, key, lease_id, fencing_token, ttl_seconds, island });
}

/** Where nested commands keep the held keys, so that a loop need not read all its rounds. */
export function summaryFileOf(file: string): string {
  return `${file}.summary`;
}

/** The keys that were acquired and not released. The file is created with its first line. */
export function readHeldKeys(file: string, txnId: string): readonly NestedKey[] {
  const summarize = (entries: readonly KeysFileEntry[]) =>
    parseLines<KeysFileEntry>(contentOf(entries, txnId).keys.map(keyLine).join(""));
  return contentOf(readSummarized({ file, summaryFile: summaryFileOf(file), summarize }), txnId)
    .keys;
}

/** What was recorded after `from`, or all of a file that was begun anew. */
export async function readKeysAfter(file: string, txnId: string, from: LogPosition) {
  // A stalled disk holds up this call, instead of the event loop that renews leases.
  await stat(file).catch(() => {});
  let text = "";
  const add = (lines: string): void => {
    text += lines;
  };
  const read = readLines(file, from, add) ?? readLines(file, logStart, add);
  return { ...contentOf(parseLines(text), txnId), position: read?.position ?? from };
}

function contentOf(entries: readonly KeysFileEntry[], txnId: string): KeysFileContent {
  const keys = new Map<string, NestedKey>();
  const released = new Set<string>();
  const islands: IslandAddress[] = [];
  let rolledBack = false;
  let hasMessages = false;
  for (const entry of entries) {
    rolledBack ||= entry.rolled_back === true;
    const { island } = entry;
    if (island !== undefined) islands.push(island);
    hasMessages ||= island !== undefined && entry.lease_id === undefined;
    if (entry.released !== undefined) {
      keys.delete(entry.released);
      released.add(entry.released);
    }
    const { namespace = "", key = "", lease_id: leaseId, ttl_seconds: ttlSeconds = 0 } = entry;
    if (leaseId === undefined) continue;
    const fencingToken = entry.fencing_token ?? 0;
    const lease = { namespace, key, leaseId, fencingToken, txnId, ttlSeconds };
    keys.set(leaseId, island === undefined ? lease : { ...lease, island });
    released.delete(leaseId);
  }
  const later = entries.flatMap((entry) => entry.later ?? []);
  return { keys: [...keys.values()], released, islands, hasMessages, rolledBack, later };
}
