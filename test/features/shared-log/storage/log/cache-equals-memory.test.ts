/** Random frames, reads, restarts and checkpoints: the file answers as the records in memory do. */
import { expect, test } from "vitest";
import { openReplica } from "../../../../../src/features/shared-log/storage/log/cache/cached-replica.ts";
import {
  decodeCheckpointBlocks,
  decodeCheckpointHead,
} from "../../../../../src/features/shared-log/storage/log/checkpoint.ts";
import { internalPrefix } from "../../../../../src/features/shared-log/storage/log/log-bodies.ts";
import { beforeFirstFrame } from "../../../../../src/features/shared-log/storage/log/log-frame.ts";
import {
  MemoryReplica,
  type Replica,
} from "../../../../../src/features/shared-log/storage/log/replica.ts";
import type { NamedObject, StoredObject } from "../../../../../src/ports/store.ts";
import type { JournalEntry } from "../../../../../src/storage/common/entry-frame.ts";
import { Rng } from "../../../../sim/rng.ts";
import { CachedLog, joined } from "./cached-log.ts";

const prefixes = [
  "k/",
  "k/é",
  "q/",
  "q/\u{1f600}",
  `q/${internalPrefix}`,
  `${internalPrefix}body/`,
];
const url = { kind: "disk", directory: "/unused" } as Parameters<typeof openReplica>[0];

function someName(rng: Rng): string {
  return `${prefixes[rng.below(prefixes.length)]}${rng.below(25)}`;
}

function someEntries(rng: Rng, lastSeq: number): JournalEntry[] {
  return Array.from({ length: rng.below(8) }, (_, at) => {
    const name = someName(rng);
    const isDeleted = !name.startsWith("k/") && rng.below(3) === 0;
    // The large ones fill segments, which are then moved while reads go on.
    const size = rng.below(40) === 0 ? 400_000 : rng.below(20);
    const bytes = isDeleted ? undefined : Buffer.alloc(size, rng.below(256));
    return { name, bytes, seq: lastSeq + at + 1 };
  });
}

function shown(object: StoredObject | NamedObject | undefined): string | undefined {
  const name = object && "name" in object ? object.name : "";
  return object && `${name} ${object.tag} ${object.bytes.length} ${object.bytes.at(-1)}`;
}

/** Pages may end at different places, so all of them are read. */
function allOf(records: Pick<Replica, "scan">, prefix: string, limit: number) {
  const all: NamedObject[] = [];
  for (let more = true; more;) {
    const page = records.scan(prefix, { after: all.at(-1)?.name, limit });
    all.push(...page.objects);
    more = page.more;
  }
  return all.map(shown);
}

function readResults(replica: Replica, seed: number) {
  const rng = new Rng(seed);
  const names = Array.from({ length: 6 }, () => someName(rng));
  const prefix = ["", ...prefixes][rng.below(prefixes.length + 1)] ?? "";
  const limit = 5 + rng.below(60);
  const listed: string[] = [];
  for (let more = true; more;) {
    const page = replica.list(prefix, { after: listed.at(-1), limit });
    listed.push(...page.names);
    more = page.more;
  }
  const changed: NamedObject[] = [];
  let cursor = String(rng.below(replica.position.seq + 1));
  for (let more = true; more;) {
    const page = replica.changesSince(cursor, limit);
    changed.push(...page.objects);
    ({ cursor, more } = page);
  }
  return {
    position: replica.position,
    one: names.map((name) => [shown(replica.get(name)), replica.tagOf(name)]),
    many: replica.getMany(names).map(shown),
    scanned: allOf(replica, prefix, limit),
    changed: changed.map(shown),
    listed,
    cursor,
  };
}

async function checkpointOf(replica: Replica): Promise<Buffer> {
  const { body, close } = await replica.checkpoint();
  return body instanceof Uint8Array ? Buffer.from(body) : joined(body.open()).finally(close);
}

async function* once(bytes: Buffer): AsyncGenerator<Buffer> {
  yield bytes;
}

// Set SEEDS to try more of them.
const seeds = Array.from({ length: Number(process.env.SEEDS ?? 1) }, (_, at) => at + 1);

test.each(seeds)("seed %i", async (seed) => {
  const rng = new Rng(seed);
  const options = new CachedLog().options("exclusive");
  const memory = new MemoryReplica();
  let file = await openReplica(url, options);
  await file.replace({ position: beforeFirstFrame, size: 0 }, []);
  for (let number = 1; number <= 200; number += 1) {
    const entries = someEntries(rng, memory.position.seq);
    const position = { ...memory.position, number, seq: memory.position.seq + entries.length };
    await file.waitForCapacity();
    for (const replica of [memory, file]) replica.applyFrame(entries, position);
    if (number % 90 === 0) {
      await file.close();
      file = await openReplica(url, options);
    }
    if (number % 130 === 0) {
      const bytes = await checkpointOf(file);
      expect(bytes.equals(await checkpointOf(memory))).toBe(true);
      const head = decodeCheckpointHead(bytes, "it");
      const blocks = decodeCheckpointBlocks(once(bytes.subarray(head.end)), "it");
      await file.replace({ position: head.position, size: bytes.length }, blocks);
    }
    if (rng.below(25) === 0) {
      const snapshot = await file.snapshot();
      const expected = allOf(memory, "", 50);
      const later = { name: "k/later", bytes: Buffer.of(1), seq: position.seq + 1 };
      for (const replica of [memory, file])
        replica.applyFrame([later], { ...position, seq: later.seq });
      await file.cache?.saved();
      expect(allOf(snapshot, "", 50)).toEqual(expected);
      snapshot.close();
    }
    const readSeed = rng.next();
    expect(readResults(file, readSeed)).toEqual(readResults(memory, readSeed));
    await new Promise(setImmediate);
  }
  expect(file.cache).toBeDefined();
  await file.close();
});
