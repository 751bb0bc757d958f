/** States and payloads that are not UTF-8: never handed over or stored with a replaced character. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { createClient, Document, defineQueue, type Lockd, openLockd } from "../../src/index.ts";
import { call } from "../server/raw-http.ts";
import { type RealServer, startRealServer } from "../support/real-server.ts";

const windows = (text: string): Buffer => Buffer.from(text, "latin1");
const customer = windows('{"name":"Müller"}');
const notText = { code: "not_text" };

let server: RealServer;
beforeAll(async () => {
  server = await startRealServer({});
});
afterAll(() => server.stop());

describe.each(["embedded", "http", "websocket"] as const)("%s", (wire) => {
  async function open(namespace: string): Promise<Lockd> {
    const options = { namespace: `${namespace}-${wire}` };
    const lockd =
      wire === "embedded"
        ? await openLockd({ store: "mem://", ...options })
        : createClient({
            endpoints: server.url,
            disableMtls: true,
            wire: wire === "http" ? "never" : "first",
            ...options,
          });
    onTestFinished(() => lockd.close());
    return lockd;
  }

  const store = (lockd: Lockd) => lockd.withLease("k", (lease) => lease.updateBytes(customer));
  const stored = async (lockd: Lockd) => Buffer.from((await lockd.getBytes("k")) ?? []);

  test("a state is refused as a value, and stays readable and replaceable", async () => {
    const lockd = await open("values");
    await store(lockd);
    for (const read of [
      () => lockd.load("k"),
      () => lockd.modify("k", (state) => state),
      () => lockd.withLease("k", (lease) => lease.load()),
      () => lockd.get("k").then((state) => state.text()),
      () =>
        lockd.acquireForUpdate({ key: "k", owner: "w", ttlMs: 30_000 }, ({ state }) =>
          state.json(),
        ),
      () => lockd.transaction(async (tx) => (await tx.acquire("k")).load()),
      async () => (await Document.from(await lockd.get("k"))).json(),
    ]) {
      await expect(read(), String(read)).rejects.toMatchObject(notText);
    }
    expect(await stored(lockd)).toEqual(customer);
    await lockd.withLease("k", (lease) => lease.save({ name: "Müller" }));
    expect(await lockd.load("k")).toEqual({ name: "Müller" });
  });

  test("modify refuses a state that has arrived since its last commit", async () => {
    const lockd = await open("conflict");
    await lockd.modify("k", () => ({}));
    await store(lockd);
    await expect(lockd.modify("k", (state) => state)).rejects.toMatchObject(notText);
    expect(await stored(lockd)).toEqual(customer);
  });

  test("a mutation keeps the bytes of the other fields", async () => {
    const lockd = await open("mutate");
    await store(lockd);
    await lockd.withLease("k", (lease) => lease.mutate("/visits++"));
    expect(await stored(lockd)).toEqual(windows('{"name":"Müller","visits":1}'));
  });

  test("a typed job dies at once, and its worker takes the next", async () => {
    const lockd = await open("jobs");
    await lockd.enqueue("q", customer);
    await lockd.enqueue("q", Buffer.from('\ufeff{"name":"Müller"}', "utf16le"));
    const first = Promise.withResolvers();
    const group = defineQueue(lockd, "q").work(({ payload }) => first.resolve(payload), {
      onError() {},
    });
    expect(await first.promise).toEqual({ name: "Müller" });
    await group.stop();
    expect(await Array.fromAsync(lockd.queues.deadLetters("q"))).toMatchObject([
      { attempts: 1, lastError: { previous: { message: expect.stringContaining("1252") } } },
    ]);
  });

  test("a string comes back whole, also with U+0000", async () => {
    const lockd = await open("strings");
    await lockd.enqueue("q", "a\0ü");
    await using message = await lockd.dequeue("q", { owner: "w" });
    expect(await message?.payload.text()).toBe("a\0ü");
  });
});

test("the server refuses a request that it would store with a replaced character", async () => {
  const body = windows('{"key":"owned","owner":"Müller","ttl_seconds":30}');
  const { status, json } = await call(`${server.url}/v1/acquire`, { body });
  expect([status, json.error]).toEqual([400, "invalid_body"]);
  expect(json.detail).toContain("Windows-1252");
});
