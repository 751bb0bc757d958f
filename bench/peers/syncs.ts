/** Counts the syncs of a served store from outside: each frame of its journal is one. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { decodeFrame } from "../../src/storage/common/entry-frame.ts";
import { segmentHeaderBytes, segmentsIn } from "../../src/storage/disk/journal/segment-format.ts";
import { scratchDirectory, startLockd } from "../support/children.ts";
import type { Workload } from "../support/load.ts";

/** So few that all frames fit into one segment, which is kept until it is full. */
const turnsOfEach = 20;

/** Where a segment's header has the salt that its frames repeat. */
const saltAt = 16;

function framesIn(file: string): number {
  const segment = readFileSync(file);
  const frameAt = (at: number) => decodeFrame(segment, at, segment.readUInt32LE(saltAt));
  let count = 0;
  for (let frame = frameAt(segmentHeaderBytes); frame !== undefined; frame = frameAt(frame.end)) {
    assert(frame.entries.length > 0, "the segment is full, so later syncs are not counted");
    count += 1;
  }
  return count;
}

/** Runs the workload in this process, on a new server. */
export async function syncsPerTurn(workload: Workload, callers: number): Promise<number> {
  const directory = scratchDirectory();
  const server = await startLockd(`disk://${directory}`);
  const { cycles, finish } = await workload(server.url, callers);
  const takeTurns = (count: number) =>
    Promise.all(
      cycles.map(async (cycle) => {
        for (let round = 0; round < count; round += 1) await cycle(round);
      }),
    );
  // The first turns also connect, and create the namespace.
  await takeTurns(1);
  const [segment = ""] = segmentsIn(directory);
  const before = framesIn(segment);
  await takeTurns(turnsOfEach);
  const syncs = framesIn(segment) - before;
  await finish();
  await server.stop();
  assert(syncs > 0, "the journal shows no sync");
  return syncs / (turnsOfEach * callers);
}
