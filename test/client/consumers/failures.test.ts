/** What a consumer does with a failed job, and with a message that its handler never saw. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { errorPlace } from "../../../src/api/error-lines.ts";
import { causeText } from "../../../src/api/last-error.ts";
import type {
  ConsumerConfig,
  ConsumerFailure,
} from "../../../src/client/consumers/consumer-types.ts";
import { openLockd, PermanentError, startConsumers } from "../../../src/index.ts";
import { databaseFixture } from "../../features/sql/client/fixture.ts";
import { all, queueFixture } from "../queue/queue-fixture.ts";

/** A consumer of `q` whose handler throws `error`; `starts` are the seconds at which it ran. */
async function failing(error: unknown, config: object = {}) {
  const { client, clock, shop } = await databaseFixture();
  const { messageId } = await client.enqueue("q", "job", { maxAttempts: 3 });
  const fromMs = clock.wallMs();
  const starts: number[] = [];
  const events: ConsumerFailure[] = [];
  const consumer = {
    queue: "q",
    onError: (event: ConsumerFailure) => void events.push(event),
    ...config,
    ...("database" in config && { database: shop }),
    handler: () => {
      starts.push(Math.floor((clock.wallMs() - fromMs) / 1_000));
      throw error;
    },
  };
  const group = startConsumers(client, [consumer as unknown as ConsumerConfig]);
  onTestFinished(() => group.stop());
  await clock.advance(30_000);
  const letters = await all(client.queues.deadLetters("q"));
  return { client, clock, messageId, starts, events, letters };
}

function processWarnings(): () => unknown[] {
  const spy = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => spy.mockRestore());
  return () => spy.mock.calls.map(([text]) => text);
}

describe.each([{}, { settle: "manual" }, { withState: true }, { database: true }])("%j", (kind) => {
  test("retryDelayMs gets the failures so far, and onError the message", async () => {
    const retryDelayMs = (failures: number) => failures * 2_000;
    const config = { ...kind, retryDelayMs, subscribe: { onCloseDelayMs: 1 } };
    const { starts, events, messageId } = await failing(new Error("550"), config);
    expect(starts).toEqual([0, 2, 6]);
    expect(events.map(({ message }) => [message?.messageId, message?.attempts])).toEqual(
      [1, 2, 3].map((attempts) => [messageId, attempts]),
    );
  });

  test("a dead letter has the cause, and the place where the error was made", async () => {
    const error = new TypeError("fetch failed", { cause: new Error("certificate has expired") });
    const { letters } = await failing(error, { ...kind, retryDelayMs: 0 });
    expect(causeText(letters[0]?.lastError)).toBe("fetch failed: certificate has expired");
    expect(errorPlace(letters[0]?.lastError)?.place).toMatch(/failures\.test\.ts:\d+$/);
  });

  test("an error without frames leads to the start of its consumer", async () => {
    const error = Object.assign(new Error("fetch failed"), { stack: "Error: fetch failed" });
    const { letters } = await failing(error, { ...kind, retryDelayMs: 0 });
    expect(errorPlace(letters[0]?.lastError)?.place).toMatch(/failures\.test\.ts:\d+$/);
  });

  test("a value that throws at every touch is a failure like any other", async () => {
    processWarnings();
    const { proxy, revoke } = Proxy.revocable({}, {});
    revoke();
    const { letters } = await failing(proxy, { ...kind, retryDelayMs: 0, onError: undefined });
    expect(letters).toMatchObject([{ failureAttempts: 3 }]);
  });

  test("a PermanentError makes a dead letter at once", async () => {
    const error = new PermanentError("550");
    const { starts, events, letters } = await failing(error, { ...kind, retryDelayMs: 0 });
    expect([starts, events.map((event) => event.error)]).toEqual([[0], [error]]);
    const lastError = { reason: "permanent_failure", previous: { message: "550" } };
    expect(letters).toMatchObject([{ failureAttempts: 1, lastError }]);
  });
});

test("a subclass of PermanentError from a second copy of lockd is recognised", async () => {
  vi.resetModules();
  const copy = await import("../../../src/client/queue/permanent-error.ts");
  class Bounced extends copy.PermanentError {
    override readonly name = "Bounced";
  }
  expect(new Bounced("550")).not.toBeInstanceOf(PermanentError);
  expect((await failing(new Bounced("550"))).letters).toHaveLength(1);
});

test("a PermanentError works in a handler of subscribe, and in a nack", async () => {
  const { client } = queueFixture();
  await client.enqueueMany("q", [{ payload: "1" }, { payload: "2" }]);
  const error = new PermanentError("550");
  await expect(client.subscribe("q", { owner: "w" }, () => Promise.reject(error))).rejects.toBe(
    error,
  );
  await (await client.dequeue("q", { owner: "w" }))?.nack({ error });
  expect(await all(client.queues.deadLetters("q"))).toHaveLength(2);
});

