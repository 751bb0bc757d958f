/** Takes frames into the cache below its argument until it is killed; says when some are saved. */

import { openReplica } from "../../../../../src/features/shared-log/storage/log/cache/cached-replica.ts";
import { beforeFirstFrame } from "../../../../../src/features/shared-log/storage/log/log-frame.ts";
import type { Replica } from "../../../../../src/features/shared-log/storage/log/replica.ts";
import type { JournalEntry } from "../../../../../src/storage/common/entry-frame.ts";
import type { LogUrl } from "../../../../../src/storage/store-url.ts";

export function replicaIn(cacheDirectory: string): Promise<Replica> {
  const url = { kind: "disk", directory: "/unused" } as LogUrl;
  return openReplica(url, { accessMode: "exclusive", log: { cacheDirectory } });
}

/** After frame n, the records are `k/last` and `q/n`. */
function entriesOf(number: number): JournalEntry[] {
  return [
    { name: `q/${number}`, bytes: Buffer.alloc(50_000), seq: 3 * number - 2 },
    { name: `q/${number - 1}`, bytes: undefined, seq: 3 * number - 1 },
    { name: "k/last", bytes: Buffer.from(String(number)), seq: 3 * number },
  ];
}

if (process.argv[1] === import.meta.filename) {
  const replica = await replicaIn(process.argv[2] ?? "");
  if (replica.cache === undefined)
    await replica.replace({ position: beforeFirstFrame, size: 0 }, []);
  for (let number = replica.position.number + 1; ; number += 1) {
    await replica.waitForCapacity();
    replica.applyFrame(entriesOf(number), { ...replica.position, number, seq: 3 * number });
    if (number % 500 === 0) process.send?.(number);
  }
}
