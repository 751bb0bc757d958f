/** Failures that the sweep of outages lacks: slow calls, bodies that break off, and bursts. */
import { expect, onTestFinished, test } from "vitest";
import { lanePlaces } from "../../../src/client/transports/http/call-places.ts";
import { createClient } from "../../../src/index.ts";
import { SystemClock } from "../../../src/platform/clock.ts";
import type { Monotonic } from "../../../src/ports/clock.ts";
import { startRealServer } from "../../support/real-server.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";

/** No wait for a restart ends on this clock, so a call that ends has not waited. */
class StandingClock extends SystemClock {
  override monotonicMs(): Monotonic {
    return 0 as Monotonic;
  }
}

const large = "x".repeat(4_000_000);
const take = { owner: "w", waitMs: 0 };

async function fixture() {
  const server = await startRealServer({});
  const proxy = await TcpProxy.before(server.url);
  const client = createClient({ endpoints: proxy.url, wire: "never", clock: new StandingClock() });
  const direct = createClient({ endpoints: server.url });
  onTestFinished(async () => {
    await Promise.all([client.close(), direct.close()]);
    await proxy.close();
    await server.stop();
  });
  const cut = (): void => {
    proxy.serverUrl = undefined;
    proxy.reset();
  };
  const heal = (): void => {
    proxy.serverUrl = server.url;
  };
  /** Lets only the beginning of the next response through. */
  const stallBody = (): void => {
    let bytes = 0;
    proxy.decide = (direction, chunk) => {
      if (direction === "response") bytes += chunk.length;
      return bytes > large.length / 4 ? "stall" : undefined;
    };
  };
  const deadLetters = async () => (await Array.fromAsync(direct.queues.deadLetters("jobs"))).length;
  return { server, proxy, client, direct, cut, heal, stallBody, deadLetters };
}

test("a commit does not wait after a state has broken off", async () => {
  const { client, direct, cut, stallBody } = await fixture();
  await direct.modify("prices", () => large);
  const lease = await client.acquire("anna");
  await lease.save(90);
  stallBody();
  const prices = await client.get("prices");
  cut();
  await expect(prices.json()).rejects.toMatchObject({ code: "truncated" });
  await expect(lease.release()).rejects.toMatchObject({ code: "transport" });
});

test("the error of such a commit names the key, the cause and the next step", async () => {
  const { proxy, client } = await fixture();
  const lease = await client.acquire("anna");
  await lease.save(90);
  await proxy.close();
  await until(() => expect(client.get("prices")).rejects.toThrow("ECONNREFUSED"));
  await expect(lease.release()).rejects.toMatchObject({
    code: "transport",
    outcomeUnknown: false,
    message: expect.stringMatching(/no connection.*"anna" has committed nothing.*release it again/),
  });
});

test("a payload that breaks off costs its job no attempt", async () => {
  const { proxy, client, direct, cut, heal, stallBody, deadLetters } = await fixture();
  await direct.enqueue("jobs", large, { maxAttempts: 1 });
  stallBody();
  const message = await client.dequeue("jobs", { owner: "w" });
  cut();
  const cause = await message?.payload.text().catch((error: unknown) => error);
  // The server is back for the second request.
  proxy.decide = () => {
    proxy.decide = () => undefined;
    return "reset";
  };
  heal();
  await message?.nack({ error: new Error("the job has failed", { cause }), delayMs: 1 });
  expect(await deadLetters()).toBe(0);
  expect(await direct.dequeue("jobs", { owner: "w" })).toMatchObject({ failureAttempts: 0 });
});

test("a job whose call is only too slow uses up its attempts", async () => {
  const { proxy, client, direct, deadLetters } = await fixture();
  await direct.enqueue("jobs", {}, { maxAttempts: 1 });
  const message = await client.dequeue("jobs", take);
  proxy.decide = () => "stall";
  await expect(client.get("prices", { timeoutMs: 50 })).rejects.toMatchObject({ code: "timeout" });
  proxy.decide = () => undefined;
  await message?.nack();
  expect(await deadLetters()).toBe(1);
});

test("so it does if the slow call has also tried a server that is away", async () => {
  const { proxy, direct, deadLetters } = await fixture();
  const closed = await TcpProxy.before();
  await closed.close();
  const endpoints = [proxy.url, closed.url];
  await using client = createClient({ endpoints, shuffle: false, wire: "never" });
  await direct.enqueue("jobs", {}, { maxAttempts: 1 });
  const message = await client.dequeue("jobs", take);
  proxy.decide = () => "stall";
  const error = await client.get("prices", { timeoutMs: 400 }).catch((thrown: unknown) => thrown);
  proxy.decide = () => undefined;
  await message?.nack({ error });
  expect(await deadLetters()).toBe(1);
});

