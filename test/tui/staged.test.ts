/** Who has staged what: the transactions screen over a real engine. */
import { expect, onTestFinished, test, vi } from "vitest";
import { failure } from "../../src/api/errors.ts";
import { testEngine } from "../support/test-engine.ts";
import { screenReaderLines } from "./support/drawing.ts";
import { liveDashboard } from "./support/live-dashboard.ts";

const idOf = (at: number): string => `1${String(at).padStart(18, "0")}0`;
const forbidden = failure("namespace_forbidden", "not for this certificate");

function site() {
  const { engine, clock } = testEngine();
  onTestFinished(() => engine.close());
  const stage = async (key: string, more: Partial<Parameters<typeof engine.acquire>[0]> = {}) => {
    const lease = await engine.acquire({ key, owner: "anna", ...more });
    await engine.update(lease, Buffer.from("1"));
    return lease;
  };
  const send = (txnId: string) => engine.queues.enqueue({ queue: "mail", txnId }, Buffer.from("x"));
  return { engine, clock, stage, send, ...liveDashboard(engine, true, clock) };
}

test("a change under a lease is listed and marked, and leads to its key", async () => {
  const { engine, stage, type, driver } = site();
  await engine.acquire({ key: "unchanged", owner: "bert" });
  const lease = await stage("report");
  expect(await type("2")).toMatch(/KEY \(\* staged\).*report \* +anna.*unchanged +bert/s);
  expect(await type("4")).toMatch(/under a lease +pending +report +anna +30s\n\n/);
  expect(screenReaderLines(driver.state).join()).toContain("default/report held by anna");
  expect(driver.type("y").asked()).toEqual([{ kind: "copy", text: "report" }]);
  expect(await type("\r")).toMatch(/key default\/report.*staged +a change/s);
  await engine.release(lease);
  expect(await type("q")).toContain("nothing is staged");
});

test("each key has its own holder and time, and messages and expired leases have none", async () => {
  const { clock, stage, send, type } = site();
  await stage("order", { txnId: idOf(1), ttlSeconds: 100 });
  await stage("stock", { txnId: idOf(1), owner: "bert", ttlSeconds: 10 });
  await Promise.all([send(idOf(1)), send(idOf(1))]);
  expect(await type("4")).toMatch(
    /order +anna +1m 40s\n +stock +bert +10s\n +2 messages in mail +- /,
  );
  expect(await type("/bert\r")).toContain(idOf(1));
  await clock.advance(11_000);
  expect(await type("\u001b")).toMatch(/order +anna +1m 29s\n +stock +- +ended\n.*mail +- +\d/);
  expect(await type("\r")).toMatch(/order .*held by anna.*stock .*the lease of bert has ended/s);
});

test("a client that may not have a transaction explained sees all its changes", async () => {
  const { engine, stage, type } = site();
  for (const key of "abcdef") await stage(key, { txnId: idOf(1) });
  vi.spyOn(engine.transactions, "explain").mockRejectedValue(forbidden);
  expect(await type("4")).toMatch(/ c +anna +30s\n +and 3 more\n/);
  const page = await type("\r");
  expect(page).toMatch(/default\/f +held by anna.*--bundle tc-client.pem/s);
  expect(page).not.toContain("namespace_forbidden");
  await engine.transactions.decide({ txnId: idOf(1), state: "commit" });
  expect(await type("")).toContain("not among the open transactions");
});

test("the filter of the keys screen hides no staged change, but -n does", async () => {
  const { engine, stage, type } = site();
  await stage("report");
  await stage("secret", { namespace: "other" });
  expect(await type("2", "/nothing\r", "4")).toMatch(/default\/report .*other\/secret /s);
  expect(await type(":ns default\r")).not.toContain("secret");
  expect(await engine.observation.overview({ limit: 0 })).not.toHaveProperty("otherStaged");
});

test("the list says how many staged keys it leaves out", async () => {
  const { stage, type } = site();
  for (let at = 1_000; at < 2_007; at += 1) await stage(`key-${at}`);
  expect(await type("4")).toMatch(/not listed: 7 more staged keys\n.*1 of 1,000 /);
});

test("a long list has pages and a length, or says how many transactions it leaves out", async () => {
  const { engine, stage, send, type } = site();
  await stage("alone");
  for (let at = 0; at < 130; at += 1) await send(idOf(at));
  await stage("last", { txnId: idOf(130) });
  expect(await type("", "4")).toMatch(/▸under a lease.* 1 of 132 /s);
  expect(await type("G")).toMatch(/▸\d+ +pending +last +anna.*132 of 132 /s);
  expect(await type("k".repeat(30))).toContain(`▸${idOf(100)}`);
  expect(await type("k")).toMatch(new RegExp(`▸${idOf(99)}.*101 of 132 `, "s"));
  expect(await type("/anna\r")).toContain(idOf(130));
  await type("\u001b");
  const overview = await engine.observation.overview({ withStaged: true });
  vi.spyOn(engine.observation, "overview").mockResolvedValue(overview);
  vi.spyOn(engine.transactions, "list").mockRejectedValue(forbidden);
  expect(await type("g")).toContain("not listed: 30 more transactions");
});

test("the selected transaction is always in view with all its lines", async () => {
  const { stage, type } = site();
  for (let at = 0; at < 36; at += 1)
    await stage(`key-${at + 10}`, { txnId: idOf(Math.floor(at / 3)) });
  await type("4");
  for (let at = 1; at < 12; at += 1) {
    expect(await type("j")).toMatch(new RegExp(`▸${idOf(at)}.*\\n.*\\n +key-${at * 3 + 12} `));
  }
  expect(await type("g ")).toContain(`▸${idOf(4)}`);
});

test("a caller's overview neither lists nor counts the transactions of other namespaces", async () => {
  const { engine, stage, send } = site();
  for (const at of [0, 200]) await stage(`key-${at}`, { namespace: "other", txnId: idOf(at) });
  for (let at = 1; at <= 103; at += 1) await send(idOf(at));
  const overview = await engine.observation.overview(
    { namespaces: ["default"], withStaged: true },
    { caller: { identity: "CN=anna", require: () => {} } },
  );
  expect(JSON.stringify(overview)).not.toContain('"other"');
  expect(overview.unlistedTransactions).toBe(3);
});

test("an overview gives no count of transactions that it has not read to the end", async () => {
  const { engine, send } = site();
  for (let at = 0; at < 2_001; at += 1) await send(idOf(at));
  const overview = await engine.observation.overview({ withStaged: true });
  expect(overview.moreTransactions).toBe(true);
  expect(overview.unlistedTransactions).toBeUndefined();
});

test("the confirmation of a release also counts staged keys that the filter hides", async () => {
  const { stage, type, driver } = site();
  for (const key of ["order", "stock"]) await stage(key, { txnId: idOf(1) });
  await type("2", "/order\r", "R");
  expect(driver.state.overlay).toMatchObject({ action: { kind: "release", count: 2 } });
});

test("a transaction's page shows the failure to read its record", async () => {
  const { engine, stage, type } = site();
  await stage("order", { txnId: idOf(1) });
  vi.spyOn(engine.transactions, "explain").mockRejectedValue(failure("store_corrupt", "damaged"));
  expect(await type("4", "\r")).toContain("store_corrupt");
});
