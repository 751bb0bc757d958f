/** Counts the work that one cycle of a program causes on a directory, served or embedded. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { promiseHooks } from "node:v8";
import { expect, onTestFinished, vi } from "vitest";
import type { LockdClient } from "../../src/client/types.ts";
import { StoreCaller } from "../../src/embedded/store-caller.ts";
import { createClient, openLockd } from "../../src/index.ts";
import { Router } from "../../src/server/router.ts";
import { WebSocketCall } from "../../src/server/websocket/call.ts";
import { FrameEncoder } from "../../src/storage/common/entry-frame.ts";
import { SegmentFile } from "../../src/storage/disk/journal/segment-file.ts";
import { MultiProcessStore } from "../../src/storage/disk/multi-process-store.ts";
import { RowsConnection } from "../../src/storage/disk/rows-connection.ts";
import { SqliteRows } from "../../src/storage/disk/sqlite-rows.ts";
import { startRealServer } from "./real-server.ts";

export type Mode = "served" | "embedded";

/** Sets a program up, and returns its cycle. That must resolve only when its work is done. */
export type Program = (client: LockdClient) => Cycle | Promise<Cycle>;

type Cycle = () => Promise<unknown>;

export interface Work {
  /** Sorted. A call that went over HTTP instead of the WebSocket is named by its path. */
  readonly calls: readonly string[];
  /** Frames of the journal, or commits of SQLite. */
  readonly syncs: number;
  readonly records: number;
  /** Of client, server and store together. */
  readonly promises: number;
}

/**
 * The first cycles connect and load code, and a timer may add work to any other. So a cheap one
 * counts, but not the cheapest: some of its work may have come late, and counted for the next.
 */
const cyclesRun = 20;
const cheapestSkipped = 2;

/** Turns of the event loop without a new promise, after which a cycle has left nothing to do. */
const idleTurns = 10;

/** Node.js makes some of the promises, and may change their number. */
const promiseSlack = 3;

/** On macOS, a write to the journal is followed by a call that empties the drive's cache. */
const promisesPerSync = process.platform === "darwin" ? 10 : 0;

/** The work of one cycle. Nothing else may run in this process meanwhile. */
export async function countWork(mode: Mode, program: Program): Promise<Work> {
  const cycle = await program(await open(mode));
  let work = noWork();
  beforeCalls(WebSocketCall.prototype, "run", ({ form }) => work.calls.push(form.name));
  beforeCalls(Router.prototype, "handle", ({ url = "" }) => work.calls.push(url));
  beforeCalls(StoreCaller.prototype, "call", ({ name }) => work.calls.push(name));
  beforeCalls(SegmentFile.prototype, "append", () => (work.syncs += 1));
  beforeCalls(RowsConnection.prototype, "write", () => (work.syncs += 1));
  beforeCalls(FrameEncoder.prototype, "encode", ({ length }) => (work.records += length));
  beforeCalls(SqliteRows.prototype, "applyBatches", (all) => (work.records += all.flat().length));
  const stopHook = promiseHooks.onInit(() => (work.promises += 1));
  onTestFinished(() => void stopHook());
  const cycles: Work[] = [];
  while (cycles.length < cyclesRun) {
    work = noWork();
    await cycle();
    await idle(() => work.promises);
    cycles.push({ ...work, calls: work.calls.toSorted() });
  }
  return cycles.sort((one, other) => one.promises - other.promises)[cheapestSkipped] as Work;
}

/** Calls, syncs and records must be as pinned; promises may be fewer. */
export function expectWork(found: Work, pinned: Work): void {
  const advice =
    "Every program pays for this in each cycle. Take new work off this path; if the change is " +
    "intended, compare the rates before and after it (bench/README.md) and pin the new count";
  const changed = (what: string): string => `The ${what} of a cycle have changed. ${advice}`;
  expect.soft(found.calls, changed("calls")).toEqual(pinned.calls.toSorted());
  expect.soft(found.syncs, changed("syncs")).toBe(pinned.syncs);
  expect.soft(found.records, changed("written records")).toBe(pinned.records);
  const grown =
    `A cycle makes ${found.promises} promises instead of ${pinned.promises}; each call of an ` +
    `async function, each await and each then makes one. ${advice}`;
  const promisesMax = pinned.promises + promiseSlack + promisesPerSync * pinned.syncs;
  expect.soft(found.promises, grown).toBeLessThanOrEqual(promisesMax);
}

function noWork(): { calls: string[]; syncs: number; records: number; promises: number } {
  return { calls: [], syncs: 0, records: 0, promises: 0 };
}

async function open(mode: Mode): Promise<LockdClient> {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-work-"));
  // The watch for other processes' commits reads on a timer, and so in every cycle on a slow disk.
  const watch = vi.spyOn(MultiProcessStore.prototype, "watch").mockReturnValue({ close() {} });
  const server = mode === "served" ? await startRealServer({ directory }) : undefined;
  const client = server
    ? createClient({ endpoints: server.url })
    : await openLockd({ store: `disk://${directory}` });
  onTestFinished(async () => {
    await client.close();
    await server?.stop();
    watch.mockRestore();
    rmSync(directory, { recursive: true, force: true });
  });
  return client;
}

type Method = (...args: never[]) => unknown;

/** Not `vi.spyOn`, which makes promises of its own. */
function beforeCalls<Name extends string, Target extends Record<Name, Method>>(
  target: Target,
  name: Name,
  note: (first: Parameters<Target[Name]>[0]) => unknown,
): void {
  const method = target[name];
  target[name] = function (this: unknown, ...args: [never]): unknown {
    note(args[0]);
    return Reflect.apply(method, this, args);
  } as Target[Name];
  onTestFinished(() => {
    target[name] = method;
  });
}

/** Waits for what follows a cycle in the background, such as a worker's request for more. */
function idle(promises: () => number): Promise<void> {
  return new Promise((resolve) => {
    const check = (seen: number, turns: number): void => {
      const isWriting = process.getActiveResourcesInfo().includes("FSReqPromise");
      const quiet = seen === promises() && !isWriting ? turns + 1 : 0;
      if (quiet === idleTurns) resolve();
      else setImmediate(check, promises(), quiet);
    };
    check(promises(), 0);
  });
}
