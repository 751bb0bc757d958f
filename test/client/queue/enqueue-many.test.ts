/** `enqueueMany`: how it divides its messages, and what is stored when it fails. */
import { expect, test } from "vitest";
import { failure, LockdTransportError } from "../../../src/api/errors.ts";
import type { NewMessage } from "../../../src/client/queue/queue-types.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { type QueueFixture, queueFixture } from "./queue-fixture.ts";

const numbered = (length: number): NewMessage[] =>
  Array.from({ length }, (_, at) => ({ payload: `${at}` }));

const sizes = ({ requests }: QueueFixture) =>
  requests("enqueueMany").map(({ messages }) => (messages as unknown[]).length);

async function drain({ client }: QueueFixture): Promise<string[]> {
  const texts: string[] = [];
  for (;;) {
    const page = await client.dequeueBatch("q", { owner: "w", waitMs: 0, pageSize: 64 });
    if (page.length === 0) return texts;
    for (const { payload } of page) texts.push(await payload.text());
  }
}

test("any number of messages arrives in order, large ones and streams included", async () => {
  const f = queueFixture();
  const large = "x".repeat(9_000);
  const given = [...numbered(300), { payload: large }, { payload: new Blob(["blob"]) }];
  const results = await f.client.enqueueMany("q", [
    ...given,
    { payload: { a: 1 } },
    { payload: null },
  ]);
  expect(f.verbs()).toBe("enqueueMany enqueueMany enqueue enqueue enqueueMany");
  expect(sizes(f)).toEqual([250, 50, 2]);
  const texts = [...numbered(300).map(({ payload }) => payload), large, "blob", '{"a":1}', ""];
  expect(await drain(f)).toEqual(texts);
  expect(results.map(({ payloadBytes }) => payloadBytes)).toEqual(
    texts.map((one) => `${one}`.length),
  );
  expect(await f.client.enqueueMany("q", [])).toEqual([]);
});

test("groups, dedupe keys and long payloads make batches shorter", async () => {
  const f = queueFixture();
  const keyed = numbered(100).map((one, at) => ({ ...one, group: `${at}`, dedupeKey: `${at}` }));
  await f.client.enqueueMany("q", keyed);
  await f.client.enqueueMany("q", Array(20).fill({ payload: "x".repeat(8_000) }));
  expect(sizes(f)).toEqual([83, 17, 14, 6]);
});

test("the options of the call are defaults for its messages", async () => {
  const f = queueFixture();
  const given = [
    { payload: "a", maxAttempts: undefined },
    { payload: "b", maxAttempts: 7 },
  ];
  const common = { namespace: "n", maxAttempts: 2, correlationId: "c", delayMs: 1_500 };
  expect(await f.client.enqueueMany("q", given, common)).toMatchObject([
    { namespace: "n", maxAttempts: 2, correlationId: "c" },
    { namespace: "n", maxAttempts: 7, correlationId: "c" },
  ]);
  const take = () => f.client.dequeue("q", { namespace: "n", owner: "w", waitMs: 0 });
  await f.clock.advance(1_499);
  expect(await take()).toBeNull();
  await f.clock.advance(1);
  expect(await take()).not.toBeNull();
});

test.each([
  ["text", {}, /messages\[1\] must be an object with a payload/],
  [{ to: "ada" }, {}, /messages\[1\] must be an object with a payload/],
  [{ payload: "", delay: 5 }, {}, /messages\[1\]: unknown option "delay"; did you mean delayMs/],
  [{ payload: "", txnId: "t" }, {}, /messages\[1\]: txnId belongs in the last argument/],
  [{ payload: 5 }, {}, /messages\[1\]: payload must be a string/],
  [{ payload: "" }, { dedupeKey: "k" }, /each message its own dedupeKey/],
])("the mistake in %j, %j is found before anything is sent", async (second, options, text) => {
  const f = queueFixture();
  const given = [{ payload: "a" }, second as NewMessage];
  await expect(f.client.enqueueMany("q", given, options)).rejects.toThrow(text);
  expect(f.calls).toEqual([]);
});

test("a refused message ends the call: those before it are stored, and none after it", async () => {
  const f = queueFixture();
  const given = numbered(600).with(253, { payload: "bad", priority: 101 });
  await expect(f.client.enqueueMany("q", given)).rejects.toMatchObject({
    name: "LockdApiError",
    code: "invalid_queue_option",
    outcomeUnknown: false,
    enqueued: 253,
  });
  expect(await drain(f)).toHaveLength(253);
});

test.each([
  new LockdTransportError("transport", "cut", { outcomeUnknown: true }),
  // The retry of a batch has met a server before 0.3.0.
  failure("not_found", "no such route", { outcomeUnknown: true }),
  // It has met a server before 0.4.0.
  failure("invalid_body", 'messages[1]: unknown field "unique" in the body', {
    outcomeUnknown: true,
  }),
])("a batch that may be stored is not sent again as single messages: %s", async (error) => {
  const f = queueFixture();
  f.lose("enqueueMany", error);
  const failed = await f.client.enqueueMany("q", numbered(300)).catch((thrown: unknown) => thrown);
  expect(failed).toBeInstanceOf(error.constructor);
  expect(failed).toMatchObject({ outcomeUnknown: true, enqueued: 0, message: error.message });
  expect(await drain(f)).toHaveLength(250);
});

test("in a transaction the messages appear at the commit", async () => {
  const f = queueFixture();
  const txnId = systemRandom().xid();
  await f.client.enqueueMany("q", numbered(2), { txnId });
  expect(await drain(f)).toEqual([]);
  await f.client.txn.commit({ txnId });
  expect(await drain(f)).toEqual(["0", "1"]);
});

test.each([{ payload: { id: 1n } }, { payload: "x", delayMs: -1 }])(
  "a message that cannot be sent is named by its position, and nothing is stored: %#",
  async (bad) => {
    const f = queueFixture();
    await expect(f.client.enqueueMany("q", [...numbered(300), bad])).rejects.toMatchObject({
      name: "LockdConfigError",
      code: "invalid_option",
      message: expect.stringMatching(/^enqueueMany: messages\[300\]: /),
    });
    expect(await drain(f)).toEqual([]);
  },
);
