/** Concurrent enqueues share a call, and each behaves as if it had its own. */
import { describe, expect, onTestFinished, test } from "vitest";
import { failure, LockdApiError } from "../../../src/api/errors.ts";
import { createClient } from "../../../src/index.ts";
import { startRealServer } from "../../support/real-server.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { peek, queueFixture } from "./queue-fixture.ts";

const outcomes = async (calls: Promise<unknown>[]) =>
  (await Promise.allSettled(calls)).map((one) => ("value" in one ? one.value : one.reason));

test("enqueues of one turn make one call for each queue", async () => {
  const { client, verbs } = queueFixture();
  const results = await Promise.all([
    client.enqueue("a", "1"),
    client.enqueue("b", "22"),
    client.enqueue("a", "333", { maxAttempts: 2, correlationId: "mine" }),
    client.enqueue("a", "4444", { namespace: "other" }),
    client.enqueue("a", "55555"),
  ]);
  expect(verbs()).toBe("enqueueMany enqueue enqueue");
  expect(results).toMatchObject([
    { queue: "a", payloadBytes: 1, maxAttempts: 5 },
    { queue: "b", payloadBytes: 2 },
    { queue: "a", payloadBytes: 3, maxAttempts: 2, correlationId: "mine" },
    { queue: "a", payloadBytes: 4, namespace: "other" },
    { queue: "a", payloadBytes: 5 },
  ]);
  expect(new Set(results.map(({ correlationId }) => correlationId)).size).toBe(5);
});

test.each([{ priority: 101 }, { group: false }, { attributes: { n: 1n } }, { attributes: [1] }])(
  "a bad message does not fail its neighbours: %o",
  async (options) => {
    const { client } = queueFixture();
    const calls = [{}, {}, options, {}].map((o) => client.enqueue("q", "m", o as object));
    const failed = (await outcomes(calls)).map((one) => one instanceof Error);
    expect(failed).toEqual([false, false, true, false]);
    expect(await client.dequeueBatch("q", { owner: "w", pageSize: 9, waitMs: 0 })).toHaveLength(3);
  },
);

test.each([{ priority: Infinity }, { maxAttempts: 1.5 }, { maxDeliveries: -Infinity }])(
  "a message that servers and embedded engines may judge differently is sent alone: %o",
  async (options) => {
    const { client, verbs, requests } = queueFixture();
    await outcomes([{}, {}, options].map((own) => client.enqueue("q", "m", own)));
    expect(verbs()).toBe("enqueueMany enqueue");
    expect(requests("enqueueMany")).toMatchObject([{ messages: [{}, {}] }]);
  },
);

test("when the batch fails, each caller has an error of its own", async () => {
  const { client, fail, verbs } = queueFixture();
  fail("enqueueMany", failure("store_unavailable", "gone", { outcomeUnknown: true }));
  const calls = ["x", "y"].map((correlationId) => client.enqueue("q", "m", { correlationId }));
  const errors = await outcomes(calls);
  expect(errors).toMatchObject([
    { code: "store_unavailable", outcomeUnknown: true, status: 503, correlationId: "x" },
    { code: "store_unavailable", outcomeUnknown: true, status: 503, correlationId: "y" },
  ]);
  expect(errors[0]).toBeInstanceOf(LockdApiError);
  expect(verbs()).toBe("enqueueMany");
});

test("a traced program keeps a call for each enqueue", async () => {
  const { client, verbs } = queueFixture({ traceContext: () => undefined } as object);
  await Promise.all([client.enqueue("q", "a"), client.enqueue("q", "b")]);
  expect(verbs()).toBe("enqueue enqueue");
});

test("a buffer may be reused as soon as enqueue has returned", async () => {
  const { client } = queueFixture();
  const buffer = Buffer.from("a");
  const sent = client.enqueue("q", buffer);
  buffer.write("b");
  await sent;
  expect((await peek(client, "q"))?.text).toBe("a");
});

async function served(wire?: "never") {
  const store = new ScriptedStore();
  const server = await startRealServer({ around: () => store });
  const proxy = await TcpProxy.before(server.url);
  const client = createClient({ endpoints: proxy.url, ...(wire && { wire }) });
  onTestFinished(async () => {
    await client.close();
    await proxy.close();
    await server.stop();
  });
  const count = (prefix: string) =>
    [...store.objects.keys()].filter((name) => name.startsWith(prefix)).length;
  await client.queueStats("q");
  await client.queueStats("q");
  return { client, proxy, count };
}

