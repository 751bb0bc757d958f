/** Unique keys over time, against other processes, and with writes whose outcome is unknown. */
import { expect, test } from "vitest";
import { inlinePayloadBytesMax } from "../../../src/api/message-batch.ts";
import type { Delivery, EnqueueRequest } from "../../../src/api/queues.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { garbageDelayMs } from "../../../src/engine/records/garbage.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { identityOf, textOf } from "../../conformance/queue-fixture.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const replace = { replace: true };
const large = (text: string): string => text.padEnd(inlinePayloadBytesMax + 1);

function callsOf({ queues }: Engine) {
  const put = (text: string, request: EnqueueRequest = {}) =>
    queues.enqueue({ queue, unique: "k", ...request }, Buffer.from(text));
  const take = async (request: object = {}): Promise<Delivery> =>
    (await queues.dequeue({ queue, owner: "w", waitSeconds: -1, ...request }))[0] as Delivery;
  return { queues, put, take, text: async () => (await textOf(await take())).trim() };
}

function fixture(exclusive = false) {
  const store = new ScriptedStore({ exclusive });
  const { engine, clock } = testEngine({ store });
  const other = callsOf(testEngine({ store, clock, random: systemRandom() }).engine);
  return { store, clock, engine, other, ...callsOf(engine) };
}

const waiting = { code: "waiting" };

test("each replace starts the delay and the time to live again", async () => {
  const { clock, put, take, text } = fixture(true);
  for (const payload of "abc") {
    await put(payload, { ...replace, delaySeconds: 10, ttlSeconds: 12 });
    await clock.advance(9_000);
    await expect(take()).rejects.toMatchObject(waiting);
  }
  await clock.advance(1_000);
  expect(await text()).toBe("c");
});

test("a message past its time to live holds its key only while it runs", async () => {
  const { clock, put, take, text } = fixture();
  await put("a", { ttlSeconds: 1 });
  await clock.advance(1_000);
  expect(await put("b", { ttlSeconds: 1 })).toMatchObject({ duplicate: false });
  expect(await text()).toBe("b");
  await clock.advance(1_000);
  expect(await put("c")).toMatchObject({ duplicate: true });
  await expect(take()).rejects.toMatchObject(waiting);
});

test("a delivery that was decided just before the expiry keeps a second job out", async () => {
  const { store, clock, put, other } = fixture();
  await put("a", { ttlSeconds: 1 });
  const gate = Promise.withResolvers<void>();
  store.scripts.push({ kind: "wait", until: gate.promise });
  const late = other.take().then(textOf, () => "nothing");
  await clock.advance(1_000);
  await put("b");
  gate.resolve();
  await clock.advance(0);
  expect(await late).not.toBe("a");
});

test("a replace after an expired lease fences its holder out, also of its state", async () => {
  const { store, clock, queues, put, take } = fixture();
  const { messageId } = await put("a");
  const old = await take({ withState: true, visibilityTimeoutSeconds: 1 });
  await clock.advance(2_000);
  expect(await put("b", replace)).toMatchObject({ messageId, replaced: true });
  await expect(queues.ack(identityOf(old))).rejects.toThrow(/lease/);
  const next = await take({ withState: true });
  expect(next.fencingToken).toBeGreaterThan(old.fencingToken);
  expect(next.state?.fencingToken).toBeGreaterThan(old.state?.fencingToken ?? Number.NaN);
  await queues.ack(identityOf(next));
  expect([...store.objects.keys()].filter((name) => name.includes("/state/"))).toEqual([]);
});

test("a replace empties the state that an earlier delivery has committed", async () => {
  const { engine, queues, put, take } = fixture();
  await put("a");
  const old = await take({ withState: true });
  const key = `q/${queue}/state/${old.messageId}`;
  await engine.update({ ...old.state, key }, Buffer.from('{"step":1}'));
  await queues.nack(identityOf(old));
  expect(await engine.get({ key, public: true })).toMatchObject({ exists: true });
  await put("b", replace);
  expect(await engine.get({ key, public: true })).toMatchObject({ exists: false });
});

