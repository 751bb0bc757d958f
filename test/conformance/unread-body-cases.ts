/** Programs that drop large bodies unread. The end of the suite checks that nothing stays open. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { clientOver } from "../../src/client/client.ts";
import { collectGarbage } from "../support/open-resources.ts";
import { addressOf, expect, freshKey, json, type LockdFixture, test } from "./lockd-suite.ts";

/** Too large for a record, and for what a connection buffers. */
const large = { text: "x".repeat(600_000) };

/** What a finalizer has let go of is found only by the next collection. */
async function collectTwice(): Promise<void> {
  for (const _ of [1, 2]) {
    await nextTurn();
    collectGarbage();
  }
  await nextTurn();
}

export function unreadStateCases(fixture: LockdFixture): void {
  const newClient = () => clientOver(() => fixture.lockd, {});

  test("unread bodies: a program reads only the version of a state, or its beginning", async () => {
    const [client, key] = [newClient(), freshKey()];
    await fixture.commit(key, large);
    expect((await client.get(key)).version).toBe(1);
    expect((await client.get(key)).stream().locked).toBe(false);
    expect((await (await client.get(key)).stream().getReader().read()).done).toBe(false);
  });

  test("unread bodies: a program aborts its reads at any step", async () => {
    const [client, key] = [newClient(), freshKey()];
    await fixture.commit(key, large);
    for (let turns = 0; turns < 4; turns += 1) {
      const stop = new AbortController();
      const loading = client.load(key, { signal: stop.signal }).catch(() => large);
      for (let turn = 0; turn < turns; turn += 1) await nextTurn();
      stop.abort();
      expect(await loading).toEqual(large);
    }
  });

  test("unread bodies: a program looks only at the size of an attachment", async () => {
    const lease = addressOf(await fixture.acquire());
    await fixture.lockd.attachments.attach({ ...lease, name: "a" }, json(large));
    await fixture.lockd.release(lease);
    const { size } = await newClient().publicAttachments(lease.key).retrieve({ name: "a" });
    expect(size).toBe(json(large).length);
  });

  test("unread bodies: a stream outlives the result that it came from", async () => {
    const key = freshKey();
    await fixture.commit(key, large);
    const stream = (await newClient().get(key)).stream();
    await collectTwice();
    expect(await new Response(stream).json()).toEqual(large);
  });
}

export function unreadPayloadCases(fixture: LockdFixture): void {
  test("unread bodies: a program settles jobs, and looks at a dead letter's error", async () => {
    const client = clientOver(() => fixture.lockd, {});
    const queue = freshKey("unread").replace("/", "-");
    const { messageId } = await client.enqueue(queue, large, { maxAttempts: 1 });
    await (await client.dequeue(queue, { owner: "w" }))?.nack();
    expect((await client.queues.deadLetter(queue, messageId)).failureAttempts).toBe(1);
    for (let count = 0; count < 2; count += 1) await client.enqueue(queue, large);
    const batch = await client.dequeueBatch(queue, { owner: "w", pageSize: 2 });
    for (const message of batch) await message.ack();
    expect(batch).not.toEqual([]);
  });
}

export function unreadRowCases(fixture: LockdFixture): void {
  test("unread bodies: a program drops the documents of a query, or keeps only a row", async () => {
    const namespace = freshKey("unread").replace("/", "-");
    const client = clientOver(() => fixture.lockd, { namespace });
    await client.modify("k", () => large);
    const query = () => client.query({ return: "documents", refresh: "wait_for" });
    expect((await query()).namespace).toBe(namespace);
    const firstRow = async () => (await (await query())[Symbol.asyncIterator]().next()).value;
    expect((await firstRow()).key).toBe("k");
    const stream = (await firstRow()).doc.stream();
    await collectTwice();
    expect(await new Response(stream).json()).toEqual(large);
  });
}
