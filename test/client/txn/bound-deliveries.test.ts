/** A message that a transaction takes: no commit stands without it (docs/decisions/0011-…). */
import { expect, test } from "vitest";
import type { DequeueRequest } from "../../../src/api/queues.ts";
import { sessionFixture } from "../leases/session-fixture.ts";

type Instead = (request: DequeueRequest) => unknown;

/** A client whose queue calls of some verbs are handled, or refused, by `instead` first. */
function fixture(instead: { dequeue?: Instead; extend?: Instead } = {}) {
  const given = sessionFixture();
  const requested: { readonly verb: string; readonly request: DequeueRequest }[] = [];
  const queues = new Proxy(given.lockd.queues, {
    get: (target, name) => {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      return async (...call: unknown[]) => {
        const request = call[0] as DequeueRequest;
        requested.push({ verb: String(name), request });
        const early =
          name === "dequeue" || name === "extend" ? instead[name]?.(request) : undefined;
        return early ?? Reflect.apply(member, target, call);
      };
    },
  });
  Object.defineProperty(given.lockd, "queues", { value: queues });
  const bound = (): readonly unknown[] =>
    requested.filter(({ verb }) => verb === "dequeue").map(({ request }) => request.txnBound);
  const read = (key: string) => given.client.loadOr(key, null);
  return { ...given, requested, bound, read };
}

const soon = { waitMs: "none", visibilityMs: 4_000 } as const;
const other = { owner: "other", waitMs: "none" } as const;

/** Pretends to have extended the lease, as a paused process would believe. */
function believed(): object {
  const visibilityTimeoutSeconds = 4;
  return { leaseExpiresAtUnix: 9_999_999_999, visibilityTimeoutSeconds, metaEtag: "believed" };
}

test("a commit fails when the lease of its message was lost", async () => {
  const { client, clock, read, bound } = fixture({ extend: believed });
  await client.enqueue("in", "x");
  let stolen: Awaited<ReturnType<typeof client.dequeue>> = null;
  const work = client.transaction(async (tx) => {
    await tx.dequeue("in", soon);
    await (await tx.acquire("total")).save({ n: 1 });
    await clock.advance(5_000);
    stolen = await client.dequeue("in", other);
  });
  await expect(work).rejects.toMatchObject({ code: "txn_conflict" });
  expect(stolen).toMatchObject({ attempts: 2 });
  expect(await read("total")).toBeNull();
  // The other consumer is in no transaction.
  expect(bound()).toEqual([true, undefined]);
});

test("a commit acknowledges a bound message", async () => {
  const { client, read } = fixture();
  await client.enqueue("in", "x");
  await client.transaction(async (tx) => {
    const message = await tx.dequeueWithState("in", soon);
    await (await tx.acquire("total")).save({ text: await message?.payload.text() });
  });
  expect(await read("total")).toEqual({ text: "x" });
  expect(await client.dequeue("in", other)).toBeNull();
});

test("a plain dequeue with a txnId can ask for txnBound too", async () => {
  const { client, bound } = fixture();
  await client.enqueue("in", "x");
  const txnId = "0000000000000000000g";
  await client.dequeue("in", { ...other, txnId, txnBound: true });
  expect(bound()).toEqual([true]);
});