test("both kinds of nack store the details of an error, unless the client omits them", async () => {
  const error = new Error("no", { cause: "why" });
  for (const errorDetails of [true, false]) {
    await using client = await openLockd({ store: "mem://", errorDetails });
    await client.enqueueMany("q", [{ payload: "1" }, { payload: "2" }]);
    const first = await client.dequeue("q", { owner: "w" });
    const second = await client.dequeue("q", { owner: "w" });
    await first?.nack({ error });
    if (second) await client.queues.nack(second, { error, delayMs: 60_000 });
    for (const { messageId = "" } of [{ ...first }, { ...second }]) {
      const { lastError } = await client.queues.show("q", messageId);
      expect(causeText(lastError)).toBe(errorDetails ? "no: why" : "no");
    }
  }
});

test("retryDelayMs may be a number, and applies to a nack without a delay", async () => {
  const { client, clock, requests } = queueFixture();
  await client.enqueue("q", "job", { maxAttempts: 2 });
  await using _group = startConsumers(client, [
    {
      queue: "q",
      retryDelayMs: 2_000,
      handler: ({ message, attempt }) => message.nack(attempt === 1 ? {} : { delayMs: 5 }),
    },
  ]);
  await clock.advance(3_000);
  expect(requests("nack").map(({ delaySeconds }) => delaySeconds)).toEqual([2, 0.005]);
});

test.for([() => -1, () => "5", () => {}, () => JSON.parse("{"), () => Promise.reject(1)])(
  "the retryDelayMs %s is reported, and the default pause applies",
  async (retryDelayMs) => {
    const config = { retryDelayMs, subscribe: { onCloseDelayMs: 4_000 } };
    const { starts, events } = await failing(new Error("550"), config);
    expect(starts).toEqual([0, 4, 8]);
    expect(events.slice(0, 2).map(({ error }) => String(error))).toEqual([
      expect.stringContaining("retryDelayMs failed"),
      "Error: 550",
    ]);
  },
);

test.for([-1, Number.NaN, Infinity, "5s"])("the retryDelayMs %s is refused", (retryDelayMs) => {
  const config = { queue: "q", handler() {}, retryDelayMs } as ConsumerConfig;
  expect(() => startConsumers(queueFixture().client, [config])).toThrow(/retryDelayMs of the/);
});

test("without onError, only the first failure on a queue gives a warning", async () => {
  const warnings = processWarnings();
  await failing(new Error("reported"));
  const config = { onError: undefined, retryDelayMs: 0, workers: 2 };
  const { messageId, starts } = await failing(new Error("a\n\u001b[2J"), config);
  expect(starts).toHaveLength(3);
  expect(warnings()).toEqual([`message ${messageId} of queue default/q failed: a\\n\\u001b[2J`]);
});

test("the warning names the cause, without a password", async () => {
  const warnings = processWarnings();
  await failing(new Error("no mail", { cause: "smtp://a:b@c is down" }), { onError: undefined });
  expect(warnings()).toEqual([expect.stringMatching(/failed: no mail: smtp:..\*{3}@c is down$/)]);
});

test("a stop counts the delivery that a handler saw, and not the prefetched ones", async () => {
  const { client, clock } = queueFixture();
  await client.enqueueMany(
    "q",
    ["0", "1", "2", "3"].map((payload) => ({ payload })),
  );
  const group = startConsumers(client, [
    {
      queue: "q",
      subscribe: { prefetch: 3 },
      async handler({ message, signal }) {
        if ((await message.payload.text()) === "0") return;
        await new Promise((_, reject) =>
          signal.addEventListener("abort", () => reject(signal.reason)),
        );
      },
    },
  ]);
  await clock.advance(100);
  await group.stop();
  const page = await client.dequeueBatch("q", { owner: "w", pageSize: 3 });
  const seen = await Promise.all(page.map(async (one) => [await one.payload.text(), one.attempts]));
  expect(seen).toEqual([
    ["2", 1],
    ["3", 1],
    ["1", 2],
  ]);
});

test("onError reads a small payload again, and a large one does not stop the group", async () => {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  const { client, clock } = queueFixture();
  for (const text of ["x".repeat(9_000), "small"]) await client.enqueue("q", text);
  const logged: unknown[] = [];
  await using _group = startConsumers(client, [
    {
      queue: "q",
      handler: async ({ message }) => Promise.reject(new Error(await message.payload.text())),
      onError: async ({ message }) => void logged.push(await message?.payload.text()),
    },
  ]);
  await clock.advance(100);
  expect(logged).toEqual(["small"]);
  expect(warn.mock.calls).toEqual([[expect.stringContaining("8 KiB"), "LockdWarning"]]);
});
