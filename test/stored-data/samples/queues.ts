/** Samples of messages, dead letters, the settings of queues, schedules and outcomes. */
import assert from "node:assert/strict";
import type { Lockd } from "../../../src/api/lockd.ts";
import type { EnqueueRequest } from "../../../src/api/queues.ts";
import {
  assertHas,
  drain,
  json,
  largeText,
  long,
  sample,
  type Taken,
  take,
  takeOne,
  textOf,
} from "./sample.ts";

async function send(lockd: Lockd, queue: string, payload: string, more: EnqueueRequest = {}) {
  return (await lockd.queues.enqueue({ queue, ...more }, Buffer.from(payload))).messageId;
}

async function peek(lockd: Lockd, queue: string) {
  return (await lockd.observation.messages({ queue })).messages[0];
}

function stateLeaseOf({ namespace, queue, messageId, state }: Taken) {
  return { ...state, namespace, key: `q/${queue}/state/${messageId}` };
}

function addressOf(job: Taken) {
  return { ...job, stateLeaseId: job.state?.leaseId, stateFencingToken: job.state?.fencingToken };
}

const described = {
  attributes: { customer: "Müller", tags: [1, null] },
  payloadContentType: "text/plain",
  maxAttempts: 7,
};

const batch = {
  queue: "batch",
  idempotencyKey: "once",
  messages: ["a", "b"].map((payload) => ({ payload: Buffer.from(payload) })),
};

const yearly = {
  name: "yearly",
  cron: "0 0 29 2 *",
  timeZone: "Asia/Tokyo",
  queue: "scheduled",
  payload: "report",
  priority: 2,
  maxAttempts: 3,
};

const grouped = {
  ...yearly,
  name: "grouped",
  queue: "scheduled-group",
  group: "g",
  attributes: { a: 1 },
  visibilityMs: 90_000,
  ttlMs: 3_600_000,
  noOverlap: true,
};

const scheduleSample = (since: "0.3.0" | "0.4.0", definition: typeof yearly) =>
  sample({
    since,
    expires: true,
    async store(lockd) {
      const { nextAtUnix, nextMessageId } = await lockd.schedules.add(definition);
      return { nextAtUnix, nextMessageId };
    },
    async check(lockd, next) {
      const { name, queue } = definition;
      const { schedules } = await lockd.schedules.list({});
      assertHas(
        schedules.find((one) => one.name === name),
        { ...definition, ...next },
      );
      await lockd.schedules.run({ name });
      assert.deepEqual(await drain(lockd, queue), ["report"]);
    },
  });

