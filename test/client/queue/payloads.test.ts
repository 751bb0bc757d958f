/** What `enqueue` makes of each kind of payload. */
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import type { Payload } from "../../../src/client/queue/queue-types.ts";
import type { LockdClient } from "../../../src/client/types.ts";
import { queueFixture } from "./queue-fixture.ts";

async function received(client: LockdClient) {
  const message = await client.dequeue("q", { owner: "w", waitMs: 0 });
  return message && [await message.payload.text(), message.contentType];
}

async function* chunks() {
  yield Buffer.from("ab");
}

const json = "application/json";
const bytes = "application/octet-stream";

test.for<[string, Payload, string, string]>([
  ["an object", { to: "åda" }, '{"to":"åda"}', json],
  ["an array", [1, null], "[1,null]", json],
  ["an object without a prototype", Object.create(null), "{}", json],
  ["an object of another realm", runInNewContext("({ a: 1 })"), '{"a":1}', json],
  ["a string", "ab", "ab", bytes],
  ["bytes", Buffer.from("ab"), "ab", bytes],
  ["an object that is a stream", { [Symbol.asyncIterator]: chunks }, "ab", bytes],
  ["a Blob", new Blob(["ab"]), "ab", bytes],
  ["a function that opens a stream", chunks, "ab", bytes],
  ["null", null, "", bytes],
])("%s, outside and inside a transaction", async ([, payload, text, type]) => {
  await using client = queueFixture().client;
  await client.enqueue("q", payload);
  expect(await received(client)).toEqual([text, type]);
  await client.transaction((tx) => tx.enqueue("q", payload));
  expect(await received(client)).toEqual([text, type]);
});

test("JSON keeps a content type that the caller names", async () => {
  await using client = queueFixture().client;
  await client.enqueue("q", {}, { contentType: "application/ld+json" });
  expect(await received(client)).toEqual(["{}", "application/ld+json"]);
});

const cycle: { next?: unknown } = {};
cycle.next = cycle;

test.for<[string, Payload, RegExp]>([
  ["a BigInt", { amount: 1n }, /no JSON form: .*BigInt/],
  ["a cycle", cycle, /no JSON form: .*circular.*'next'/s],
  ["a Map", new Map(), /not an instance of a class/],
])("%s is refused, and nothing is stored", async ([, payload, cause]) => {
  await using client = queueFixture().client;
  const error = { name: "LockdConfigError", message: expect.stringMatching(cause) };
  await expect(client.enqueue("q", payload)).rejects.toMatchObject(error);
  await expect(client.transaction((tx) => tx.enqueue("q", payload))).rejects.toMatchObject(error);
  expect(await received(client)).toBeNull();
});
