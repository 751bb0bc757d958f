/** Workers, running times and the beginnings of payloads, on every transport and store. */
import { expect, type LockdFixture, test } from "./lockd-suite.ts";
import { identityOf, QueueFixture } from "./queue-fixture.ts";

export function workerCases(fixture: LockdFixture): void {
  test("a queue counts its busy and waiting workers, and says since when a job runs", async () => {
    const q = new QueueFixture(fixture);
    const { queue, queues } = q;
    await q.put("long");
    const job = await q.take({ owner: "busy" });
    const waiting = q.take({ owner: "idle" });
    await q.consumers(1);
    await queues.extend({ ...identityOf(job), extendBySeconds: 900 });
    expect((await queues.list({ queue })).queues).toMatchObject([
      { workers: 2, runningSeconds: expect.any(Number) },
    ]);
    expect(await queues.stats({ queue, withWorkers: true })).toMatchObject({ workers: 2 });
    expect((await queues.stats({ queue })).workers).toBeUndefined();
    const [shown] = (await fixture.lockd.observation.messages({ queue })).messages;
    const offset = (shown?.startedAtUnix ?? 0) - (job.leaseExpiresAtUnix - 600);
    expect(offset).toBeLessThanOrEqual(0);
    expect(shown?.startedAtUnix).toBeGreaterThanOrEqual(shown?.enqueuedAtUnix ?? Infinity);
    await q.put("next");
    await q.ack(await waiting);
  });

  test("a listing has the beginning of each payload only if it is asked for", async () => {
    const q = new QueueFixture(fixture);
    const payloads = ["small", "", "large ".repeat(50_000)];
    for (const text of payloads) await q.put(text);
    const starts = async (payloadStarts?: boolean) => {
      const request = { queue: q.queue, payloadStarts };
      const { messages } = await fixture.lockd.observation.messages(request);
      return messages.map(({ payloadStartBase64 = "" }) => atob(payloadStartBase64));
    };
    expect(await starts(true)).toEqual(payloads.map((text) => text.slice(0, 256)));
    expect(await starts()).toEqual(["", "", ""]);
  });
}