export const queueSamples = {
  "ready messages, small and large": sample({
    since: "0.1.0",
    store: async (lockd) => [
      await send(lockd, "ready", "small", described),
      await send(lockd, "ready", largeText),
    ],
    async check(lockd, [small, large]) {
      await send(lockd, "ready", "sent today");
      assertHas(await takeOne(lockd, "ready"), {
        ...described,
        messageId: small,
        payload: "small",
        attempts: 1,
      });
      assertHas(await takeOne(lockd, "ready"), { messageId: large, payload: largeText });
      assert.deepEqual(await drain(lockd, "ready"), ["sent today"]);
    },
  }),
  "priorities and groups": sample({
    since: "0.1.0",
    async store(lockd) {
      await send(lockd, "ordered", "first", { group: "g" });
      await send(lockd, "ordered", "second", { group: "g" });
      await send(lockd, "ordered", "urgent", { priority: 5 });
    },
    async check(lockd) {
      await send(lockd, "ordered", "third", { group: "g" });
      assertHas(await takeOne(lockd, "ordered"), { payload: "urgent" });
      const first = await takeOne(lockd, "ordered");
      assert.deepEqual([first.payload, await take(lockd, "ordered")], ["first", []]);
      await lockd.queues.ack(first);
      assert.deepEqual(await drain(lockd, "ordered"), ["second", "third"]);
    },
  }),
  "a delayed message with a TTL": sample({
    since: "0.1.0",
    expires: true,
    async store(lockd) {
      const request = { queue: "delayed", delaySeconds: long, ttlSeconds: 2 * long };
      const { messageId, notVisibleUntilUnix } = await lockd.queues.enqueue(request, json("later"));
      return { messageId, notVisibleUntilUnix };
    },
    async check(lockd, notes) {
      assertHas(await peek(lockd, "delayed"), { ...notes, state: "delayed" });
      await lockd.queues.retry({ queue: "delayed", messageId: notes.messageId });
      assert.deepEqual(await drain(lockd, "delayed"), ['"later"']);
    },
  }),
  "a message that waits for a retry, with a state": sample({
    since: "0.1.0",
    expires: true,
    async store(lockd) {
      await send(lockd, "retrying", "job");
      const job = await takeOne(lockd, "retrying", { withState: true });
      await lockd.update(stateLeaseOf(job), json({ step: 2 }));
      await lockd.release({ ...stateLeaseOf(job), decide: false });
      await lockd.queues.nack({
        ...job,
        delaySeconds: long,
        lastError: { message: "bad gateway" },
      });
    },
    async check(lockd) {
      const failed = { retrying: true, failureAttempts: 1, lastError: { message: "bad gateway" } };
      assertHas(await peek(lockd, "retrying"), failed);
      const { queues } = await lockd.queues.list({ namespace: "default", queue: "retrying" });
      assertHas(queues, [{ delayed: 1, retrying: 1 }]);
      assertHas(await lockd.queues.retry({ queue: "retrying", all: true }), { retried: 1 });
      const job = await takeOne(lockd, "retrying", { withState: true });
      assertHas(job, { payload: "job", attempts: 2 });
      assert.equal(await textOf((await lockd.get(stateLeaseOf(job))).body), '{"step":2}');
    },
  }),
  "a leased message with a staged state": sample({
    since: "0.1.0",
    expires: true,
    async store(lockd) {
      await send(lockd, "leased", "job");
      const job = await takeOne(lockd, "leased", { withState: true });
      await lockd.update(stateLeaseOf(job), json({ step: 1 }));
      return job;
    },
    async check(lockd, job, { isRestored }) {
      if (isRestored) {
        const again = await takeOne(lockd, "leased");
        assert(again.messageId === job.messageId && again.fencingToken > job.fencingToken);
        return;
      }
      assertHas(await peek(lockd, "leased"), { state: "in_flight", owner: "maker" });
      assert.deepEqual(await take(lockd, "leased"), []);
      assert.equal(await textOf((await lockd.get(stateLeaseOf(job))).body), '{"step":1}');
      await lockd.queues.ack(addressOf(job));
      assert.equal(await peek(lockd, "leased"), undefined);
    },
  }),
  "a dedupe key": sample({
    since: "0.1.0",
    expires: true,
    store: (lockd) =>
      send(lockd, "deduped", "first", { dedupeKey: "k", dedupeWindowSeconds: long }),
    async check(lockd, messageId) {
      assert.deepEqual(await drain(lockd, "deduped"), ["first"]);
      assert.equal(await send(lockd, "deduped", "again", { dedupeKey: "k" }), messageId);
    },
  }),
  "a dead letter": sample({
    since: "0.1.0",
    async store(lockd) {
      const messageId = await send(lockd, "dead", largeText, { ...described, maxAttempts: 1 });
      await lockd.queues.nack({ ...(await takeOne(lockd, "dead")), lastError: "no such user" });
      assert.deepEqual(await take(lockd, "dead"), []);
      return {
        messageId,
        lastError: (await lockd.queues.deadLetters({ queue: "dead" })).letters[0]?.lastError,
      };
    },
    async check(lockd, { messageId, lastError }) {
      const { letter, payload } = await lockd.queues.deadLetter({ queue: "dead", messageId });
      assertHas(letter, { ...described, maxAttempts: 1, attempts: 1, lastError });
      assert.match(JSON.stringify(lastError), /no such user/);
      assert.equal(await textOf(payload), largeText);
      await lockd.queues.redrive({ queue: "dead", messageId });
      assert.deepEqual(await drain(lockd, "dead"), [largeText]);
    },
  }),
  "a batch with an idempotency key": sample({
    since: "0.3.0",
    expires: true,
    store: async (lockd) =>
      (await lockd.queues.enqueueMany(batch)).messages.map((one) => one.messageId),
    async check(lockd, ids) {
      const { messages } = await lockd.queues.enqueueMany(batch);
      assert.deepEqual(
        messages.map((one) => one.messageId),
        ids,
      );
      assert.deepEqual(await drain(lockd, "batch"), ["a", "b"]);
    },
  }),
  "a paused queue, and one with a rate": sample({
    since: "0.3.0",
    async store(lockd) {
      await send(lockd, "paused", "job");
      await lockd.queues.configure({ queue: "paused", paused: true });
      for (const payload of ["a", "b"]) await send(lockd, "limited", payload);
      await lockd.queues.configure({ queue: "limited", rate: "1/9999d" });
      await lockd.queues.ack(await takeOne(lockd, "limited"));
    },
    async check(lockd) {
      assert.deepEqual([await take(lockd, "paused"), await take(lockd, "limited")], [[], []]);
      const { queues } = await lockd.queues.list({ namespace: "default", queue: "limited" });
      assertHas(queues, [{ rate: "1/9999d", ready: 1 }]);
      await lockd.queues.configure({ queue: "paused", paused: false });
      assert.deepEqual(await drain(lockd, "paused"), ["job"]);
    },
  }),
  "a schedule": scheduleSample("0.3.0", yearly),
  "a schedule with a group": scheduleSample("0.4.0", grouped),
  "a unique message with a replaced payload": sample({
    since: "0.4.0",
    async store(lockd) {
      await send(lockd, "unique", `old ${largeText}`, { unique: "k" });
      return await send(lockd, "unique", largeText, { unique: "k", replace: true });
    },
    async check(lockd, messageId) {
      assert.equal(await send(lockd, "unique", "again", { unique: "k" }), messageId);
      assert.deepEqual(await drain(lockd, "unique"), [largeText]);
    },
  }),
  "a source id": sample({
    since: "0.4.0",
    expires: true,
    store: (lockd) => send(lockd, "sourced", "row", { sourceId: "row-1" }),
    async check(lockd, messageId) {
      assert.equal(await send(lockd, "sourced", "row", { sourceId: "row-1" }), messageId);
      assert.deepEqual(await drain(lockd, "sourced"), ["row"]);
    },
  }),
  "a keep time and an outcome": sample({
    since: "0.4.0",
    expires: true,
    async store(lockd) {
      await lockd.queues.configure({ queue: "kept", keepSeconds: 86_400 });
      const messageId = await send(lockd, "kept", "job");
      await lockd.queues.ack({ ...(await takeOne(lockd, "kept")), result: { pages: 3 } });
      return messageId;
    },
    async check(lockd, messageId) {
      const { finished } = await lockd.queues.outcome({ queue: "kept", messageId, waitSeconds: 0 });
      assertHas(finished, { state: "done", attempts: 1 });
      assert.equal(JSON.stringify(finished?.result), '{"pages":3}');
      assertHas(await lockd.queues.configure({ queue: "kept", paused: false }), {
        keepSeconds: 86_400,
      });
    },
  }),
  "the progress of a job": sample({
    since: "0.5.0",
    expires: true,
    async store(lockd) {
      await send(lockd, "progressing", "job");
      const job = await takeOne(lockd, "progressing");
      await lockd.queues.extend({ ...job, extendBySeconds: long, progress: { percent: 40 } });
    },
    async check(lockd, _notes, { isRestored }) {
      const progress = JSON.stringify((await peek(lockd, "progressing"))?.progress);
      assert.equal(progress, isRestored ? undefined : '{"percent":40}');
    },
  }),
};
