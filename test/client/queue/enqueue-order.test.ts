/** One client's enqueues for one unique key or group take effect in the order of its calls. */
import { expect, test, vi } from "vitest";
import { failure } from "../../../src/api/errors.ts";
import type { Queues } from "../../../src/api/queues.ts";
import type { SessionOptions } from "../../../src/client/calls/client-options.ts";
import { clientOver } from "../../../src/client/client.ts";
import { untilAborted } from "../../../src/platform/pause.ts";
import { settled } from "../../support/manual-clock.ts";
import { testEngine } from "../../support/test-engine.ts";

interface Request {
  /** The first letter of each payload. */
  readonly letters: string;
  /** Lets it reach the engine, or fails it. */
  readonly end: (error?: Error) => void;
}

/** A client whose enqueues stay on their way until the test ends them. */
function slowClient(options: SessionOptions = {}) {
  const { engine, clock } = testEngine();
  const queues: Queues = engine.queues;
  const enqueue = queues.enqueue.bind(queues);
  const enqueueMany = queues.enqueueMany.bind(queues);
  const onItsWay: Request[] = [];
  const travel = (payloads: readonly unknown[], signal: AbortSignal | undefined) => {
    const letters = payloads.map((payload) => String(payload)[0]).join("");
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    onItsWay.push({ letters, end: (error) => (error ? reject(error) : resolve()) });
    return untilAborted(promise, signal);
  };
  vi.spyOn(queues, "enqueue").mockImplementation(async (request, payload, call) => {
    await travel([payload], call?.signal);
    return await enqueue(request, payload, call);
  });
  vi.spyOn(queues, "enqueueMany").mockImplementation(async (request, call) => {
    await travel(request.messages?.map(({ payload }) => payload) ?? [], call?.signal);
    return await enqueueMany(request, call);
  });
  /** The requests that have been sent by now. */
  const sent = async (): Promise<Request[]> => {
    await settled();
    await settled();
    return onItsWay.splice(0);
  };
  /** Ends the requests in rounds until none follows, and says which travelled together. */
  const rounds = async (): Promise<string[]> => {
    const all: string[] = [];
    for (let round = await sent(); round.length > 0; round = await sent()) {
      all.push(round.map(({ letters }) => letters).join(" "));
      for (const { end } of round.toReversed()) end();
    }
    return all;
  };
  return { client: clientOver(() => engine, { clock, ...options }), clock, queues, sent, rounds };
}

const large = (letter: string): string => letter.repeat(20_000);
const traced = { traceContext: () => undefined } as SessionOptions;
const replace = { unique: "k", replace: true };

test.each([{}, { traceContext: () => undefined }])("the latest replace wins: %o", async (own) => {
  const { client, rounds } = slowClient(own as SessionOptions);
  for (const payload of [large("a"), large("b"), "c"]) void client.enqueue("q", payload, replace);
  expect(await rounds()).toEqual(["a", "b", "c"]);
  expect(await (await client.dequeue("q", { owner: "w" }))?.payload.text()).toBe("c");
});

test("only batches that share a key or group wait for each other", async () => {
  const { client, rounds } = slowClient();
  void client.enqueue("q", large("a"), { group: "g" });
  void client.enqueue("q", large("b"), { group: "other" });
  void client.enqueue("q", large("c"), { unique: "g" });
  void client.enqueue("q", large("d"));
  void client.enqueue(" Q", large("e"), { group: "g " });
  void client.enqueue("r", large("f"), { group: "g" });
  expect(await rounds()).toEqual(["a b c d f", "e"]);
});

test("small enqueues stay gathered, and those of later turns join a batch that waits", async () => {
  const { client, sent, rounds } = slowClient();
  for (const letter of "ab") void client.enqueue("q", letter, { group: "g" });
  const [first] = await sent();
  expect(first?.letters).toBe("ab");
  void client.enqueue("q", "c", { group: "g" });
  expect(await sent()).toEqual([]);
  void client.enqueue("q", "d", { group: "g", unique: "k" });
  expect(await sent()).toEqual([]);
  void client.enqueue("q", large("e"), replace);
  expect(await sent()).toEqual([]);
  first?.end();
  expect(await rounds()).toEqual(["cd", "e"]);
});

test("a batch that shares names with two others waits for both", async () => {
  const { client, sent, rounds } = slowClient();
  void client.enqueue("q", large("a"), { group: "g" });
  void client.enqueue("q", large("b"), replace);
  void client.enqueue("q", "c", { group: "g" });
  const [a, b] = await sent();
  void client.enqueue("q", "d", { ...replace, group: "g" });
  await sent();
  a?.end();
  expect(await rounds()).toEqual(["c"]);
  b?.end();
  expect(await rounds()).toEqual(["d"]);
});

