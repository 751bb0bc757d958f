/** The consumer runtime. */
import { describe, expect, test } from "vitest";
import { apiErrorOf, failure, LockdConfigError } from "../../../src/api/errors.ts";
import { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import type {
  ConsumerConfig,
  ConsumerContext,
  ConsumerFailure,
} from "../../../src/client/consumers/consumer-types.ts";
import { restartPauseMs, restartPolicy } from "../../../src/client/queue/retry-pauses.ts";
import { advanceUntil, peek, queueFixture } from "../queue/queue-fixture.ts";
import { failureOf } from "../transports/http/http-fixture.ts";

const forbidden = apiErrorOf("namespace_forbidden", "no", { status: 403 });
const broken = apiErrorOf("internal_error", "oops", { status: 500 });

describe("handlers", () => {
  test("contexts share the getter of their signal, which acts as a plain property", async () => {
    const fixture = queueFixture();
    await fixture.client.enqueueMany("q", [{ payload: "a" }, { payload: "b" }]);
    const contexts: ConsumerContext[] = [];
    await using _group = startConsumers(fixture.client, [
      { queue: "q", handler: (context) => void contexts.push(context) },
    ]);
    await advanceUntil(fixture, () => contexts.length === 2);
    const getters = contexts.map(
      (context) => Object.getOwnPropertyDescriptor(context, "signal")?.get,
    );
    expect(getters[0]).toBe(getters[1]);
    expect(contexts[0]?.signal).not.toBe(contexts[1]?.signal);
    for (const context of contexts) {
      expect(context.signal).toBeInstanceOf(AbortSignal);
      for (const derived of [Object.create(context), new Proxy(context, {}), { ...context }])
        expect(derived.signal).toBe(context.signal);
      expect(context).toStrictEqual(Object.fromEntries(Object.entries(context)));
    }
  });

  test("a throw nacks with its error; the same subscription goes on", async () => {
    const fixture = queueFixture();
    await fixture.client.enqueue("q", "a");
    const errors: ConsumerFailure[] = [];
    let runs = 0;
    await using _group = startConsumers(fixture.client, [
      {
        queue: "q",
        handler: () => {
          runs += 1;
          if (runs === 1) throw new Error("first time");
        },
        onError: (event) => void errors.push(event),
      },
    ]);
    await advanceUntil(fixture, () => runs === 2 && fixture.requests("ackMany").length === 1);
    expect(fixture.requests("nack")).toMatchObject([{ lastError: { message: "first time" } }]);
    expect(fixture.requests("subscribe")).toHaveLength(1);
    expect(errors).toMatchObject([{ name: "q", queue: "q", attempt: 0, restartInMs: 0 }]);
  });

  test("a long handler keeps its message, and calls carry the newest etag", async () => {
    const fixture = queueFixture();
    await fixture.client.enqueue("q", "a");
    let runs = 0;
    await using _group = startConsumers(fixture.client, [
      {
        queue: "q",
        subscribe: { visibilityMs: 10_000 },
        handler: async () => {
          runs += 1;
          await new Promise<void>((resolve) => fixture.clock.schedule(32_000, resolve));
        },
      },
    ]);
    await advanceUntil(fixture, () => fixture.requests("ackMany").length === 1, 500);
    expect(runs).toBe(1);
    const extended = fixture.requests("extend");
    expect(extended.length).toBeGreaterThanOrEqual(5);
    const verbs = fixture.verbs().split(" ");
    expect(verbs.lastIndexOf("extend")).toBeLessThan(verbs.indexOf("ackMany"));
    // Each call carries the etag from the previous response.
    const tags = extended.map(({ metaEtag }) => metaEtag);
    expect(new Set(tags).size).toBe(tags.length);
    expect(await peek(fixture.client, "q")).toBeNull();
  });

  test("a lost lease aborts the handler; the stream goes on", async () => {
    const fixture = queueFixture();
    await fixture.client.enqueue("q", "a");
    const gone = failure("queue_message_lease_mismatch", "mismatch");
    fixture.fail("extend", gone);
    const errors: unknown[] = [];
    let reason: unknown;
    await using _group = startConsumers(fixture.client, [
      {
        queue: "q",
        handler: async ({ signal }) => {
          if (reason !== undefined) return;
          await new Promise<void>((resolve) => fixture.clock.schedule(16_000, resolve));
          reason = signal.reason;
        },
        onError: ({ error }) => void errors.push(error),
      },
    ]);
    await advanceUntil(fixture, () => fixture.requests("ackMany").length === 1, 500);
    expect(reason).toBe(gone);
    expect(errors).toEqual([gone]);
    expect(fixture.requests("subscribe")).toHaveLength(1);
  });

  test("what the handler settled stays; manual ones that settle nothing are nacked", async () => {
    const fixture = queueFixture();
    await fixture.client.enqueue("own", "a");
    await fixture.client.enqueue("manual", "a");
    let left = 0;
    await using _group = startConsumers(fixture.client, [
      { queue: "own", handler: ({ message }) => message.defer({ delayMs: 3_600_000 }) },
      {
        queue: "manual",
        settle: "manual",
        handler: async ({ message }) => {
          left += 1;
          if (left === 2) await message.ack();
        },
      },
    ]);
    await advanceUntil(fixture, () => left === 2 && fixture.requests("nack").length === 2);
    const intents = fixture.requests("nack").map(({ queue, intent }) => [queue, intent]);
    expect(new Map(intents as [unknown, unknown][])).toEqual(
      new Map([
        ["own", "defer"],
        ["manual", undefined],
      ]),
    );
    expect(fixture.requests("ack")).toMatchObject([{ queue: "manual" }]);
  });

  test("a handler receives its context", async () => {
    const fixture = queueFixture();
    await fixture.client.enqueue("q", "a");
    let seen: unknown;
    await using _group = startConsumers(fixture.client, [
      {
        queue: "q",
        name: "my consumer",
        withState: true,
        handler: async ({ state, client, name, attempt, message }) => {
          await state?.save({ done: true });
          seen = {
            name,
            attempt,
            same: client === fixture.client,
            text: await message.payload.text(),
          };
        },
      },
    ]);
    await advanceUntil(fixture, () => fixture.requests("ack").length === 1);
    expect(seen).toEqual({ name: "my consumer", attempt: 1, same: true, text: "a" });
    expect(fixture.requests("subscribe")[0]?.withState).toBe(true);
  });
});

describe("restarts", () => {
  test("are immediate at first, then back off; an abort resolves the group", async () => {
    const fixture = queueFixture();
    fixture.fail("subscribe", broken, 5);
    const errors: ConsumerFailure[] = [];
    const abort = new AbortController();
    const group = startConsumers(
      fixture.client,
      [{ queue: "q", handler: () => {}, onError: (event) => void errors.push(event) }],
      abort.signal,
    );
    await advanceUntil(fixture, () => errors.length === 5);
    expect(errors.map(({ restartInMs }) => restartInMs)).toEqual([0, 0, 0, 250, 500]);
    expect(errors.map(({ attempt }) => attempt)).toEqual([1, 2, 3, 4, 5]);
    await fixture.client.enqueue("q", "a");
    await advanceUntil(fixture, () => fixture.requests("ackMany").length === 1);
    abort.abort(new Error("enough"));
    await group.done;
    expect(fixture.requests("subscribe")).toHaveLength(6);
  });

  test("a success resets the count of failures", async () => {
    const fixture = queueFixture();
    await fixture.client.enqueue("q", "a");
    fixture.fail("subscribe", broken, 4);
    const errors: ConsumerFailure[] = [];
    let runs = 0;
    await using _group = startConsumers(fixture.client, [
      {
        queue: "q",
        subscribe: { waitMs: "none" },
        handler: () => {
          runs += 1;
          fixture.fail("subscribe", broken, 2);
        },
        onError: (event) => void errors.push(event),
      },
    ]);
    await advanceUntil(fixture, () => runs === 1 && errors.length === 6);
    expect(errors.map(({ restartInMs }) => restartInMs)).toEqual([0, 0, 0, 250, 0, 0]);
  });

  test("manual: the handler's throw ends the subscription, up to maxFailures", async () => {
    const fixture = queueFixture();
    await fixture.client.enqueue("q", "a", { maxAttempts: 100 });
    const errors: ConsumerFailure[] = [];
    const mine = new Error("mine");
    const group = startConsumers(fixture.client, [
      {
        queue: "q",
        settle: "manual",
        restart: { maxFailures: 5 },
        subscribe: { onCloseDelayMs: 0 },
        handler: () => {
          throw mine;
        },
        onError: (event) => void errors.push(event),
      },
    ]);
    let rejected: unknown;
    group.done.catch((error: unknown) => {
      rejected = error;
    });
    await advanceUntil(fixture, () => rejected !== undefined);
    expect(rejected).toBe(mine);
    expect(errors.map(({ restartInMs }) => restartInMs)).toEqual([0, 0, 0, 250, 500, 0]);
    expect(fixture.requests("subscribe")).toHaveLength(6);
  });

  test("a forbidden request is not retried, and stops the other consumers too", async () => {
    const fixture = queueFixture();
    fixture.fail("subscribe", forbidden);
    const errors: unknown[] = [];
    const group = startConsumers(fixture.client, [
      { queue: "one", handler: () => {}, onError: ({ error }) => void errors.push(error) },
      { queue: "two", handler: () => {} },
    ]);
    expect(await failureOf(group.done)).toBe(forbidden);
    expect(errors).toEqual([forbidden]);
    expect(fixture.requests("subscribe")).toHaveLength(2);
    await group.stop();
  });

  test.each([
    ["throws", "throw"],
    ["answers an error", "answer"],
  ])("a hook that %s stops the group", async (_name, how) => {
    const fixture = queueFixture();
    const stop = new Error("stop it");
    await fixture.client.enqueue("q", "a");
    const group = startConsumers(fixture.client, [
      {
        queue: "q",
        handler: () => {
          throw new Error("mine");
        },
        onError: () => {
          if (how === "throw") throw stop;
          return stop;
        },
      },
    ]);
    expect(await failureOf(group.done)).toBe(stop);
  });

  test("hooks that fail count as failures of the consumer", async () => {
    const fixture = queueFixture();
    let starts = 0;
    const errors: unknown[] = [];
    const bad = new Error("bad hook");
    await using _group = startConsumers(fixture.client, [
      {
        queue: "q",
        handler: () => {},
        onStart: () => {
          starts += 1;
          if (starts === 1) throw bad;
        },
        onError: ({ error }) => void errors.push(error),
      },
    ]);
    await advanceUntil(fixture, () => fixture.requests("subscribe").length === 1);
    expect(errors).toEqual([bad]);
  });

  test("a stream that ends cleanly is asked for again at once, without counting", async () => {
    const fixture = queueFixture();
    fixture.fail("subscribe", failure("waiting", "nothing"), 6);
    const errors: unknown[] = [];
    await using _group = startConsumers(fixture.client, [
      { queue: "q", handler: () => {}, onError: ({ error }) => void errors.push(error) },
    ]);
    await advanceUntil(fixture, () => fixture.requests("subscribe").length === 7);
    expect(errors).toEqual([]);
  });

  test("a consumer that does not wait pauses 50 ms between polls", async () => {
    const fixture = queueFixture();
    await using _group = startConsumers(fixture.client, [
      { queue: "q", handler: () => {}, subscribe: { waitMs: "none" } },
    ]);
    await advanceUntil(fixture, () => fixture.requests("subscribe").length === 1, 0);
    await fixture.clock.advance(500);
    const count = fixture.requests("subscribe").length;
    expect(count).toBeGreaterThanOrEqual(5);
    expect(count).toBeLessThanOrEqual(11);
  });
});

describe("configuration", () => {
  const { client } = queueFixture();
  test.each<[string, ConsumerConfig[]]>([
    ["nothing", []],
    ["no queue", [{ queue: " ", handler: () => {} }]],
    ["no handler", [{ queue: "q" } as unknown as ConsumerConfig]],
    ["no workers", [{ queue: "q", handler: () => {}, workers: 0 }]],
    ["an impossible queue", [{ queue: "mail:high", handler: () => {} }]],
    ["an impossible namespace", [{ queue: "q", namespace: "a/b", handler: () => {} }]],
    ["no owner", [{ queue: "q", handler: () => {}, subscribe: { owner: " " } }]],
    ["a negative lease", [{ queue: "q", handler: () => {}, subscribe: { visibilityMs: -1 } }]],
    ["a negative pause", [{ queue: "q", handler: () => {}, restart: { baseMs: -1 } }]],
    ["a limit that is none", [{ queue: "q", handler: () => {}, restart: { maxFailures: NaN } }]],
    ["a word for settle", [{ queue: "q", handler: () => {}, settle: "later" as "auto" }]],
    ["half a message", [{ queue: "q", handler: () => {}, subscribe: { prefetch: 0.5 } }]],
    ["a negative delay", [{ queue: "q", handler: () => {}, subscribe: { onCloseDelayMs: -1 } }]],
  ])("%s is refused", (_name, configs) => {
    expect(() => startConsumers(client, configs)).toThrow(LockdConfigError);
  });

  test("a request that the server rejects as invalid is not retried", async () => {
    const fixture = queueFixture();
    const wrong = failure("invalid_body", "the owner is too long");
    fixture.fail("subscribe", wrong);
    const group = startConsumers(fixture.client, [{ queue: "q", handler: () => {} }]);
    expect(await failureOf(group.done)).toBe(wrong);
  });

  test("owners differ and hold allowed characters only", async () => {
    const fixture = queueFixture();
    await using _group = startConsumers(fixture.client, [
      { queue: "q", name: "my äöü/consumer", workers: 2, handler: () => {} },
    ]);
    await advanceUntil(fixture, () => fixture.requests("subscribe").length === 2);
    const owners = fixture.requests("subscribe").map(({ owner }) => String(owner));
    expect(new Set(owners).size).toBe(2);
    for (const owner of owners) expect(owner).toMatch(/^consumer-my-[A-Za-z0-9._-]+-\d+-\d+$/);
  });

  test("a partial restart policy gets defaults, and its pauses stay in bounds", () => {
    expect(restartPolicy()).toEqual({
      immediateRetries: 3,
      baseMs: 250,
      multiplier: 2,
      maxMs: 30_000,
      maxFailures: 0,
    });
    const random = { fraction: () => 0 };
    const steady = restartPolicy({ baseMs: 500, maxMs: 100, multiplier: 1, immediateRetries: 0 });
    expect(restartPauseMs(steady, random, { failures: 9, error: broken })).toBe(80);
    const policy = restartPolicy({ jitterMs: 1_000, immediateRetries: 0 });
    expect(restartPauseMs(policy, random, { failures: 1, error: broken })).toBe(0);
    const busy = failure("queue_busy", "busy", { retryAfterMs: 7_000 });
    expect(restartPauseMs(policy, random, { failures: 1, error: busy })).toBe(7_000);
    const late = { failures: 60, error: broken };
    expect(restartPauseMs(policy, { fraction: () => 0.5 }, late)).toBe(30_000);
  });
});