test("a refusal before the last response does not excuse a call that is too slow", async () => {
  const { server, proxy, client, direct, deadLetters } = await fixture();
  await direct.enqueue("jobs", {}, { maxAttempts: 1 });
  const message = await client.dequeue("jobs", take);
  server.lockd.beginDrain(0);
  await expect(client.tryAcquire("anna")).rejects.toMatchObject({ code: "shutdown_draining" });
  await client.get("prices");
  proxy.decide = () => "stall";
  await expect(client.get("prices", { timeoutMs: 50 })).rejects.toMatchObject({ code: "timeout" });
  proxy.decide = () => undefined;
  await message?.nack();
  expect(await deadLetters()).toBe(1);
});

test("a nack costs no attempt if the call ahead of it outlasts the outage", async () => {
  const { proxy, client, direct, deadLetters } = await fixture();
  await direct.enqueue("jobs", {}, { maxAttempts: 1 });
  const message = await client.dequeue("jobs", take);
  // Each request is sent before its connection breaks, so the client sees no refusal.
  proxy.decide = () => "reset";
  await expect(client.get("prices")).rejects.toMatchObject({ code: "transport" });
  const { faults } = proxy;
  const settling = Promise.all([message?.extend(), message?.nack()]);
  await until(() => proxy.faults > faults + 1);
  proxy.decide = () => undefined;
  await settling;
  expect(await deadLetters()).toBe(0);
});

test("after an outage, the next delivery's nack by ids counts", async () => {
  const { proxy, client, direct, cut, heal, deadLetters } = await fixture();
  await direct.enqueue("jobs", {}, { maxAttempts: 1 });
  const nackNext = async (before = async () => {}): Promise<void> => {
    const message = await client.dequeue("jobs", { owner: "w" });
    await before();
    if (message !== null) await client.queues.nack(message);
  };
  await nackNext(async () => {
    cut();
    await expect(client.get("prices")).rejects.toMatchObject({ code: "transport" });
    const { faults } = proxy;
    proxy.decide = () => (proxy.faults < faults + 2 ? "reset" : undefined);
    heal();
  });
  expect(await deadLetters()).toBe(0);
  await nackNext();
  expect(await deadLetters()).toBe(1);
});

test("a commit does not wait after a wait for a job has ended in an outage", async () => {
  const { proxy, client, direct } = await fixture();
  await direct.queues.setKeep("jobs", 60_000);
  const { messageId } = await direct.enqueue("jobs", {});
  const lease = await client.acquire("anna");
  await lease.save(90);
  proxy.decide = (_direction, chunk) => (chunk.includes('"wait_seconds":2') ? "reset" : undefined);
  const limit = new AbortController();
  const waiting = client.queues.wait("jobs", messageId, limit.signal);
  await until(() => proxy.faults > 1);
  proxy.decide = () => "reset";
  limit.abort(new Error("too late"));
  await expect(waiting).rejects.toThrow("too late");
  await expect(lease.release()).rejects.toMatchObject({ code: "transport" });
});

test("a failure counts again once a server has responded", async () => {
  const { client, direct, cut, heal, deadLetters } = await fixture();
  await direct.enqueue("jobs", {}, { maxAttempts: 1 });
  const message = await client.dequeue("jobs", take);
  cut();
  await expect(client.get("prices")).rejects.toMatchObject({ code: "transport" });
  heal();
  await client.get("prices");
  await message?.nack();
  expect(await deadLetters()).toBe(1);
});

test("a commit after a failure does not queue behind releases that wait", async () => {
  const { client, direct, cut, heal } = await fixture();
  const keys = Array.from({ length: lanePlaces.http + 1 }, (_, at) => `lock-${at}`);
  const locks = await Promise.all(keys.map((key) => client.acquire(key)));
  const lease = await client.acquire("anna");
  await lease.save(90);
  cut();
  await expect(client.get("prices")).rejects.toMatchObject({ code: "transport" });
  const releasing = Promise.all(locks.map((lock) => lock.release()));
  await expect(lease.release()).rejects.toMatchObject({ code: "transport" });
  heal();
  await releasing;
  expect(await direct.loadOr("anna", null)).toBeNull();
  // The program can still decide that its changes are complete.
  await until(() => client.describe("anna"));
  await lease.release();
  expect(await direct.load("anna")).toBe(90);
});
