/** Messages stay with their handlers, whatever becomes of an extension. */
import { expect, test } from "vitest";
import { LockdTransportError } from "../../../src/api/errors.ts";
import type { InternalClient } from "../../../src/client/client.ts";
import { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import { advanceUntil, all, queueFixture } from "./queue-fixture.ts";

test("a brief outage of the server does not lose a message", async () => {
  const fixture = queueFixture();
  await fixture.client.enqueue("q", "a");
  const away = new LockdTransportError("transport", "no route");
  fixture.fail("extend", away, 5);
  fixture.fail("ackMany", away);
  fixture.fail("ack", away, 5);
  const errors: unknown[] = [];
  let runs = 0;
  await using _group = startConsumers(fixture.client, [
    {
      queue: "q",
      handler: async () => {
        runs += 1;
        await new Promise<void>((resolve) => fixture.clock.schedule(60_000, resolve));
      },
      onError: ({ error }) => void errors.push(error),
    },
  ]);
  await advanceUntil(fixture, () => fixture.requests("ack").length === 6, 100);
  expect(await all(fixture.client.queues.list())).toEqual([]);
  expect([runs, errors]).toEqual([1, []]);
});

test("a bundle without the thread that extends leases says so at once", async () => {
  const warnings: string[] = [];
  const logger = { debug() {}, warn: (event: string) => void warnings.push(event) };
  const fixture = queueFixture({ logger });
  let isMissing = false;
  const start = (): void => {
    isMissing = true;
  };
  const extending = {
    get isMissing() {
      return isMissing;
    },
    extender: () => ({ start, stop: async () => {} }),
    close: async () => {},
  };
  Object.assign((fixture.client as InternalClient).shared, { extending });
  await fixture.client.enqueue("q", "a");
  await using _group = startConsumers(fixture.client, [{ queue: "q", handler: () => {} }]);
  await advanceUntil(fixture, () => fixture.requests("ackMany").length === 1);
  expect(warnings).toEqual(["consumer.thread_missing"]);
});

test("an extension whose response is lost does not lose the message", async () => {
  const fixture = queueFixture();
  await fixture.client.enqueue("q", "a");
  fixture.lose("extend", new LockdTransportError("transport", "cut", { outcomeUnknown: true }));
  const errors: unknown[] = [];
  let runs = 0;
  await using _group = startConsumers(fixture.client, [
    {
      queue: "q",
      handler: async ({ signal }) => {
        runs += 1;
        await new Promise<void>((resolve) => fixture.clock.schedule(60_000, resolve));
        signal.throwIfAborted();
      },
      onError: ({ error }) => void errors.push(error),
    },
  ]);
  await advanceUntil(fixture, () => fixture.requests("ackMany").length === 1, 100);
  expect(await all(fixture.client.queues.list())).toEqual([]);
  expect([runs, errors]).toEqual([1, []]);
});
