/** Every file operation of the journal failing once, in every way, and what callers are told. */
import { mkdirSync, readdirSync, readFileSync, readlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { crc32 } from "node:zlib";
import { afterEach, describe, expect, test, vi } from "vitest";
import { checkStoredData } from "../../../../src/features/diagnostics/storage/disk-checks.ts";
import { type Store, StoreFailure } from "../../../../src/ports/store.ts";
import { encodeFrame } from "../../../../src/storage/common/entry-frame.ts";
import { recoverJournal, refuseGaps } from "../../../../src/storage/disk/journal/recovery.ts";
import { systemFiles } from "../../../../src/storage/disk/journal/segment-file.ts";
import {
  encodeSegmentHeader,
  segmentPath,
  segmentsIn,
} from "../../../../src/storage/disk/journal/segment-format.ts";
import type { SqliteRows } from "../../../../src/storage/disk/sqlite-rows.ts";
import { until } from "../../../support/until.ts";
import { type Fault, faultyFiles } from "./faulty-files.ts";
import {
  absent,
  any,
  CleanUps,
  errnoOf,
  openJournal,
  outcomeOf,
  put,
  putStep,
  textOf,
} from "./journal-fixture.ts";

const cleanUps = new CleanUps();
afterEach(() => cleanUps.run());

/** Stores tested concurrently, so that the test does not wait for one sync after the other. */
const runsAtOnce = 8;

const none: Fault = { kind: "none" };

interface Written {
  readonly name: string;
  readonly text: string;
  readonly outcome: string;
}

/** Writes over several segments; pairs of writes share a frame. */
async function writeMany(store: Store): Promise<Written[]> {
  const written: Written[] = [];
  for (let n = 0; n < 11; n += 1) {
    const pair = [`a${n % 3}`, `b${n % 2}`].map(async (name): Promise<Written> => {
      const text = `${n}:${"x".repeat(300)}`;
      return { name, text, outcome: await outcomeOf(put(store, name, text)) };
    });
    written.push(...(await Promise.all(pair)));
  }
  return written;
}

/** Texts a name may have: of its last applied write, or of one of unknown outcome after it. */
function possibleTexts(written: readonly Written[], name: string): (string | undefined)[] {
  let possible: (string | undefined)[] = [undefined];
  for (const one of written) {
    if (one.name !== name) continue;
    if (one.outcome === "applied") possible = [one.text];
    else if (one.outcome === "unknown") possible.push(one.text);
  }
  return possible;
}

interface FaultyRun {
  readonly calls: number;
  readonly written: readonly Written[];
  /** Outcome of a write after the fault is over. */
  readonly after: string;
}

/** Runs a store from open to close, with the n-th file operation failing. */
async function faultyRun(failing: number, fault: Fault): Promise<FaultyRun> {
  const directory = cleanUps.directory("fault");
  const rows = cleanUps.rows(directory);
  let calls = 0;
  let armed = false;
  const files = faultyFiles((call) => {
    if (!armed) return none;
    calls += 1;
    const isWrite = call === "write" || call === "writeSynced";
    return calls === failing && (isWrite || fault.kind === "error") ? fault : none;
  });
  const { store } = await openJournal({ directory, rows, files, segmentBytes: 2_600 });
  armed = true;
  const written = await writeMany(store);
  for (const name of ["a0", "a1", "a2", "b0", "b1"]) {
    const applied = written.filter((one) => one.name === name && one.outcome === "applied");
    expect(await textOf(store, name)).toBe(applied.at(-1)?.text);
  }
  const after = await settled(store);
  await store.close();
  await expectRecovered(directory, rows, written);
  return { calls, written, after };
}

/** Retries a write for a while, because the checkpointer retries only after a pause. */
async function settled(store: Store): Promise<string> {
  return await until(async () => {
    const outcome = await outcomeOf(put(store, "after", "x".repeat(1_000)));
    return outcome === "full" ? false : outcome;
  });
}

async function expectRecovered(
  directory: string,
  rows: SqliteRows,
  written: readonly Written[],
): Promise<void> {
  await recoverJournal({ directory, rows });
  for (const name of ["a0", "a1", "a2", "b0", "b1"]) {
    expect(possibleTexts(written, name)).toContain(await textOf(rows, name));
  }
}

describe.each([
  ["ENOSPC", { kind: "error", error: errnoOf("ENOSPC") }],
  ["ENOSPC after a part of the write", { kind: "error", error: errnoOf("ENOSPC"), length: 100 }],
  ["EDQUOT after a part of the write", { kind: "error", error: errnoOf("EDQUOT"), length: 100 }],
  ["EIO", { kind: "error", error: errnoOf("EIO") }],
  ["EIO after a part of the write", { kind: "error", error: errnoOf("EIO"), length: 300 }],
  ["EIO after the whole write", { kind: "error", error: errnoOf("EIO"), length: 1e6 }],
  ["a short write", { kind: "short", length: 1 }],
] as readonly (readonly [string, Fault])[])("%s", (name, fault) => {
  test("at any file operation: nothing applied is lost, nothing refused appears", async () => {
    const { calls } = await faultyRun(0, none);
    expect(calls).toBeGreaterThan(30);
    const outcomes = new Set<string>();
    const runs = async (first: number): Promise<void> => {
      for (let failing = first; failing <= calls; failing += runsAtOnce) {
        const { written, after } = await faultyRun(failing, fault);
        for (const { outcome } of written) outcomes.add(outcome);
        // A full disk must not fail the store permanently.
        if (!name.startsWith("EIO")) expect(after).toBe("applied");
      }
    };
    await Promise.all(Array.from({ length: runsAtOnce }, (_, lane) => runs(lane + 1)));
    const seen = [...outcomes].sort();
    if (name.startsWith("EIO")) expect(seen).toEqual(["applied", "failed", "unknown"]);
    else if (name.startsWith("ENOSPC")) expect(seen).toEqual(["applied", "full"]);
    // A write that meets a quota once is repeated with a part of the reserve.
    else expect(seen).toEqual(["applied"]);
  });
});

test("a checkpointed segment whose recycling fails half way is recycled again", async () => {
  const directory = cleanUps.directory("retire");
  const rows = cleanUps.rows(directory);
  let state: "waiting" | "renamed" | "failed" = "waiting";
  const files = faultyFiles((call, at) => {
    if (state === "waiting" && at.includes("free-")) state = "renamed";
    if (state !== "renamed" || call !== "syncDirectory") return none;
    state = "failed";
    return { kind: "error", error: errnoOf("ENOSPC") };
  });
  const { store, closedClean } = await openJournal({ directory, rows, files, segmentBytes: 2_600 });
  for (let n = 0; n < 4; n += 1) expect(await settled(store)).toBe("applied");
  await until(() => expect(state).toBe("failed"));
  for (let n = 0; n < 20; n += 1) expect(await settled(store)).toBe("applied");
  await store.close();
  expect(closedClean()).toBe(true);
});

test.for(["EMFILE", "ENFILE", "ENOSPC", "EDQUOT"] as const)(
  "%s that is over when the segment is full fails no write",
  async (code) => {
    const directory = cleanUps.directory("shortage");
    const rows = cleanUps.rows(directory);
    let isShort = false;
    const files = faultyFiles((call) => {
      if (!isShort || call !== "create") return none;
      isShort = false;
      return { kind: "error", error: errnoOf(code) };
    });
    const { store } = await openJournal({ directory, rows, files, segmentBytes: 2_600 });
    isShort = true;
    for (let n = 0; n < 10; n += 1) {
      expect(await outcomeOf(put(store, "a", "x".repeat(300)))).toBe("applied");
    }
    expect(isShort).toBe(false);
    await store.close();
  },
);

describe("what is decided on top of a write that is not durable yet", () => {
  async function withOneFault(error: Error) {
    const directory = cleanUps.directory("chain");
    const rows = cleanUps.rows(directory);
    let armed = false;
    const files = faultyFiles((call) => {
      if (!armed || call !== "writeSynced") return none;
      armed = false;
      return { kind: "error", error };
    });
    const { store } = await openJournal({ directory, rows, files });
    return { store, arm: () => (armed = true) };
  }

  test("a conflict with a write that fails is no conflict", async () => {
    const { store, arm } = await withOneFault(errnoOf("ENOSPC"));
    arm();
    const results = [1, 2, 3].map((n) => outcomeOf(store.apply([putStep("a", `${n}`, absent)])));
    expect(await Promise.all(results)).toEqual(["full", "full", "full"]);
    expect(await outcomeOf(store.apply([putStep("a", "4", absent)]))).toBe("applied");
    await store.close();
  });

  test("a conflict is reported once the conflicting write is readable", async () => {
    const { store } = await withOneFault(errnoOf("EIO"));
    const first = store.apply([putStep("a", "1", absent)]);
    expect(await store.get("a")).toBeUndefined();
    expect(await store.apply([putStep("a", "2", absent)])).toEqual({ kind: "conflict", step: 0 });
    expect(await textOf(store, "a")).toBe("1");
    expect((await first).kind).toBe("applied");
    await store.close();
  });

  test("what was refused for lack of space is not found in the journal later", async () => {
    const directory = cleanUps.directory("erased");
    const rows = cleanUps.rows(directory);
    let armed = false;
    const files = faultyFiles((call) => {
      if (!armed || call !== "writeSynced") return none;
      armed = false;
      return { kind: "error", error: errnoOf("ENOSPC"), length: Number.MAX_SAFE_INTEGER };
    });
    const { store } = await openJournal({ directory, rows, files });
    await put(store, "a", "1");
    armed = true;
    expect(await outcomeOf(put(store, "a", "2"))).toBe("full");
    await store.close();
    expect(await textOf(rows, "a")).toBe("1");
  });

  test("where even overwriting needs room, writes are refused until there is some", async () => {
    for (const length of [0, 20]) {
      const directory = cleanUps.directory("copying");
      const rows = cleanUps.rows(directory);
      let isFull = false;
      const full: Fault = { kind: "error", error: errnoOf("ENOSPC"), length };
      const files = faultyFiles((call) => (isFull && call === "writeSynced" ? full : none));
      const { store } = await openJournal({ directory, rows, files });
      await put(store, "a", "before");
      isFull = true;
      for (const text of ["1", "2"]) expect(await outcomeOf(put(store, "a", text))).toBe("full");
      expect(await textOf(store, "a")).toBe("before");
      isFull = false;
      expect(await outcomeOf(put(store, "b", "after"))).toBe("applied");
      await store.close();
      expect([rows.get("a"), rows.get("b")].map((row) => row?.bytes.toString())).toEqual([
        "before",
        "after",
      ]);
    }
  });

  test("a pending conflict is certainly not applied when the device fails", async () => {
    const { store, arm } = await withOneFault(errnoOf("EIO"));
    arm();
    const results = [1, 2].map((n) => outcomeOf(store.apply([putStep("a", `${n}`, absent)])));
    expect(await Promise.all(results)).toEqual(["unknown", "failed"]);
    await store.close();
  });
});

test("an empty batch changes nothing and hides nothing that follows", async () => {
  const directory = cleanUps.directory("empty");
  const rows = cleanUps.rows(directory);
  const { store } = await openJournal({ directory, rows });
  expect(await store.apply([])).toEqual({ kind: "applied", tags: [] });
  await put(store, "a", "1");
  await store.close();
  expect(await textOf(rows, "a")).toBe("1");
});

test("callers that build on each other's unsynced writes all get through", async () => {
  const directory = cleanUps.directory("pipeline");
  const rows = cleanUps.rows(directory);
  let frames = 0;
  const files = faultyFiles((call) => {
    if (call === "writeSynced") frames += 1;
    return none;
  });
  const { store } = await openJournal({ directory, rows, files });
  let lost = 0;
  const increment = async (): Promise<void> => {
    for (;;) {
      const found = await store.get("n");
      const value = found === undefined ? 0 : Number(Buffer.from(found.bytes).toString());
      const when = found === undefined ? absent : ({ kind: "tag", tag: found.tag } as const);
      const result = await store.apply([putStep("n", String(value + 1), when)]);
      if (result.kind === "applied") return;
      lost += 1;
    }
  };
  await Promise.all(Array.from({ length: 40 }, increment));
  expect(await textOf(store, "n")).toBe("40");
  // The loser of a race waits for the winner's sync instead of spinning until it is done.
  expect(lost).toBeLessThanOrEqual((40 * 39) / 2);
  frames = 0;
  const deletes = Array.from({ length: 500 }, (_, n) =>
    store.apply([putStep(`p${n % 7}`, `${n}`), { kind: "delete", name: `q${n}`, when: any }]),
  );
  await Promise.all(deletes);
  expect(frames).toBeLessThan(5);
  await store.close();
});

test("frames are synced by the system, one by one", async () => {
  const directory = cleanUps.directory("dsync");
  const file = path.join(directory, "x");
  writeFileSync(file, "");
  const opened = await systemFiles.openSynced(file);
  const ours = readdirSync("/proc/self/fd").find((fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`) === file;
    } catch {
      return false;
    }
  });
  const flags = /flags:\s+0?([0-7]+)/.exec(readFileSync(`/proc/self/fdinfo/${ours}`, "utf8"));
  const dsync = 0o10000;
  expect(Number.parseInt(flags?.[1] ?? "0", 8) & dsync).toBe(dsync);
  await opened.close();
});

describe("segments that do not fit together", () => {
  function lay(directory: string, named: number, generation: number, isSealed = true): void {
    const entry = { name: "a", bytes: Buffer.from(`${generation}`), seq: generation };
    const frames = [encodeFrame([entry], 7), ...(isSealed ? [encodeFrame([], 7)] : [])];
    const header = encodeSegmentHeader({ generation, salt: 7 });
    mkdirSync(path.join(directory, "journal"), { recursive: true });
    writeFileSync(segmentPath(directory, named), Buffer.concat([header, ...frames]));
  }

  test("a missing one fails the open, unless SQLite has the following one", async () => {
    const directory = cleanUps.directory("gap");
    const rows = cleanUps.rows(directory);
    lay(directory, 1, 1);
    lay(directory, 3, 3);
    await expect(recoverJournal({ directory, rows })).rejects.toMatchObject({
      kind: "corrupt",
      message: expect.stringContaining("segment 2 before it is missing"),
    });
    rows.writeEntries([{ name: "a", bytes: Buffer.from("3"), seq: 3 }], 3);
    await recoverJournal({ directory, rows });
    expect(await textOf(rows, "a")).toBe("3");
  });

  test("a missing oldest one fails the open and verify, until SQLite has its writes", async () => {
    const directory = cleanUps.directory("oldest");
    const rows = cleanUps.rows(directory);
    lay(directory, 2, 2, false);
    await expect(recoverJournal({ directory, rows })).rejects.toThrow("before it are missing");
    expect(() => checkStoredData(directory)).toThrow("before it are missing");
    rows.writeEntries([{ name: "a", bytes: Buffer.from("1"), seq: 1 }], 1);
    expect(checkStoredData(directory)).toBeUndefined();
    await recoverJournal({ directory, rows });
    expect(await textOf(rows, "a")).toBe("2");
  });

  test("one of a release before 0.3.0 may begin after skipped sequences", async () => {
    const directory = cleanUps.directory("older");
    const rows = cleanUps.rows(directory);
    lay(directory, 2, 2, false);
    const bytes = readFileSync(segmentPath(directory, 2)).fill(0, 20, 28);
    bytes.writeUInt32LE(crc32(bytes.subarray(0, 28)), 28);
    writeFileSync(segmentPath(directory, 2), bytes);
    await recoverJournal({ directory, rows });
    expect(await textOf(rows, "a")).toBe("2");
  });

  test("a write that was refused leaves no gap", async () => {
    const directory = cleanUps.directory("refused");
    const rows = cleanUps.rows(directory);
    const { store } = await openJournal({ directory, rows });
    cleanUps.add(() => store.close());
    vi.spyOn(rows, "refuseIfReplaced").mockImplementationOnce(() => {
      throw new StoreFailure("full", "no room");
    });
    expect(await outcomeOf(put(store, "a", "1"))).toBe("full");
    await put(store, "a", "2");
    expect(() => refuseGaps(segmentsIn(directory), 0)).not.toThrow();
  });

  test("a missing newest one fails the open", async () => {
    const directory = cleanUps.directory("newest");
    const rows = cleanUps.rows(directory);
    lay(directory, 1, 1);
    await expect(recoverJournal({ directory, rows })).rejects.toThrow("2 after it is missing");
  });

  test("one under another's name fails the open", async () => {
    const directory = cleanUps.directory("swapped");
    const rows = cleanUps.rows(directory);
    lay(directory, 2, 1);
    await expect(recoverJournal({ directory, rows })).rejects.toMatchObject({ kind: "corrupt" });
  });
});
