/** Consumers and long-running commands come back after an outage, or say that they have ended. */
import { once } from "node:events";
import { afterEach, describe, expect, test, vi } from "vitest";
import { apiErrorOf, failure, LockdTransportError } from "../../../src/api/errors.ts";
import type { Queues } from "../../../src/api/queues.ts";
import { printDeliveries } from "../../../src/cli/queue/receive.ts";
import { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import type { ConsumerContext } from "../../../src/client/consumers/consumer-types.ts";
import { Outages } from "../../../src/client/queue/reconnect.ts";
import { restartPauseMs, restartPolicy } from "../../../src/client/queue/retry-pauses.ts";
import { SystemClock } from "../../../src/platform/clock.ts";
import { ManualClock } from "../../../src/testing/manual-clock.ts";
import { queueFixture } from "../queue/queue-fixture.ts";

const away = new LockdTransportError("transport", "connection refused");
const forbidden = apiErrorOf("namespace_forbidden", "no right", { status: 403 });
const pageOf = (status: number) => apiErrorOf(`http_${status}`, "a proxy", { status });

afterEach(() => void vi.restoreAllMocks());

describe("a consumer", () => {
  test.each([
    ["stop", true, ["LOCKD_ACK_AFTER_STOP"]],
    ["stop", false, []],
    ["drain", true, []],
  ] as const)("warns if %s acks a job that may have given up: %s", async (end, heeds, codes) => {
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    const { client } = queueFixture();
    const started = Promise.withResolvers<void>();
    const finished = Promise.withResolvers<void>();
    await client.enqueue("q", "job");
    const handler = async (context: ConsumerContext): Promise<void> => {
      started.resolve();
      await (heeds ? once(context.signal, "abort") : finished.promise);
    };
    const group = startConsumers(client, [{ queue: "q", handler }]);
    await started.promise;
    const ended = end === "stop" ? group.stop() : group.drain({ timeoutMs: 0 });
    finished.resolve();
    await ended;
    expect(warn.mock.calls.map(([, options]) => Object(options).code)).toEqual(codes);
  });

  test("pauses for at most 30 s, and not as long as the next one", () => {
    const pauses = (failures: number, given = {}): number[] =>
      [0, 0.25, 0.6, 0.9].map((at) =>
        restartPauseMs(restartPolicy(given), { fraction: () => at }, { failures, error: away }),
      );
    expect(pauses(4)).toEqual([200, 225, 260, 290]);
    expect(pauses(5_000)).toEqual([24_000, 27_000, 28_800, 25_200]);
    expect(pauses(5_000, { jitterMs: 0 })).toEqual([30_000, 30_000, 30_000, 30_000]);
  });

  test("is not kept away by the Retry-After of a maintenance page", () => {
    const error = apiErrorOf("http_503", "later", { status: 503, retryAfterMs: 3_600_000 });
    const pauseMs = restartPauseMs(restartPolicy(), { fraction: () => 0 }, { failures: 1, error });
    expect(pauseMs).toBe(30_000);
  });

  test.for([400, 401, 403, 404])("outlasts a proxy's %d", async (status) => {
    const { client, clock, fail } = queueFixture();
    await client.enqueue("q", "a");
    fail("subscribe", pageOf(status), 5);
    const handler = vi.fn();
    await using _group = startConsumers(client, [{ queue: "q", handler, onError() {} }]);
    await clock.advance(1_000);
    expect(handler).toHaveBeenCalledOnce();
  });

  test("repeats an ack that a proxy has refused, so that the job does not run again", async () => {
    const { client, clock, fail } = queueFixture();
    await client.enqueue("q", "a");
    fail("ackMany", pageOf(403));
    fail("ack", pageOf(403), 3);
    const handler = vi.fn();
    await using _group = startConsumers(client, [{ queue: "q", handler, onError() {} }]);
    for (let step = 0; step < 10; step += 1) await clock.advance(10_000);
    expect(handler).toHaveBeenCalledOnce();
  });

  test("without onError warns once of failures that last", async () => {
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    const { client, clock, fail } = queueFixture();
    fail("subscribe", pageOf(403), 100);
    await using _group = startConsumers(client, [{ queue: "q", workers: 2, handler() {} }]);
    await clock.advance(60_000);
    expect(warn.mock.calls).toMatchObject([
      [expect.anything(), { code: "LOCKD_CONSUMER_RETRYING" }],
    ]);
  });

  test.for([
    { options: {}, codes: ["RETRYING", "RECOVERED"] },
    { options: { transaction: true }, codes: ["RETRYING", "RECOVERED"] },
    { options: { onError() {} }, codes: ["RECOVERED"] },
  ])("reports each outage and its end on an empty queue: $options", async ({ options, codes }) => {
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    const { client, clock, fail } = queueFixture();
    const config = { queue: "q", workers: 2, subscribe: { waitMs: 30_000 }, handler() {} };
    await using _group = startConsumers(client, [{ ...config, ...(options as object) }]);
    for (let outage = 0; outage < 2; outage += 1) {
      fail("transaction" in options ? "dequeue" : "subscribe", away, 8);
      for (let step = 0; step < 90; step += 1) await clock.advance(1_000);
    }
    expect(warn.mock.calls.map(([, warning]) => Object(warning).code)).toEqual(
      [...codes, ...codes].map((code) => `LOCKD_CONSUMER_${code}`),
    );
  });

  test("reports the end of an outage before it handles the first message", async () => {
    const events: string[] = [];
    vi.spyOn(process, "emitWarning").mockImplementation((_text, warning) => {
      events.push(Object(warning).code);
    });
    const { client, clock, fail } = queueFixture();
    await client.enqueue("q", "a");
    fail("subscribe", away, 5);
    const handler = (): void => void events.push("job");
    await using _group = startConsumers(client, [{ queue: "q", handler }]);
    await clock.advance(10_000);
    expect(events).toEqual(["LOCKD_CONSUMER_RETRYING", "LOCKD_CONSUMER_RECOVERED", "job"]);
  });

  test("that gives up warns once for its group; one that is drained does not", async () => {
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    const { client, clock, fail } = queueFixture();
    const configs = [{ queue: "q", workers: 2, handler() {}, onError() {} }];
    await startConsumers(client, configs).drain();
    fail("subscribe", forbidden, 2);
    startConsumers(client, configs);
    await clock.advance(0);
    const detail = expect.stringContaining("no right");
    expect(warn.mock.calls).toMatchObject([
      [expect.stringContaining('"q" has given up'), { code: "LOCKD_CONSUMERS_ENDED", detail }],
    ]);
  });
});

describe("a command", () => {
  function outagesOf() {
    const clock = new ManualClock(0);
    const onOutage = vi.fn();
    const outages = new Outages({ clock, onOutage, random: { fraction: () => 0.5 } });
    return { clock, onOutage, outages };
  }

  test("doubles its pauses up to 30 s, waits as the server asks, and reports each outage", () => {
    const { outages, onOutage } = outagesOf();
    const pauses = [1, 2, 3, 30].map((failures) => outages.failed(away, failures));
    expect(pauses).toEqual([250, 500, 1_000, 30_000]);
    outages.responded();
    const busy = failure("queue_busy", "", { retryAfterMs: 5_000 });
    expect(outages.failed(busy, 1)).toBe(5_000);
    expect(onOutage.mock.calls).toEqual([[away], [busy]]);
  });

  test.for([
    { waitMs: 0, endMs: 10_000 },
    { waitMs: 100_000, endMs: 100_000 },
  ])("gives up when an outage has outlasted its wait: %o", async ({ waitMs, endMs }) => {
    const { outages, clock } = outagesOf();
    for (let failures = 1; failures < 100; failures += 1) {
      await clock.advance(outages.failed(away, failures, waitMs) ?? 0);
    }
    expect(clock.wallMs()).toBe(endMs);
  });

  test("outlasts a proxy's refusal, except of its first request, but not lockd's", () => {
    const { outages } = outagesOf();
    expect(outages.failed(pageOf(403), 1)).toBeUndefined();
    outages.responded();
    expect(outages.failed(pageOf(403), 1)).toBe(250);
    expect(outages.failed(forbidden, 2)).toBeUndefined();
  });

  test("subscribe --no-wait ends with the error of an outage that lasts", async () => {
    const subscribe = vi.fn(() => Promise.reject(away));
    const nowMs = () => (subscribe.mock.calls.length * 10_000) as never;
    vi.spyOn(SystemClock.prototype, "monotonicMs").mockImplementation(nowMs);
    const printing = printDeliveries({ subscribe } as unknown as Queues, {
      take: { queue: "q", owner: "w", waitSeconds: -1 },
      max: Infinity,
      ack: false,
      payloadDirectory: undefined,
      say() {},
      signal: AbortSignal.timeout(20_000),
    });
    await expect(printing).rejects.toBe(away);
  });
});