test.each([undefined, "never"] as const)(
  "a batch whose response is lost is stored once, with one key (wire: %s)",
  async (wire) => {
    const { client, proxy, count } = await served(wire);
    proxy.loseNext();
    const results = await Promise.all(["a", "b", "c"].map((text) => client.enqueue("q", text)));
    expect(results.map(({ duplicate }) => duplicate)).toEqual([false, false, false]);
    expect([proxy.faults, count("m/"), count("d/")]).toEqual([1, 3, 1]);
  },
);

describe.each([undefined, "never"] as const)("when a refusal is lost (wire: %s)", (wire) => {
  test.each([
    [{ priority: 101 }, "invalid_queue_option"],
    [{ attributes: { text: "x".repeat(3_000) } }, "invalid_body"],
    [{ contentType: "x".repeat(200) }, "invalid_body"],
  ])("only the bad message of a batch fails, and for certain: %#", async (bad, code) => {
    const { client, proxy, count } = await served(wire);
    proxy.loseNext();
    const calls = [{}, bad, {}].map((options) => client.enqueue("q", "m", options));
    const stored = { duplicate: false };
    expect(await outcomes(calls)).toMatchObject([stored, { code, outcomeUnknown: false }, stored]);
    expect([proxy.faults, count("m/")]).toEqual([1, 2]);
  });

  test("a bad message far into the batch also fails alone", async () => {
    const { client, proxy, count } = await served(wire);
    proxy.loseNext();
    const good = Array.from({ length: 10 }, () => client.enqueue("q", "m"));
    const bad = client.enqueue("q", "m", { contentType: "x".repeat(200) });
    await expect(bad).rejects.toMatchObject({ code: "invalid_body", outcomeUnknown: false });
    await Promise.all(good);
    expect([proxy.faults, count("m/")]).toEqual([1, 10]);
  });
});

test.each([undefined, "never"] as const)(
  "an enqueue whose response is lost is no duplicate of itself (wire: %s)",
  async (wire) => {
    const { client, proxy, count } = await served(wire);
    const repeated = async (options: object): Promise<boolean> => {
      proxy.loseNext();
      return (await client.enqueue("q", "m", options)).duplicate;
    };
    expect(await repeated({})).toBe(false);
    expect(await repeated({ dedupeKey: "a" })).toBe(false);
    expect(await repeated({ dedupeKey: "a" })).toBe(true);
    const named = { dedupeKey: "b", correlationId: "mine" };
    expect(await repeated(named)).toBe(false);
    expect((await client.enqueue("q", "m", named)).duplicate).toBe(true);
    expect([proxy.faults, count("m/")]).toEqual([4, 3]);
  },
);

test("with dedupeKey: false a batch has no key, and is not repeated", async () => {
  const { client, proxy, count } = await served();
  proxy.loseNext();
  const calls = ["a", "b"].map((text) => client.enqueue("q", text, { dedupeKey: false }));
  expect(await outcomes(calls)).toMatchObject([{ outcomeUnknown: true }, { outcomeUnknown: true }]);
  expect([count("m/"), count("d/")]).toEqual([2, 0]);
});

test("an abort, a time limit or a wrong correlation id concerns only its own call", async () => {
  const { client, count } = await served();
  const stop = new AbortController();
  const own = [{ signal: stop.signal }, { timeoutMs: -1 }, { correlationId: "\n" }];
  const calls = [{}, ...own, {}].map((o) => client.enqueue("q", "m", o));
  stop.abort("stop");
  const refused = { code: "invalid_option" };
  const stored = { duplicate: false };
  expect(await outcomes(calls)).toMatchObject([stored, "stop", refused, refused, stored]);
  expect(count("m/")).toBe(2);
});

test("close sends the enqueues that were made before it", async () => {
  const { client, count } = await served();
  await Promise.all([client.enqueue("q", "a"), client.enqueue("q", "b"), client.close()]);
  expect(count("m/")).toBe(2);
});
