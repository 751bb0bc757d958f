/** A transport that a program has written for 0.3.0. */
import { expect, test } from "vitest";
import { createClient, type Transport } from "../../../src/index.ts";
import { settled } from "../../support/manual-clock.ts";
import { ProbedLockd } from "../../support/probed-lockd.ts";
import { testEngine } from "../../support/test-engine.ts";

test("slots, aborts and modify work without the calls that it lacks", async () => {
  const { engine, clock } = testEngine();
  const transport: Transport = new ProbedLockd(engine);
  for (const name of ["abandon", "awaitSlot", "replace", "storeId"] as const)
    delete transport[name];
  await using client = createClient({ transport, clock });

  expect((await client.acquire("pool", { slots: 2 })).key).toBe("pool/1");
  const leaving = new AbortController();
  const waiting = client.acquire("pool/1", { signal: leaving.signal });
  await settled();
  leaving.abort(new Error("gave up"));
  await expect(waiting).rejects.toThrow("gave up");
  expect(await client.modify("n", (n = 0) => n + 1)).toBe(1);
  expect(await client.load("n")).toBe(1);
});

test("queues work without the newer calls, which say that they are missing", async () => {
  const { engine, clock } = testEngine();
  const queues = { enqueue: engine.queues.enqueue.bind(engine.queues) };
  const schedules = { list: engine.schedules.list.bind(engine.schedules) };
  const transport = { queues, schedules, close: () => engine.close() } as Transport;
  await using client = createClient({ transport, clock });

  const { messageId } = await client.enqueue("mail", "hello");
  await expect(client.queues.wait("mail", messageId)).rejects.toThrow("no call outcome");
  await expect(client.schedules.run("nightly")).rejects.toThrow("no call run");
});