test("an expired delivery of a transaction, which may commit, gets a successor", async () => {
  const { clock, put, take } = fixture();
  await put("a");
  await take({ txnId: systemRandom().xid(), visibilityTimeoutSeconds: 1 });
  await clock.advance(2_000);
  expect(await put("b", replace)).toMatchObject({ duplicate: false });
});

test("a successor waits, without reads, until a cancelled job's lease ends", async () => {
  const { store, clock, queues, put, take } = fixture(true);
  const { messageId } = await put("a");
  await take({ visibilityTimeoutSeconds: 10 });
  await put("b", replace);
  await queues.cancel({ queue, messageId });
  let got = "";
  void take({ waitSeconds: 60 }).then(async (delivery) => {
    got = await textOf(delivery);
  });
  await clock.advance(9_000);
  expect(await queues.stats({ queue })).toMatchObject({ pendingCandidates: 0 });
  const { gets } = store;
  await clock.advance(500);
  expect([got, store.gets]).toEqual(["", gets]);
  await clock.advance(2_000);
  expect(got).toBe("b");
});

test("a waiting consumer gets no successor in the write of its enqueue", async () => {
  const { clock, put, take } = fixture(true);
  await put("a");
  await take({ visibilityTimeoutSeconds: 600 });
  const second = take({ waitSeconds: 5 }).catch((error: unknown) => error);
  await clock.advance(100);
  await put("b", replace);
  await clock.advance(10_000);
  expect(await second).toMatchObject(waiting);
});

test("a consumer that opened the old payload gets the new", async () => {
  const { store, put, text, other } = fixture();
  await put(large("old"));
  store.scripts.push({ kind: "after", rival: () => other.put(large("new"), replace) });
  expect(await text()).toBe("new");
});

test("a large payload follows its message, and no object is left over", async () => {
  const { store, clock, put, other } = fixture();
  const owners = async () => {
    await clock.advance(2 * garbageDelayMs);
    return [...store.streams.keys()].map((name) => name.split("/")[3]).sort();
  };
  const { messageId } = await put(large("a"));
  await put(large("b"));
  await put(large("c"), replace);
  expect(await owners()).toEqual([messageId]);
  // The message starts to run after the payload has been copied for it.
  store.scripts.push({ kind: "after", rival: () => other.take() });
  const successor = await put(large("d"), replace);
  expect(await owners()).toEqual([messageId, successor.messageId]);
});

test.each(["lose-response", "lose-request", "land-late"] as const)(
  "a replace finds out what became of its write: %s",
  async (kind) => {
    const { store, put, take, text } = fixture();
    const { messageId } = await put("a");
    store.scripts.push({ kind });
    expect(await put("b", replace)).toMatchObject({ messageId, replaced: true });
    expect(await text()).toBe("b");
    await expect(take()).rejects.toMatchObject(waiting);
  },
);

test.each([
  [undefined, { outcomeUnknown: true }],
  ["repeat", { replaced: true }],
])("a replace whose response is lost leaves a later one alone: key %s", async (dedupeKey, end) => {
  const { store, clock, put, text, other } = fixture();
  await put("a");
  const gate = Promise.withResolvers<void>();
  store.scripts.push({ kind: "respond-late", until: gate.promise, isLost: true });
  const lost = put("b", { ...replace, dedupeKey }).catch((error: unknown) => error);
  await clock.advance(0);
  await other.put("c", replace);
  gate.resolve();
  expect(await lost).toMatchObject(end);
  expect(await text()).toBe("c");
});

test("only a message with a unique key has the format that 0.3.0 refuses", async () => {
  const { store, put } = fixture();
  const sent = [await put("a"), await put("b", { unique: undefined })];
  const records = sent.map(({ messageId }) => store.objects.get(`m/default/jobs/${messageId}`));
  expect(records.map((one) => one?.bytes[2])).toEqual([3, 1]);
});