test("enqueueMany takes its place among the enqueues of its turn", async () => {
  const { client, rounds } = slowClient();
  void client.enqueue("q", "a", { group: "g" });
  void client.enqueueMany("q", [{ payload: large("b") }, { payload: "c" }], { group: "g" });
  void client.enqueue("q", "d", { group: "g" });
  expect(await rounds()).toEqual(["a", "b", "c", "d"]);
});

test("the messages of a refused batch keep their order", async () => {
  const { client, rounds } = slowClient();
  void client.enqueue("q", "a", replace);
  client.enqueue("q", "x", { priority: 101 }).catch(() => {});
  void client.enqueue("q", "b", replace);
  void client.enqueue("q", large("c"), replace);
  expect(await rounds()).toEqual(["axb", "a x", "b", "c"]);
});

test("an enqueue that fails or stays unknown neither fails nor blocks later ones", async () => {
  const { client, sent, rounds } = slowClient();
  const many = [..."ab"].map((letter) => ({ payload: large(letter) }));
  const calls = Promise.allSettled([
    client.enqueueMany("q", many, { group: "g" }),
    client.enqueue("q", large("c"), { group: "g" }),
    client.enqueue("q", "d", { group: "g" }),
  ]);
  (await sent())[0]?.end(failure("store_full", "full"));
  (await sent())[0]?.end(failure("store_unavailable", "gone", { outcomeUnknown: true }));
  expect(await rounds()).toEqual(["d"]);
  expect((await calls).map(({ status }) => status)).toEqual(["rejected", "rejected", "fulfilled"]);
});

test("an enqueue that gives up its wait was not sent, and lets no later one overtake", async () => {
  const { client, clock, sent, rounds } = slowClient();
  const stop = new AbortController();
  void client.enqueue("q", large("a"), replace);
  const errors = [{ signal: stop.signal }, { timeoutMs: 100 }].map((own) =>
    client.enqueue("q", "x", { ...replace, ...own }).catch((error: unknown) => error),
  );
  void client.enqueue("q", "b", replace);
  const [first] = await sent();
  stop.abort();
  await clock.advance(100);
  expect(await errors[0]).toBe(stop.signal.reason);
  expect(stop.signal.reason).not.toHaveProperty("outcomeUnknown");
  expect(await errors[1]).toMatchObject({ code: "timeout", outcomeUnknown: false });
  expect(await sent()).toEqual([]);
  first?.end();
  expect(await rounds()).toEqual(["b"]);
});

test("an enqueue that is aborted on its way fails with outcomeUnknown", async () => {
  const { client, sent } = slowClient();
  const stops = [1, 2, 3].map(() => new AbortController());
  const [alone, together, many] = stops.map(({ signal }) => ({ signal }));
  const calls = Promise.allSettled([
    client.enqueue("q", "a", alone),
    client.enqueue("q", "b", together),
    client.enqueue("q", "c", together),
    client.enqueueMany("q", [{ payload: "d" }], many),
  ]);
  expect(await sent()).toHaveLength(3);
  for (const stop of stops) stop.abort();
  const reason = { name: "AbortError", outcomeUnknown: true };
  expect(await calls).toMatchObject([{ reason }, { reason }, { reason }, { reason }]);
});

test("close sends the enqueues that wait for earlier ones", async () => {
  const { client, rounds } = slowClient();
  const calls = [..."ab"].map((letter) => client.enqueue("q", large(letter), replace));
  const closed = client.close();
  expect(await rounds()).toEqual(["a", "b"]);
  await Promise.all([...calls, closed]);
});

/** A client whose first enqueue of a group is on its way. `add` gives a result or an error. */
async function busyGroup(options: SessionOptions = {}) {
  const slow = slowClient(options);
  const add = (payload: string, own: object = {}) =>
    slow.client.enqueue("q", payload, { group: "g", ...own }).catch((error: unknown) => error);
  void add("a");
  const [first] = await slow.sent();
  return { ...slow, add, free: () => first?.end() };
}

test("calls with any limits share a request, and each gets its own results", async () => {
  const { client, add, free, rounds } = await busyGroup();
  const calls = [
    add("b", { timeoutMs: 100, correlationId: "of-b" }),
    client.enqueueMany("q", [{ payload: "c" }, { payload: "d" }], { group: "g" }),
    add("e", { signal: new AbortController().signal }),
  ];
  await settled();
  free();
  expect(await rounds()).toEqual(["bcde"]);
  const queued = (await Array.fromAsync(client.queues.peek("q"))).slice(1);
  const results = (await Promise.all(calls)).flat();
  expect(results).toMatchObject(queued.map(({ messageId }) => ({ messageId })));
  expect(results[0]).toMatchObject({ correlationId: "of-b" });
});

