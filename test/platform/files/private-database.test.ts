/** Locks and modes of database files: what other processes and users can do to a store. */
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { segmentBytesDefault } from "../../../src/storage/disk/journal/segment-file.ts";
import { segmentsIn } from "../../../src/storage/disk/journal/segment-format.ts";
import { openStore } from "../../../src/storage/open.ts";
import { until } from "../../support/until.ts";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-private-"));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

function modeOf(name: string): string {
  return (statSync(path.join(directory, name)).mode & 0o777).toString(8);
}

/** Locks that the kernel has on a file, of any process. */
function locksOn(name: string): number {
  const { ino } = statSync(path.join(directory, name));
  const lines = readFileSync("/proc/locks", "utf8").split("\n");
  return lines.filter((line) => line.includes(`:${ino} `)).length;
}

test("an owner keeps its locks while another thread checkpoints the journal", async ({ skip }) => {
  skip(!existsSync("/proc/locks"), "needs /proc/locks");
  const store = await openStore(`disk://${directory}`, { accessMode: "exclusive" });
  const atFirst = locksOn("lockd.db");
  const bytes = Buffer.alloc(64 * 1024, "x");
  const step = { kind: "put", name: "a", bytes, when: { kind: "any" } } as const;
  for (let written = 0; written < segmentBytesDefault * 1.1; written += bytes.length) {
    await store.apply([step]);
  }
  const isMoved = () => !segmentsIn(directory).some((file) => file.endsWith("01.seg"));
  await until(isMoved);
  expect(atFirst).toBeGreaterThan(0);
  expect(locksOn("lockd.db")).toBeGreaterThanOrEqual(atFirst);
  await store.close();
});

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}

test("whatever the umask, others can neither read nor lock nor change what is stored", async () => {
  const umask = process.umask(0);
  try {
    const store = await openStore(`disk://${directory}/store`, { accessMode: "exclusive" });
    await store.putStream("b/x/1", once(Buffer.from("x")));
    const names = readdirSync(path.join(directory, "store"));
    const modes = Object.fromEntries(names.map((name) => [name, modeOf(`store/${name}`)]));
    await store.close();
    expect(modes).toEqual({
      content: "700",
      journal: "700",
      "lockd.db": "600",
      "lockd.db-shm": "600",
      "lockd.db-wal": "600",
      "lockd.made": "600",
      "lockd.reserve": "600",
      "owner.db": "600",
      "owner.db-journal": "600",
    });
    expect(modeOf("store")).toBe("755");
  } finally {
    process.umask(umask);
  }
});

test("a 0.1.0 store whose lock anybody could take is fixed by its next owner", async () => {
  const opened = async () =>
    (await openStore(`disk://${directory}`, { accessMode: "exclusive" })).close();
  await opened();
  const lock = path.join(directory, "owner.db");
  chmodSync(lock, 0o644);
  mkdirSync(path.join(directory, "content"));
  chmodSync(path.join(directory, "content"), 0o777);
  await opened();
  expect([modeOf("owner.db"), modeOf("content")]).toEqual(["600", "700"]);
  // Whoever was given the right to write on purpose keeps it.
  chmodSync(lock, 0o664);
  await opened();
  expect(modeOf("owner.db")).toBe("660");
});
