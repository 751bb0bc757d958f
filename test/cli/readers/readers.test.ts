/** Every command that reads, and the dashboard, on one store with every kind of record. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { neverUnix } from "../../../src/api/exact-seconds.ts";
import { orUndefined } from "../../../src/api/or-undefined.ts";
import type { BaseCommand, CommandContext } from "../../../src/cli/base-command.ts";
import { collectOut } from "../../../src/cli/output/output.ts";
import { readManifest } from "../../../src/cli/program.ts";
import { storedKinds } from "../../../src/features/backup/engine/stored-kinds.ts";
import { createClient } from "../../../src/index.ts";
import { SystemClock } from "../../../src/platform/clock.ts";
import type { Instant } from "../../../src/ports/clock.ts";
import type { Store } from "../../../src/ports/store.ts";
import type { Subject } from "../../../src/tui/source/dashboard-source.ts";
import { lockdSource } from "../../../src/tui/source/lockd-source.ts";
import { screenNames } from "../../../src/tui/view-model/state.ts";
import { poll } from "../../../src/tui/watching.ts";
import { commandClass } from "../../support/command-class.ts";
import { type RealServer, startRealServer } from "../../support/real-server.ts";
import { screenReaderLines } from "../../tui/support/drawing.ts";
import { DashboardDriver } from "../../tui/support/driver.ts";
import { fillWithEveryRecord, type Records, short } from "./every-record.ts";
import { otherCommands, type Reader, readers } from "./reading-commands.ts";

const { commands } = readManifest(path.join(import.meta.dirname, "../../.."));
const home = mkdtempSync(path.join(tmpdir(), "lockd-readers-"));
const startedIn = process.cwd();
let server: RealServer;
let store: Store;
let records: Records;

/** Writes the records a few minutes ago, so that the short leases are over without a wait. */
async function serveEveryRecord(directory: string, { stops = false } = {}): Promise<void> {
  const clock = new SystemClock();
  const past = vi.spyOn(clock, "wallMs");
  let secondsAgo = 2 * short + 10;
  past.mockImplementation(() => (Date.now() - secondsAgo * 1_000) as Instant);
  const around = (opened: Store): Store => {
    store = opened;
    return opened;
  };
  server = await startRealServer({ directory, around, clock });
  records = await fillWithEveryRecord(server.lockd, (seconds) => {
    secondsAgo -= seconds;
  });
  if (stops) await server.stop();
  past.mockRestore();
}

beforeAll(async () => {
  for (const name of Object.keys(process.env)) {
    if (/^(LOCKD|OTEL)_/.test(name)) vi.stubEnv(name, undefined);
  }
  vi.stubEnv("LOCKD_CONFIG_DIR", path.join(home, "config"));
  process.chdir(home);
  await serveEveryRecord(path.join(home, "served"));
});

afterAll(async () => {
  await server.stop();
  process.chdir(startedIn);
  vi.unstubAllEnvs();
  rmSync(home, { recursive: true, force: true });
});

