/** Kept outcomes and results, on every transport and store. */
import { resultBytesMax } from "../../src/api/job-outcomes.ts";
import { JsonText, printJson } from "../../src/api/json-text.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { expect, type LockdFixture, refusal, test } from "./lockd-suite.ts";
import { identityOf, QueueFixture } from "./queue-fixture.ts";

const random = systemRandom();

async function keeping(fixture: LockdFixture) {
  const q = new QueueFixture(fixture);
  const { queue, queues } = q;
  await queues.configure({ queue, keepSeconds: 3_600 });
  const finished = async ({ messageId }: { readonly messageId: string }, waitSeconds = 0) =>
    (await queues.outcome({ queue, messageId, waitSeconds })).finished;
  /** Waits again only after a whole wait, which slow writes can outlast. */
  const waitFor = async (job: { readonly messageId: string }) => {
    for (;;) {
      const fromMs = performance.now();
      const found = await finished(job, 30);
      if (found !== undefined || performance.now() - fromMs < 29_000) return found;
    }
  };
  return { q, queue, queues, finished, waitFor };
}

export function outcomeCases(fixture: LockdFixture): void {
  test("a keep time is listed, outlasts a resume, has bounds and can be switched off", async () => {
    const { q, queue, queues, finished } = await keeping(fixture);
    expect(await queues.configure({ queue, paused: false })).toEqual({ keepSeconds: 3_600 });
    for (const keepSeconds of [-1, 366 * 86_400]) {
      const wrong = queues.configure({ queue, keepSeconds, paused: true });
      expect(await refusal(wrong)).toBe("invalid_queue_option");
    }
    const [listed] = (await queues.list({ queue })).queues;
    expect([listed?.keepSeconds, listed?.paused]).toEqual([3_600, undefined]);
    expect(await queues.configure({ queue, keepSeconds: 0 })).toEqual({});
    await q.put();
    const delivery = await q.take();
    expect(delivery.keepsResult).toBeUndefined();
    await queues.ack({ ...identityOf(delivery), result: 1 });
    expect(await refusal(finished(delivery))).toBe("outcome_not_found");
  });

  test("an ack stores its result as written, and ends a wait; a large one is dropped", async () => {
    const { q, queue, queues, finished, waitFor } = await keeping(fixture);
    const longest = JSON.stringify("x".repeat(resultBytesMax - 2));
    for (const text of ['{"2":1.50,"1":12345678901234567890}', "null", '""', longest]) {
      for (const isBatch of [false, true]) {
        const waiting = waitFor(await q.put());
        const delivery = await q.take();
        expect(delivery.keepsResult).toBe(true);
        const result = new JsonText(text);
        const { messageId, leaseId, fencingToken } = delivery;
        const messages = [{ messageId, leaseId, fencingToken, result }];
        if (isBatch) await queues.ackMany({ queue, messages });
        else await queues.ack({ ...identityOf(delivery), result });
        const job = await waiting;
        expect([job?.state, job?.attempts, printJson(job?.result)]).toEqual(["done", 1, text]);
      }
    }
    await q.put();
    const delivery = await q.take();
    const acked = await queues.ack({ ...identityOf(delivery), result: longest });
    expect(acked.resultDropped).toBe(true);
    const job = await finished(delivery);
    expect([job?.state, job?.result]).toEqual(["done", undefined]);
    expect(job?.droppedResult).toMatch(/^it has \d+ bytes of JSON, more than 65536$/);
  });

  test("the outcome keeps a consumer's reason for dropping its result", async () => {
    const { q, queues, finished } = await keeping(fixture);
    await q.put();
    const delivery = await q.take();
    await queues.ack({ ...identityOf(delivery), droppedResult: "é".repeat(300) });
    expect((await finished(delivery))?.droppedResult).toBe("é".repeat(200));
  });

  test("progress is shown as written, outlasts extensions, and ends with a delivery", async () => {
    const { q, queue, queues } = await keeping(fixture);
    const shown = async () => {
      const [message] = (await fixture.lockd.observation.messages({ queue })).messages;
      return message?.progress === undefined ? undefined : printJson(message.progress);
    };
    await q.put();
    const first = await q.take();
    let ids = { ...identityOf(first), metaEtag: first.metaEtag };
    const extend = async (progress?: unknown) => {
      const { metaEtag, droppedProgress } = await queues.extend({ ...ids, progress });
      ids = { ...ids, metaEtag };
      return droppedProgress;
    };
    const longest = JSON.stringify("é".repeat(511));
    for (const text of ['{"2":1.50,"1":12345678901234567890}', "null", "0", '""', longest]) {
      expect([await extend(new JsonText(text)), await shown()]).toEqual([undefined, text]);
    }
    expect(await extend(`${"é".repeat(511)}x`)).toBe("it has 1025 bytes of JSON, more than 1024");
    await extend();
    expect(await shown()).toBe(longest);
    await queues.nack(ids);
    expect(await shown()).toBeUndefined();
    await q.take();
    expect(await refusal(extend("late"))).toBe("queue_message_lease_mismatch");
    expect(await shown()).toBeUndefined();
  });

  test("reports need no etag, and leave the holder's valid until it extends", async () => {
    const { q, queues } = await keeping(fixture);
    await q.put();
    const ids = identityOf(await q.take());
    const report = (progress: number) => queues.extend({ ...ids, metaEtag: "none", progress });
    const reported = await Promise.all([1, 2, 3].map(report));
    expect(reported.map(({ metaEtag }) => metaEtag)).toEqual(reported.map(() => ids.metaEtag));
    const shortening = queues.extend({ ...ids, metaEtag: "none", progress: 4, extendBySeconds: 1 });
    await expect(shortening).rejects.toMatchObject({ currentEtag: ids.metaEtag });
    const { metaEtag } = await queues.extend(ids);
    await report(5);
    expect(await refusal(queues.nack(ids))).toBe("cas_mismatch");
    await queues.nack({ ...ids, metaEtag });
  });

  test("a purge of outcomes leaves messages, dead letters and other queues", async () => {
    const { q, queue, queues, finished } = await keeping(fixture);
    const neighbour = `${queue}2`;
    await queues.configure({ queue: neighbour, keepSeconds: 3_600 });
    await queues.enqueue({ queue: neighbour }, Buffer.from("x"));
    await queues.purgeMessages({ queue: neighbour });
    const done = await q.put();
    await queues.ack({ ...identityOf(await q.take()), result: 1 });
    const dead = await q.put("", { maxAttempts: 1 });
    await queues.nack(identityOf(await q.take()));
    const waiting = await q.put();
    expect(await queues.purgeOutcomes({ queue, dryRun: true })).toMatchObject({ purged: 1 });
    expect(await queues.purgeOutcomes({ queue })).toMatchObject({ purged: 1 });
    expect(await refusal(finished(done))).toBe("outcome_not_found");
    expect(await finished(dead)).toMatchObject({ state: "dead" });
    expect((await q.take()).messageId).toBe(waiting.messageId);
    expect(await queues.purgeOutcomes({ queue: neighbour })).toMatchObject({ purged: 1 });
  });

  test("cancelled, purged and dead jobs are found; a redriven one is unfinished", async () => {
    const { q, queue, queues, finished } = await keeping(fixture);
    const dead = await q.put("", { maxAttempts: 1 });
    await queues.nack({ ...identityOf(await q.take()), lastError: { detail: "refused" } });
    const lastError = { previous: { detail: "refused" } };
    expect(await finished(dead)).toMatchObject({ state: "dead", lastError });
    const first = await q.put("", { group: "g" });
    const behind = await q.put("", { group: "g" });
    await queues.cancel({ queue, messageId: behind.messageId });
    expect([await finished(first), (await finished(behind))?.state]).toEqual([
      undefined,
      "cancelled",
    ]);
    await queues.purgeMessages({ queue });
    expect((await finished(first))?.state).toBe("cancelled");
    await queues.redrive({ queue, all: true });
    expect(await finished(dead)).toBeUndefined();
  });

  test("a commit stores the result of its own delivery; a rollback leaves nothing", async () => {
    const { q, queues, finished } = await keeping(fixture);
    const decide = (txnId: string, state: string) =>
      fixture.lockd.transactions.decide({ txnId, state });
    const txnId = random.xid();
    const staged = await q.put("", { txnId });
    expect(await finished(staged)).toBeUndefined();
    await decide(txnId, "rollback");
    expect(await refusal(finished(staged))).toBe("outcome_not_found");

    for (const how of ["extend", "ack", "none"] as const) {
      const job = await q.put();
      const undone = await q.take({ txnId: random.xid() });
      await queues.extend({ ...identityOf(undone), result: "undone" });
      await decide(undone.txnId, "rollback");
      expect(await finished(job)).toBeUndefined();
      const delivery = await q.take({ txnId: random.xid() });
      if (how !== "none") await queues[how]({ ...identityOf(delivery), result: how });
      for (const _ of [1, 2]) await decide(delivery.txnId, "commit");
      const { state, result = "none" } = (await finished(job)) ?? {};
      expect([state, result]).toEqual(["done", how]);
    }
  });
}
