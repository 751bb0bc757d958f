/**
 * The file in which nested commands record what they do in the transaction of the enclosing `lockd
 * run` or `lockd work`: one JSON object a line, only ever appended to.
 */
import { readFile } from "node:fs/promises";
import type { AcquireResult, LeaseAddress } from "../../api/lockd.ts";
import { orUndefined } from "../../api/or-undefined.ts";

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

/** The file is created with its first line, so a missing file counts as empty. */
export async function readKeysFile(file: string, txnId: string): Promise<KeysFileContent> {
  const text = await readFile(file, "utf8").catch(() => "");
  const keys = new Map<string, NestedKey>();
  const released = new Set<string>();
  const islands: IslandAddress[] = [];
  let rolledBack = false;
  let hasMessages = false;
  for (const line of text.split("\n")) {
    // A line that is still being written is ignored.
    const entry = orUndefined(() => JSON.parse(line) as KeysFileEntry) ?? {};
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
  return { keys: [...keys.values()], released, islands, hasMessages, rolledBack };
}
