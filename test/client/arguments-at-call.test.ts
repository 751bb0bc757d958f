/** Each test changes an argument right after the call, before anything can have been sent. */
import { expect, onTestFinished, test } from "vitest";
import { clientOver, internalsOf } from "../../src/client/client.ts";
import type { LeaseSession, LockdClient, Transaction } from "../../src/client/types.ts";
import { openTestLockd } from "../../src/testing/testing.ts";
import { founded } from "../features/islands/client/islands-fixture.ts";

async function opened() {
  const { lockd } = await openTestLockd();
  onTestFinished(() => lockd.close());
  return lockd;
}

/** Sends three kinds of payload three times, from the same objects, and changes them each time. */
function sendReusing(enqueue: (payload: object, options: object) => Promise<unknown>) {
  const user = { id: 0 };
  const options = { attributes: { user }, priority: 0 };
  const small = Buffer.alloc(1);
  const large = Buffer.alloc(20_000);
  const sent = [1, 2, 3].flatMap((id) => {
    user.id = id;
    return [{ user }, small.fill(`${id}`), large.fill(`${id}`)].map((one) => enqueue(one, options));
  });
  for (const bytes of [small, large]) bytes.fill("x");
  user.id = 9;
  options.priority = 9;
  return Promise.all(sent);
}

async function expectAsSent(client: LockdClient): Promise<void> {
  const found: string[] = [];
  for await (const { messageId, attributes, priority, contentType } of client.queues.peek("q")) {
    const { payload } = await client.queues.show("q", messageId);
    const text = Buffer.from(payload).toString().slice(-17);
    found.push(`${JSON.stringify(attributes)} ${priority} ${contentType} ${text}`);
  }
  const expected = [1, 2, 3].flatMap((id) =>
    [`json {"user":{"id":${id}}}`, `octet-stream ${id}`, `octet-stream ${`${id}`.repeat(17)}`].map(
      (rest) => `{"user":{"id":${id}}} 0 application/${rest}`,
    ),
  );
  expect(found.sort()).toEqual(expected.sort());
}

test("concurrent enqueues", async () => {
  const lockd = await opened();
  await sendReusing((payload, options) => lockd.enqueue("q", payload, options));
  await expectAsSent(lockd);
});

test("enqueueMany, whose array is reused too", async () => {
  const lockd = await opened();
  await sendReusing((payload, options) => {
    const messages = [{ payload, ...options }];
    const sent = lockd.enqueueMany("q", messages);
    messages.length = 0;
    return sent;
  });
  await expectAsSent(lockd);
});

test("enqueues in a transaction", async () => {
  const lockd = await opened();
  await lockd.transaction((tx) => sendReusing((payload, o) => tx.enqueue("q", payload, o)));
  await expectAsSent(lockd);
});

test.each(["client", "name"])("enqueues on another island, by its %s", async (how) => {
  const { fixture, here, there, other } = await founded();
  const islands = { reach: async () => there.client, close: async () => [] };
  internalsOf(here.client, "test").shared.islands = islands as never;
  const work = (tx: Transaction) => {
    const far = tx.on(how === "name" ? "far" : there.client);
    return sendReusing((payload, options) => far.enqueue("q", payload, options));
  };
  await here.client.transaction(work, { islands: true });
  await expectAsSent(clientOver(() => fixture.engine(other), { clock: fixture.clock }));
});

test.each(["update", "updateBytes", "updateStream", "updateAndRelease"] as const)(
  "the bytes of %s",
  async (method) => {
    const lockd = await opened();
    const lease = await lockd.acquire("key");
    const bytes = Buffer.from('{"n":1}');
    const updated = lease[method](bytes);
    bytes.write('{"n":2}');
    await updated;
    await lease.release();
    expect(await lockd.load("key")).toEqual({ n: 1 });
  },
);

test("the bytes of an attachment, and the selector that deletes one", async () => {
  const { attachments } = await (await opened()).acquire("key");
  const body = Buffer.from("1");
  const attached = ["a", "b"].map((name) => attachments.attach({ name, body }));
  body.write("2");
  const selector = { name: "a" };
  const deleted = attachments.delete(selector);
  selector.name = "b";
  await Promise.all([...attached, deleted]);
  expect(await (await attachments.retrieve(selector)).text()).toBe("1");
});

const changes: Record<string, (lease: LeaseSession, o: object) => Promise<unknown>> = {
  save: (lease, o) => lease.save({}, o),
  mutate: (lease, o) => lease.mutate("/n=1", o),
  remove: (lease, o) => lease.remove(o),
};

test.each(Object.entries(changes))("the condition of %s", async (_name, change) => {
  const lease = await (await opened()).acquire("key");
  const options = { ifVersion: 7 };
  await lease.save({});
  const changed = change(lease, options);
  options.ifVersion = lease.version;
  await expect(changed).rejects.toMatchObject({ code: "version_conflict" });
});

test("the error of a nack", async () => {
  const lockd = await opened();
  await lockd.enqueue("q", "job");
  const message = await lockd.dequeue("q", { owner: "w" });
  const error = { at: { step: 1 } };
  const nacked = message?.nack({ error });
  error.at.step = 2;
  await nacked;
  const [queued] = await Array.fromAsync(lockd.queues.peek("q"));
  expect(queued?.lastError).toEqual({ at: { step: 1 } });
});

test("the options of a listing that is read later", async () => {
  const lockd = await opened();
  await lockd.enqueue("q", "job", { namespace: "one" });
  const options = { namespace: "one" };
  const listing = lockd.queues.peek("q", options);
  options.namespace = "other";
  expect(await Array.fromAsync(listing)).toHaveLength(1);
});

test("a value to save, and the payload of a schedule", async () => {
  const lockd = await opened();
  const lease = await lockd.acquire("key");
  const value = { user: { id: 1 } };
  const schedule = { cron: "@daily", queue: "q", payload: value };
  const calls = [lease.saveAndRelease(value), lockd.schedules.add("daily", schedule)];
  value.user.id = 2;
  await Promise.all(calls);
  expect(await lockd.load("key")).toEqual({ user: { id: 1 } });
  expect(await Array.fromAsync(lockd.schedules.list())).toMatchObject([
    { payload: '{"user":{"id":1}}' },
  ]);
});
