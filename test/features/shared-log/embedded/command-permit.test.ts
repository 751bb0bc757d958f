/** The queue of the commands of one machine, on a clock that the test moves. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import path from "node:path";
import { expect, type TestContext, test } from "vitest";
import { LocalLockd } from "../../../../src/embedded/local-lockd.ts";
import { logAccess } from "../../../../src/features/shared-log/cli/log-access.ts";
import {
  openWithPermit,
  permitsPerCore,
  waitQueueOf,
} from "../../../../src/features/shared-log/embedded/command-permit.ts";
import { type LogUrl, parseStoreUrl } from "../../../../src/storage/store-url.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { until } from "../../../support/until.ts";

const atOnce = permitsPerCore * availableParallelism();

function machine(context: TestContext) {
  const root = mkdtempSync(path.join(tmpdir(), "lockd-turns-"));
  context.onTestFinished(() => rmSync(root, { recursive: true }));
  const store = `disk://${root}/store?shared=1`;
  const clock = new ManualClock();
  async function come(where: { store?: string; root?: string; fails?: boolean } = {}) {
    const stop = new AbortController();
    const closed = new AbortController();
    const command = { stop, closed, isIn: false, isCrowded: false, behindMs: 0 };
    const url = parseStoreUrl(where.store ?? store) as LogUrl;
    const queue = await waitQueueOf(url, { LOCKD_CACHE_DIR: where.root ?? root });
    openWithPermit({ queue, clock, signal: stop.signal }, async (isCrowded) => {
      Object.assign(command, { isIn: true, isCrowded });
      if (where.fails === true) throw new Error("a server owns the store");
      return { log: { ended: closed.signal, status: () => command } };
    }).catch(() => {});
    await clock.advance(1);
    return command;
  }
  async function crowd(count: number) {
    const commands = [];
    while (commands.length < count) commands.push(await come());
    return commands;
  }
  return { root, store, clock, come, crowd, files: () => readdirSync(path.join(root, "turns")) };
}

test("commands of one store go a few at a time, in the order of their coming", async (context) => {
  const { clock, come, crowd, files } = machine(context);
  const first = await crowd(atOnce);
  const later = [await come(), await come(), await come({ store: "aws://another" })];
  const states = async (): Promise<boolean[]> => {
    await clock.advance(100);
    return later.map(({ isIn }) => isIn);
  };
  expect(first.filter(({ isIn }) => isIn)).toHaveLength(atOnce);
  expect(await states()).toEqual([false, false, true]);
  first[1]?.closed.abort();
  expect(await states()).toEqual([true, false, true]);
  first[0]?.closed.abort();
  expect(await states()).toEqual([true, true, true]);
  for (const { closed } of [...first, ...later]) closed.abort();
  expect(files()).toEqual([]);
});

test("a permit ends when the opening fails, the log is idle, or after 3 s", async (context) => {
  const { clock, come, crowd, files } = machine(context);
  await come({ fails: true });
  expect(files()).toEqual([]);
  const [idle] = await crowd(atOnce);
  const next = await come();
  const last = await come();
  Object.assign(idle ?? {}, { behindMs: 1_000 });
  await clock.advance(2_500);
  expect([next, last]).toMatchObject([{ isIn: true, isCrowded: false }, { isIn: false }]);
  await clock.advance(700);
  expect(last.isIn).toBe(true);
});

test("commands that died are passed over, and other files are left alone", async (context) => {
  const { root, clock, come, crowd, files } = machine(context);
  await crowd(atOnce);
  clock.forgetAll();
  writeFileSync(path.join(root, "turns", "notes"), "");
  const next = await come();
  await clock.advance(1_500);
  expect(next.isIn).toBe(false);
  await clock.advance(600);
  expect(next.isIn).toBe(true);
  (await come({ store: "aws://another" })).closed.abort();
  next.closed.abort();
  expect(files()).toEqual(["notes"]);
});

test("nobody waits beyond 30 s, after an abort, or for a queue that fails", async (context) => {
  const { root, clock, come, crowd } = machine(context);
  writeFileSync(path.join(root, "file"), "");
  expect(await come({ root: path.join(root, "file") })).toMatchObject({ isIn: true });
  await crowd(12 * atOnce);
  const last = await come();
  const aborted = await come();
  aborted.stop.abort();
  await clock.advance(29_500);
  expect([last.isIn, aborted.isIn]).toEqual([false, true]);
  await clock.advance(1_100);
  expect(last).toMatchObject({ isIn: true, isCrowded: true });
});

test("a program waits for a permit, says so if that took long, and can close", async (context) => {
  const { root, store, clock, crowd, files } = machine(context);
  await crowd(2 * atOnce);
  const notices: string[] = [];
  const log = { settings: { env: { LOCKD_CACHE_DIR: root } } };
  const program = () =>
    new LocalLockd({
      store,
      clock,
      log,
      needsPermit: true,
      onNotice: (text) => notices.push(text),
    });
  const leaving = program();
  const staying = program();
  const left = leaving.status({ key: "k" }).catch(() => {});
  const status = staying.status({ key: "k" });
  await until(() => files().length === 2 * atOnce + 2);
  await Promise.all([leaving.close(), left]);
  expect(notices).toEqual([]);
  await clock.advance(6_500);
  expect(await status).toMatchObject({ held: false });
  expect(notices).toEqual([expect.stringContaining("too many commands at once")]);
  await staying.close();
  expect(files()).toEqual([]);
});

test.for([
  { typed: [], env: { LOCKD_HA_LEASE_TTL: "10s" }, needsPermit: true },
  { typed: ["lease"], env: {}, needsPermit: false },
  { typed: [], env: { LOCKD_CLIENT_LEASE: "x" }, needsPermit: false },
  { typed: [], env: { LOCKD_QUEUE_LEASE: "x" }, needsPermit: false },
])("only a command without a lease queues: $typed $env", ({ typed, env, needsPermit }) => {
  const input = { flags: {}, typed: new Set<string>(typed), env };
  const mode = { kind: "inline", source: "flag", storeUrl: "aws://never-asked" } as const;
  const config = { path: undefined, values: {} };
  const { options } = logAccess(input, config, { mode, client: undefined });
  expect(options.needsPermit).toBe(needsPermit);
});