/** What output shows when a value was missing, or was not what the code took it for. */
function faultsIn(text: string): readonly string[] {
  const words =
    /\binternal(_error)?\b|Invalid (Date|time)|NaN|undefined|Infinity|\[object |\de\+\d/;
  // The records hold no time beyond the next leap year, and no number as large as a sentinel.
  const years = [...text.matchAll(/(?<![\w-])[+-]?(\d{4,6})-\d\d-\d\d(?![\d-])/g)];
  const odd = years.filter(([, year]) => Math.abs(Number(year) - new Date().getFullYear()) > 8);
  const spans = /(?<![\w…-])(\d{5,}[dh]\b|[1-9]\d{5}…|-\d+(ms|[smhd])\b)/;
  const sentinel = /\b9,?007,?199,?25\d/;
  const found = [...odd, ...[words, spans, sentinel].map((pattern) => pattern.exec(text))];
  return found.flatMap((one) =>
    one === null ? [] : [text.slice(Math.max(0, one.index - 60), one.index + 40)],
  );
}

type CommandClass = new (words: readonly string[], context: CommandContext) => BaseCommand;

/** Runs a command in this process, and takes back what it leaves there. */
async function run(id: string, words: readonly string[]) {
  const Command = (await commandClass(id)) as unknown as CommandClass;
  const signals = ["SIGINT", "SIGTERM"] as const;
  const listeners = signals.flatMap((name) => process.listeners(name));
  let stderr = "";
  const spy = vi.spyOn(process.stderr, "write").mockImplementation((text) => {
    stderr += String(text);
    return true;
  });
  try {
    const command = new Command(words, { id, version: "0.0.0", longForm: false });
    const stdout = await collectOut(() => command.execute());
    return { stdout, stderr, code: Number(process.exitCode ?? 0) };
  } finally {
    spy.mockRestore();
    process.exitCode = undefined;
    for (const name of signals) {
      for (const one of process.listeners(name))
        if (!listeners.includes(one)) process.off(name, one);
    }
  }
}

function isJson(text: string): boolean {
  return orUndefined(() => JSON.parse(text)) !== undefined;
}

async function expectSoundOutput(id: string, reader: Reader, target: readonly string[]) {
  const hasText = commands[id]?.flags.output?.options?.includes("text") === true;
  const text = hasText && reader.hasLines !== true ? ["--output", "text"] : [];
  let hasPrinted = false;
  for (const words of reader.runs(records)) {
    for (const format of [text, ["--json"]]) {
      const { stdout, stderr, code } = await run(id, [...words, ...format, ...target]);
      const line = `${[id, ...words, ...format].join(" ").slice(0, 200)}\n${stderr}`;
      expect.soft([0, ...(reader.codes ?? [])], line + stdout.slice(0, 900)).toContain(code);
      expect.soft(faultsIn(stdout + stderr), line).toEqual([]);
      hasPrinted ||= stdout !== "";
      if (format === text || reader.isRaw === true || (code !== 0 && stdout === "")) continue;
      const hasLines = reader.hasLines === true && stdout.trimEnd().split("\n").every(isJson);
      expect.soft(hasLines || isJson(stdout), `${line}${stdout.slice(0, 900)}`).toBe(true);
    }
  }
  expect(hasPrinted).toBe(true);
}

test("each command is listed as one that reads, or as another", () => {
  const listed = [...Object.keys(readers), ...otherCommands];
  expect(listed.sort()).toEqual(Object.keys(commands).sort());
});

test.each(storedKinds)("the store has records under $prefix", async ({ prefix }) => {
  expect((await store.list(prefix, { limit: 1 })).names).toHaveLength(1);
});

test("the dashboard shows every screen and page, also to a screen reader", async () => {
  const { signal } = new AbortController();
  const source = lockdSource(server.lockd, { mode: "inline", store: "", version: undefined });
  const driver = new DashboardDriver();
  const expectSound = (what: string): void => {
    for (const columns of [80, 200]) {
      driver.dispatch({ kind: "resized", columns, rows: 200 });
      expect.soft(faultsIn(driver.screen), what).toEqual([]);
    }
    expect.soft(faultsIn(screenReaderLines(driver.state).join("\n")), what).toEqual([]);
  };
  for (const [at, screen] of screenNames.entries()) {
    driver.type(String(at + 1)).dispatch(await poll(driver.state, source, 0));
    expect(driver.state.screen).toBe(screen);
    expectSound(screen);
  }
  const namespace = "default";
  const search = { kind: "stored", prefix: "", query: "", cursors: [] } as const;
  const subjects: { [Kind in Subject["kind"]]: readonly (Subject & { kind: Kind })[] } = {
    stored: [[], ["default"], ["exact"]].map((namespaces) => ({ ...search, namespaces })),
    key: records.keys.map((one) => ({ kind: "key", ...one })),
    queue: records.queues.map((queue) => ({ kind: "queue", namespace, queue })),
    message: [...records.messages, ...records.letters].map((one) => {
      return { kind: "message", namespace, ...one };
    }),
    transaction: records.transactions.map((txnId) => ({ kind: "transaction", txnId })),
  };
  for (const subject of Object.values(subjects).flat()) {
    const list = driver.screen;
    const detail = await source.detail(subject, signal);
    driver.state = { ...driver.state, overlay: { kind: "detail", subject, detail, top: 0 } };
    expect(driver.screen).not.toBe(list);
    expectSound(JSON.stringify(subject));
  }
});

test("the library's listings have valid dates", async () => {
  await using lockd = await createClient({ endpoints: server.url, disableMtls: true });
  const found = await Promise.all([
    ...records.queues.map((queue) => Array.fromAsync(lockd.queues.peek(queue))),
    ...records.queues.map((queue) => lockd.queueStats(queue)),
    ...records.keys.map(({ key, namespace }) => lockd.describe(key, { namespace })),
    ...records.transactions.map((txnId) => lockd.txn.explain(txnId)),
    Array.fromAsync(lockd.queues.deadLetters("dead")),
    Array.fromAsync(lockd.schedules.list()),
    lockd.txn.list(),
  ]);
  const datesIn = (value: unknown): readonly Date[] =>
    value instanceof Date
      ? [value]
      : Object.values(typeof value === "object" ? (value ?? {}) : {}).flatMap(datesIn);
  const times = datesIn(found).map((date) => date.getTime());
  expect(times.filter((ms) => !(ms > Date.UTC(2020) && ms <= neverUnix * 1_000))).toEqual([]);
  expect(times).toContain(neverUnix * 1_000);
});

test("peek says what ends a delivery or a delay that has no time", async () => {
  const peek = async (queue: string) => (await run("queue:peek", [queue, "-s", server.url])).stdout;
  expect(await peek("prepared")).toMatch(/in_flight +\S+ +decided /);
  expect(await peek("endless")).toMatch(/delayed +\S+ +never /);
});

const entries = Object.entries(readers);

describe("through a server", () => {
  test.each(entries.filter(([, { only }]) => only !== "store"))("%s", async (id, reader) => {
    await expectSoundOutput(id, reader, ["--server", server.url]);
  });
});

describe("without a server", () => {
  const directory = path.join(home, "unserved");

  // A new store, because a server soon removes or rolls back what has expired.
  beforeAll(async () => {
    await server.stop();
    await serveEveryRecord(directory, { stops: true });
  });

  test("one transaction is prepared, and one is overdue", async () => {
    const { stdout } = await run("txn:list", ["--in-doubt", "--store", `disk://${directory}`]);
    expect(stdout).toMatch(/^\w+ +prepared .*\n\w+ +pending .*IN DOUBT.*\n$/);
  });

  test.each(entries.filter(([, { only }]) => only !== "server"))("%s", async (id, reader) => {
    await expectSoundOutput(id, reader, ["--store", `disk://${directory}`]);
  });
});
