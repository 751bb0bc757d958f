/** Schedules on a real clock. Occurrences are tested in `test/engine/queues/schedules.test.ts`. */

import type { Delivery } from "../../src/api/queues.ts";
import { type LockdFixture, refusal, test } from "./lockd-suite.ts";
import { freshQueue, identityOf } from "./queue-fixture.ts";

/** Six months away, so that no case sees it fall due. */
const cron = `0 3 1 ${((new Date().getUTCMonth() + 6) % 12) + 1} *`;

export function scheduleCases(fixture: LockdFixture): void {
  const delayedIn = async (namespace: string) => {
    const { queues } = await fixture.lockd.queues.list({ namespace });
    return queues.map(({ queue, delayed }) => [queue, delayed]);
  };

  test("a schedule is added once, replaced, listed and removed", async ({ expect }) => {
    const { schedules } = fixture.lockd;
    const namespace = freshQueue();
    const payload = ` "é"\n${"x".repeat(8_000)}`;
    const request = { namespace, name: "Nightly", cron, queue: "a", payload, priority: -3 };
    const added = await Promise.all([1, 2, 3].map(() => schedules.add(request)));
    expect(added.filter(({ outcome }) => outcome === "created")).toHaveLength(1);
    expect(new Set(added.map(({ nextMessageId }) => nextMessageId)).size).toBe(1);
    expect(added[0]).toMatchObject({ ...request, name: "nightly", timeZone: "UTC" });
    expect(await delayedIn(namespace)).toEqual([["a", 1]]);

    const other = { ...request, queue: "b", timeZone: "Asia/Kolkata" };
    const { outcome, ...replaced } = await schedules.add(other);
    expect(outcome).toBe("replaced");
    expect(replaced.nextAtUnix).toBe((added[0]?.nextAtUnix ?? 0) - 5.5 * 3600);
    expect((await schedules.list({ namespace })).schedules).toEqual([replaced]);
    expect(await delayedIn(namespace)).toEqual([["b", 1]]);

    expect(await schedules.remove({ namespace, name: "nightly" })).toEqual({ removed: true });
    expect(await schedules.remove({ namespace, name: "nightly" })).toEqual({ removed: false });
    expect((await schedules.list({ namespace })).schedules).toEqual([]);
    expect(await delayedIn(namespace)).toEqual([]);
  });

  test("cancelling an occurrence moves the schedule on", async ({ expect }) => {
    const { schedules, queues } = fixture.lockd;
    const address = { namespace: freshQueue(), queue: "a" };
    const added = await schedules.add({ ...address, name: "n", cron });
    await queues.cancel({ ...address, messageId: added.nextMessageId });
    const [next] = (await schedules.list(address)).schedules;
    expect([365, 366]).toContain(((next?.nextAtUnix ?? 0) - added.nextAtUnix) / 86_400);
    expect(await delayedIn(address.namespace)).toEqual([["a", 1]]);
  });

  test("a schedule runs now with its options, but not beside its last job", async ({ expect }) => {
    const { schedules, queues } = fixture.lockd;
    const address = { namespace: freshQueue(), queue: "a", name: "n" };
    const options = { group: "é/g", attributes: { a: [1] }, visibilityMs: 61_000, ttlMs: 600_500 };
    const request = { ...address, ...options, cron, noOverlap: true };
    expect(await refusal(schedules.run(address))).toBe("schedule_not_found");
    expect(await schedules.add(request)).toMatchObject(request);
    expect(await schedules.add(request)).toMatchObject({ outcome: "unchanged" });
    const runs = await Promise.all([1, 2, 3].map(() => schedules.run(address)));
    expect(runs.map(({ outcome }) => outcome).sort()).toEqual(["added", "skipped", "skipped"]);
    const [job] = (await queues.dequeue({ ...address, owner: "w" })) as [Delivery];
    expect(job).toMatchObject({ attributes: { a: [1] }, visibilityTimeoutSeconds: 61 });
    expect(runs.map(({ messageId }) => messageId)).toEqual(Array(3).fill(job.messageId));
    const last = { lastMessageId: job.messageId, lastState: "in_flight" };
    expect((await schedules.list(address)).schedules).toMatchObject([{ ...options, ...last }]);
    await queues.ack(identityOf(job));
    expect(await schedules.run(address)).toMatchObject({ outcome: "added" });
  });

  test("a wrong schedule is refused, and nothing is stored", async ({ expect }) => {
    const { schedules } = fixture.lockd;
    const namespace = freshQueue();
    const good = { namespace, name: "n", cron, queue: "a" };
    const wrong = [
      { cron: "0 24 * * *" },
      { cron: undefined },
      { timeZone: "Mars/Olympus" },
      { name: "a/b" },
      { payload: "é".repeat(4_097) },
      { attributes: { lockd_schedule: "other" } },
      { attributes: { long: "x".repeat(1_800) } },
      { ttlMs: -1 },
    ];
    for (const part of wrong) {
      expect(await refusal(schedules.add({ ...good, ...part }))).toBe("invalid_schedule");
    }
    expect(await refusal(schedules.add({ ...good, queue: undefined }))).toBe("missing_queue");
    expect((await schedules.list({ namespace })).schedules).toEqual([]);
    expect(await delayedIn(namespace)).toEqual([]);
  });
}