test("a timeout or abort in a shared request ends only its own call", async () => {
  const { add, free, clock, sent, rounds } = await busyGroup();
  const stop = new AbortController();
  const calls = [add("b", { signal: stop.signal }), add("c"), add("d", { timeoutMs: 100 })];
  await sent();
  free();
  const [shared] = await sent();
  void add("e");
  stop.abort();
  await clock.advance(100);
  expect(await calls[0]).toBe(stop.signal.reason);
  expect(stop.signal.reason).toMatchObject({ outcomeUnknown: true });
  expect(await calls[2]).toMatchObject({ code: "timeout", outcomeUnknown: true });
  expect(await sent()).toEqual([]);
  shared?.end();
  expect(await rounds()).toEqual(["e"]);
  expect(await calls[1]).toHaveProperty("messageId");
});

test("a shared request that nobody waits for is given up", async () => {
  const { client, add, free, clock, sent, rounds } = await busyGroup();
  for (const timeoutMs of [100, 200]) void add("x", { timeoutMs });
  await sent();
  free();
  const [shared] = await sent();
  void add("b");
  await clock.advance(200);
  shared?.end();
  expect(await rounds()).toEqual(["b"]);
  expect(await Array.fromAsync(client.queues.peek("q"))).toHaveLength(2);
});

test("a wrong message in a shared request is found by halving, and fails alone", async () => {
  const { add, free, sent, rounds } = await busyGroup(traced);
  const calls = [..."bxcdefgh"].map((one) => add(one, one === "x" ? { priority: 101 } : {}));
  await sent();
  free();
  expect(await rounds()).toEqual(["bxcdefgh", "b", "xcde", "x", "cd", "e", "fgh"]);
  expect((await Promise.all(calls)).filter((one) => one instanceof Error)).toEqual([
    await calls[1],
  ]);
});

test("a call that gives up after a refused request is not sent again", async () => {
  const { add, free, clock, sent, rounds } = await busyGroup(traced);
  const calls = [add("x", { priority: 101 }), add("b"), add("c", { timeoutMs: 100 }), add("d")];
  free();
  (await sent())[0]?.end();
  await settled();
  await clock.advance(100);
  expect(await calls[2]).toMatchObject({ code: "timeout", outcomeUnknown: false });
  expect(await rounds()).toEqual(["x", "bd"]);
});

test("a shared request holds one batch, and no call that must not be repeated", async () => {
  const { add, free, rounds } = await busyGroup(traced);
  for (let count = 0; count < 200; count += 1) void add("b");
  void add("c", { dedupeKey: false });
  for (let count = 0; count < 20; count += 1) void add("d".repeat(8_000));
  free();
  expect((await rounds()).map(({ length }) => length)).toEqual([124, 76, 1, 14, 6]);
});

test("a later batch of enqueueMany shares no request before its first has ended", async () => {
  const { client, add, free, sent, rounds } = await busyGroup();
  void add("b");
  const messages = [{ payload: large("x") }, { payload: "y", group: "g" }];
  const many = client.enqueueMany("q", messages).catch((error: unknown) => error);
  const [first] = await sent();
  free();
  expect(await rounds()).toEqual(["b"]);
  first?.end(failure("store_full", "full"));
  expect(await many).toMatchObject({ code: "store_full", enqueued: 0 });
  expect(await rounds()).toEqual([]);
});

test("an aborted enqueueMany does not deny a batch that a shared request stored", async () => {
  const { client, queues, add, free, sent } = await busyGroup();
  const stop = new AbortController();
  void add("b");
  await sent();
  const messages = [{ payload: "x", group: "g" }, { payload: large("y") }];
  const many = client.enqueueMany("q", messages, { signal: stop.signal }).catch((error) => error);
  free();
  const [shared] = await sent();
  expect(shared?.letters).toBe("bx");
  // The transport knows that it has sent nothing of this call's own.
  vi.mocked(queues.enqueue).mockImplementation(async (_request, _payload, call) => {
    Object.assign(Object(call).sending, { isAtServer: true });
    stop.abort();
    throw stop.signal.reason;
  });
  shared?.end();
  expect(await many).toMatchObject({ name: "AbortError", outcomeUnknown: true });
});

test("after a refused request, unrelated groups do not wait for each other", async () => {
  const { client, rounds } = slowClient(traced);
  void client.enqueueMany(
    "q",
    [..."abcd"].map((group) => ({ payload: "-", group })),
  );
  client.enqueue("q", "x", { group: "a", priority: 101 }).catch(() => {});
  for (const group of "bcd") void client.enqueue("q", group, { group });
  expect(await rounds()).toEqual(["----", "xbcd", "x b c d"]);
});
