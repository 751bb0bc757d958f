/** A backup written by the first version of format 1; every later lockd must restore it. */
import { readFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import type { Engine } from "../../../../src/engine/engine.ts";
import { bytesOf, restored } from "./restored-store.ts";

/** Never regenerate this file: it stands for the backups that users have. */
const first = readFileSync(path.join(import.meta.dirname, "first-format.backup"));

const owner = "reader";

async function read(engine: Engine, key: string): Promise<string | undefined> {
  const { exists, body } = await engine.get({ key, public: true });
  return exists ? (await bytesOf(body)).toString() : undefined;
}

async function take(engine: Engine, queue: string): Promise<string | undefined> {
  const ask = { queue, owner, waitSeconds: -1 };
  const [delivery] = await engine.queues.dequeue(ask).catch(() => []);
  if (delivery === undefined) return undefined;
  await engine.queues.ack(delivery);
  return (await bytesOf(delivery.payload)).toString();
}

test("restoring it hours later brings back all its content", async () => {
  const { engine, result } = await restored(first, 5 * 3_600_000);
  expect(result).toMatchObject({ messages: 6, deadLetters: 1, bodies: 3, damaged: [] });
  await engine.transactions.recovery.started;
  expect(await read(engine, "small")).toBe('{"n":2}');
  expect(await read(engine, "large")).toBe(JSON.stringify({ text: "x".repeat(20_000) }));
  expect(await engine.describe({ key: "small" })).toMatchObject({ version: 2 });
  const notes = { key: "small", name: "notes.txt", public: true };
  const { body } = await engine.attachments.retrieve(notes);
  expect((await bytesOf(body)).toString()).toBe("some notes");
  expect(await engine.status({ key: "held" })).toMatchObject({ held: false, version: 0 });
  const config = await engine.queries.namespaceConfig({ namespace: "default" });
  expect(config.preferredEngine).toBe("scan");

  expect([await take(engine, "ordered"), await take(engine, "ordered")]).toEqual(["1", "2"]);
  expect(await take(engine, "delayed")).toBe("later");
  const once = { queue: "once", dedupeKey: "d" };
  expect((await engine.queues.enqueue(once, Buffer.from("z"))).duplicate).toBe(true);
  expect(await take(engine, "once")).toBe("y".repeat(20_000));
  const { letters } = await engine.queues.deadLetters({ queue: "dead" });
  expect(letters).toMatchObject([{ lastError: { previous: { reason: "broken" } } }]);

  expect([await read(engine, "a1"), await read(engine, "b1")]).toEqual([undefined, undefined]);
  expect([await read(engine, "a2"), await read(engine, "b2")]).toEqual([
    '{"of":"a"}',
    '{"of":"b"}',
  ]);
  expect([await take(engine, "sent1"), await take(engine, "sent2")]).toEqual([undefined, "sent"]);
  expect((await engine.acquire({ key: "small", owner })).fencingToken).toBeGreaterThan(1e6);
});

test("restored at once, its delayed message still waits", async () => {
  const { engine, clock } = await restored(first);
  expect(await take(engine, "delayed")).toBeUndefined();
  await clock.advance(61_000);
  expect(await take(engine, "delayed")).toBe("later");
});
