/** Deliveries that are undone, and failures that are permanent. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Delivery } from "../../src/api/queues.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { until, withGrowingTime } from "../support/until.ts";
import { type LockdFixture, refusal, test } from "./lockd-suite.ts";
import { identityOf, QueueFixture, textOf } from "./queue-fixture.ts";

/** The ways in which a message can be delivered. */
const ways = {
  plain: () => ({}),
  "with state": () => ({ withState: true }),
  "in a transaction": () => ({ txnId: systemRandom().xid(), txnBound: true }),
};

function nack({ queues }: QueueFixture, delivery: Delivery, intent: string, lastError?: unknown) {
  return queues.nack({ ...identityOf(delivery), intent, lastError });
}

export function unseenCases(fixture: LockdFixture): void {
  for (const [way, request] of Object.entries(ways)) {
    test(`an unseen message keeps its count and its place: ${way}`, async ({ expect }) => {
      const q = new QueueFixture(fixture);
      await q.put("first", { maxDeliveries: 1 });
      await q.put("second");
      const unseen = await q.take(request());
      expect(await refusal(nack(q, unseen, "unseen", "why"))).toBe("invalid_nack_last_error");
      await nack(q, unseen, "unseen");
      const again = await q.take(request());
      expect(again).toMatchObject({ messageId: unseen.messageId, attempts: 1, failureAttempts: 0 });
      expect(again.fencingToken).toBeGreaterThan(unseen.fencingToken);
    });
  }

  test("leaving a subscription undoes the deliveries that were not read", async ({ expect }) => {
    const texts = ["1", "2", "3", "4", "5"];
    // A client that leaves waits only briefly for what a busy server has yet to send.
    const rest = await withGrowingTime(async (seconds) => {
      const q = new QueueFixture(fixture);
      const counts = async () => (await q.queues.list({ queue: q.queue })).queues[0];
      await q.put("");
      await q.put("x");
      // Together they are more than a client reads ahead over HTTP.
      for (const text of texts) await q.put(text.padEnd(60_000), { maxDeliveries: 1 });
      const request = { queue: q.queue, owner: "w", pageSize: 8, visibilityTimeoutSeconds: 600 };
      for await (const delivery of await q.queues.subscribe(request)) {
        // In a process, the others are leased together with the second.
        const isSecond = delivery.payloadBytes === 1;
        await q.ack(delivery);
        if (!isSecond) continue;
        await until(async () => expect((await counts())?.inFlight).toBe(5));
        await sleep((seconds - 1) * 500);
        break;
      }
      const endMs = performance.now() + seconds * 1_500;
      await until(async () => (await counts())?.ready === 5 || performance.now() > endMs);
      return (await counts())?.ready === 5 && (await q.page({ pageSize: 5 }));
    });
    expect((await Promise.all(rest.map(textOf))).map((text) => text.trim())).toEqual(texts);
  });
}

export function permanentCases(fixture: LockdFixture): void {
  for (const [way, request] of Object.entries(ways)) {
    test(`a permanent failure makes a dead letter at once: ${way}`, async ({ expect }) => {
      const q = new QueueFixture(fixture);
      const { queue, queues } = q;
      const { messageId } = await q.put("bad", { group: "g" });
      await q.put("next", { group: "g" });
      await nack(q, await q.take(request()), "permanent", { detail: "550" });
      const lastError = { reason: "permanent_failure", previous: { detail: "550" } };
      expect((await queues.deadLetters({ queue })).letters).toMatchObject([
        { messageId, attempts: 1, failureAttempts: 1, maxAttempts: 5, lastError },
      ]);
      const next = await q.take();
      expect(await textOf(next)).toBe("next");
      await q.ack(next);
      await q.expectEmpty();
      await queues.redrive({ queue, messageId });
      expect(await q.take()).toMatchObject({ attempts: 1, failureAttempts: 0, maxAttempts: 5 });
    });
  }
}
