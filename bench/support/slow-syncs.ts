/** Slows the syncs of child processes, and tells whether that reaches a service. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chmodSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import type { Service } from "../peers/services.ts";
import { scratchDirectory } from "./children.ts";
import { loadInChild } from "./load-in-child.ts";
import type { CycleName } from "./named-cycles.ts";

export interface SlowSyncs {
  /** The value for `LD_PRELOAD`. */
  readonly library: string;
  /** The syncs that it has delayed so far, in all processes. */
  count(): number;
}

/** A load with so many durable writes in each cycle, one after another. */
export interface Probe {
  readonly service: Service;
  readonly cycle: CycleName;
  readonly writes: number;
}

/** So many that the syncs of a start and a stop cannot pass for those of the writes. */
const probeWritesMin = 100;
const probeSecondsMax = 32;

export function compileSlowSyncs(delayMs: number): SlowSyncs {
  const directory = scratchDirectory();
  const library = path.join(directory, "slow-syncs.so");
  const counter = path.join(directory, "counter");
  writeFileSync(counter, Buffer.alloc(8));
  execFileSync("cc", [
    "-shared",
    "-fPIC",
    "-O2",
    "-o",
    library,
    `-DDELAY_NS=${Math.round(delayMs * 1e6)}L`,
    `-DCOUNTER=${JSON.stringify(counter)}`,
    path.join(import.meta.dirname, "slow-syncs.c"),
    "-ldl",
  ]);
  // PostgreSQL may run as another user.
  for (const file of [directory, library]) chmodSync(file, 0o755);
  chmodSync(counter, 0o666);
  return { library, count: () => Number(readFileSync(counter).readBigUInt64LE()) };
}

/**
 * The delayed syncs for each write of a single caller. Such writes cannot share a sync, so a figure
 * below 1 means that some escape the delay. Undefined if the service is not installed.
 */
export async function delayedSyncsPerWrite(
  syncs: SlowSyncs,
  { service, cycle, writes }: Probe,
): Promise<number | undefined> {
  const server = await service();
  if (server === undefined) return undefined;
  try {
    for (let seconds = 0.5; seconds <= probeSecondsMax; seconds *= 2) {
      const before = syncs.count();
      const options = { cycle, connections: 1, seconds, warmUpSeconds: 0 };
      const made = (await loadInChild(server, options)).cycles * writes;
      if (made >= probeWritesMin) return (syncs.count() - before) / made;
    }
    return assert.fail(`${cycle} is too slow to be checked`);
  } finally {
    await server.stop();
  }
}
