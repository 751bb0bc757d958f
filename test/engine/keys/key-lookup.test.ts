/** In the namespace `orders`, the text `orders/7` can name two keys: `7` and `orders/7`. */
import { expect, test } from "vitest";
import type { AcquireResult } from "../../../src/api/keys.ts";
import type { ChangesRequest } from "../../../src/api/observation.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { participant, roles } from "../../features/islands/engine/consensus/steps.ts";
import { Islands } from "../../support/islands.ts";
import { testEngine } from "../../support/test-engine.ts";

const namespace = "orders";
const address = { namespace, key: "orders/7" };
const txnId = "d0000000000000000010";

/** The spellings by which an acquire takes each of the two. */
const short = "orders/7";
const long = "/orders/7";

/** The lease, under the text that names both keys. */
async function take(engine: Engine, key: string, fields = {}): Promise<AcquireResult> {
  const request = { namespace, key, owner: key, blockSeconds: -1, ...fields };
  return { ...(await engine.acquire(request)), ...address };
}

async function save(engine: Engine, key: string): Promise<void> {
  const lease = await engine.acquire({ namespace, key, owner: key });
  await engine.update({ ...lease, release: "commit" }, Buffer.from(JSON.stringify(key)));
}

async function load(engine: Engine, key = address.key): Promise<string | undefined> {
  const { exists, body } = await engine.get({ namespace, key, public: true });
  return exists ? JSON.parse(Buffer.from(body as Uint8Array).toString()) : undefined;
}

test("a read takes the key as it is spelled for as long as that has data", async () => {
  const { engine } = testEngine();
  await save(engine, short);
  const lease = await take(engine, long);
  expect(await load(engine)).toBe(short);
  expect(await load(engine, long)).toBeUndefined();
  expect(await engine.status(address)).toMatchObject({ owner: long });
  await engine.update({ ...lease, release: "commit" }, Buffer.from('"spelled"'));
  expect([await load(engine), await load(engine, "7")]).toEqual(["spelled", short]);
  const next = await take(engine, long);
  await engine.remove(next);
  await engine.release(next);
  expect(await load(engine)).toBe(short);
});

test("a state and the attachments beside it are read from one key", async () => {
  const { engine } = testEngine();
  const lease = await take(engine, short);
  await engine.attachments.attach({ ...lease, name: "a" }, Buffer.from("1"));
  await engine.release(lease);
  await save(engine, long);
  expect((await engine.attachments.list({ ...address, public: true })).attachments).toEqual([]);
});

test("a call with a lease reaches the key of that lease, also after its end", async () => {
  const { engine, clock } = testEngine();
  const leases = [await take(engine, short), await take(engine, long)];
  for (const lease of [...leases, ...leases]) {
    const body = Buffer.from(JSON.stringify(lease.owner));
    const result = await engine.update({ ...lease, release: "commit" }, body);
    expect(result).toMatchObject({ newVersion: 1, released: true });
  }
  expect([await load(engine, "7"), await load(engine, long)]).toEqual([short, long]);
  const lost = await take(engine, short);
  await engine.update(lost, Buffer.from("1"));
  await clock.advance(60_000);
  await take(engine, short);
  expect(await engine.release(lost)).toEqual({ released: true, lost: true });
});

async function watchedKeys(engine: Engine, request: ChangesRequest): Promise<string[]> {
  const stream = await engine.observation.changes({ namespace, ...request });
  for (const key of [short, long, "8", long]) await save(engine, key);
  const keys: string[] = [];
  for await (const { kind, key = "" } of stream) {
    if (kind === "state_committed") keys.push(key);
    if (keys.filter((one) => one === "orders/7").length === 2) break;
  }
  return keys;
}

test.each([{ key: "orders/7" }, { prefix: "orders/7" }])(
  "a watch of %j follows both keys, unless the spelled one has data",
  async (request) => {
    const { engine } = testEngine();
    expect(await watchedKeys(engine, request)).toEqual(["7", "orders/7", "orders/7"]);
    expect(await watchedKeys(engine, request)).toEqual(["orders/7", "orders/7"]);
  },
);

test("a participant is the key that its transaction holds", async () => {
  const { engine } = testEngine();
  await take(engine, long);
  await take(engine, short, { txnId });
  await engine.transactions.decide({ txnId, state: "commit", participants: [address] });
  expect(await engine.status({ namespace, key: "7" })).toMatchObject({ held: false });
  expect(await engine.status({ namespace, key: long })).toMatchObject({ held: true });
});

test("a prepare does not take the key that is still held for the one that was lost", async () => {
  const { engine, clock } = testEngine();
  await take(engine, long, { txnId, ttlSeconds: 1 });
  await take(engine, short, { txnId, ttlSeconds: 600 });
  await clock.advance(5_000);
  await take(engine, long);
  const prepare = { txnId, state: "pending", decider: "db", participants: [address] };
  await expect(engine.transactions.decide(prepare)).rejects.toMatchObject({ code: "txn_conflict" });
});

test.each(["leader", "other"] as const)(
  "each island reads its participants by its own rules, when the %s is asked",
  async (role) => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const asked = (await roles(fixture))[role];
    await fixture.run(fixture.engine("b1").queries.setNamespaceConfig({ keys: "exact" }));
    const request = { txnId: fixture.txnId(), txnLocal: false, owner: "w", ttlSeconds: 600 };
    const participants = ["a1", "b1"].flatMap((server) =>
      ["Restore", "default/7"].map((key) => ({ server, ...participant(server, key) })),
    );
    for (const { server, key } of participants) {
      await fixture.run(fixture.engine(server).acquire({ ...request, key }));
    }
    const commit = { txnId: request.txnId, txnLocal: false, state: "commit", participants };
    await fixture.run(fixture.engine(asked).transactions.decide(commit));
    for (const { server, key } of participants) {
      const status = await fixture.run(fixture.engine(server).status({ key }));
      expect(status).toMatchObject({ held: false, fencingToken: 1 });
    }
  },
);
