import { expect, test } from "vitest";
import {
  acquire,
  acquireForUpdate,
  ConflictError,
  generateCorrelationId,
  get,
  getBytes,
  isValidCorrelationId,
  mutate,
  release,
  remove,
  SessionClosedError,
  update,
  updateBytes,
  withTransaction,
} from "../../src/index.ts";
import { request, sessionFixture } from "./leases/session-fixture.ts";

test("update stages a state that get reads, and release commits it", async () => {
  const { client } = sessionFixture();
  const session = await acquire(client, request);
  expect((await get(session)).exists).toBe(false);
  expect(await update(session, '{"n":1}')).toMatchObject({ newVersion: 1, bytes: 7 });
  expect(await (await get(session)).json()).toEqual({ n: 1 });
  expect(await client.loadOr(request.key, "nothing")).toBe("nothing");
  await release(session);
  expect(await client.load(request.key)).toEqual({ n: 1 });
  await expect(get(session)).rejects.toThrow(SessionClosedError);
});

test("updateBytes, mutate and remove change what getBytes reads", async () => {
  const { client } = sessionFixture();
  const session = await acquire(client, request);
  await updateBytes(session, Buffer.from('{"n":1}'));
  await mutate(session, "/n++");
  expect(Buffer.from((await getBytes(session)) ?? []).toString()).toBe('{"n":2}');
  expect(await remove(session)).toMatchObject({ removed: true });
  expect(await getBytes(session)).toBeNull();
});

test("each function passes its options on", async () => {
  const { client } = sessionFixture();
  const invalid = { timeoutMs: Number.NaN };
  await expect(acquire(client, request, invalid)).rejects.toThrow("timeoutMs must be");
  const session = await acquire(client, request);
  await update(session, "{}");
  const stale = { ifEtag: "0".repeat(64) };
  await expect(update(session, "{}", stale)).rejects.toThrow(ConflictError);
  await expect(updateBytes(session, Buffer.from("{}"), stale)).rejects.toThrow(ConflictError);
  await expect(mutate(session, "/n=1", stale)).rejects.toThrow(ConflictError);
  await expect(remove(session, stale)).rejects.toThrow(ConflictError);
  await expect(get(session, invalid)).rejects.toThrow("timeoutMs must be");
  await expect(getBytes(session, invalid)).rejects.toThrow("timeoutMs must be");
  await release(session, { rollback: true });
  expect(await client.getBytes(request.key)).toBeNull();
});

test("acquireForUpdate and withTransaction commit and return a result", async () => {
  const { client } = sessionFixture();
  const saved = await acquireForUpdate(client, request, (context) => context.save({ n: 1 }));
  expect(saved.newVersion).toBe(1);
  const mutated = await withTransaction(client, async (tx) =>
    (await tx.acquire(request.key)).mutate("/n++"),
  );
  expect(mutated.newVersion).toBe(2);
  expect(await client.load(request.key)).toEqual({ n: 2 });
});

test("generated correlation ids are valid and differ", () => {
  const ids = [generateCorrelationId(), generateCorrelationId()];
  expect(ids.filter(isValidCorrelationId)).toEqual(ids);
  expect(ids[0]).not.toBe(ids[1]);
});
