/** The messages that a transaction of the library takes and sends, in virtual time. */
import { expect, test } from "vitest";
import type { LockdClient, Transaction } from "../../../src/client/types.ts";
import { advancing, lostResponse } from "../leases/session-fixture.ts";
import { txnFixture } from "./txn-probe.ts";

/** The next dequeue takes its message, and its response is lost. */
function losingOneDequeue(lockd: ReturnType<typeof txnFixture>["lockd"]): void {
  const { queues } = lockd;
  let losses = 1;
  const losing = new Proxy(queues, {
    get: (target, name) => {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      return async (...call: unknown[]) => {
        const response: unknown = await Reflect.apply(member, target, call);
        if (name !== "dequeue" || losses === 0) return response;
        losses -= 1;
        throw lostResponse();
      };
    },
  });
  Object.defineProperty(lockd, "queues", { value: losing });
}

test("a message whose delivery was lost on its way is not acknowledged unseen", async () => {
  const { client, lockd, read } = txnFixture();
  losingOneDequeue(lockd);
  await client.enqueue("work", "first");
  await client.enqueue("work", "second");
  const seen: (string | undefined)[] = [];
  const work = async (tx: Transaction): Promise<void> => {
    const again = (): ReturnType<Transaction["dequeue"]> => tx.dequeue("work", { waitMs: "none" });
    // A body that tries once more by itself, as bodies do.
    const message = await again().catch(() => (tx.signal.aborted ? null : again()));
    seen.push(await message?.payload.text());
    await (await tx.acquire("total")).save({ n: seen.length }).catch(() => undefined);
  };
  await expect(client.transaction(work)).rejects.toMatchObject({ code: "txn_conflict" });
  expect(await read("total")).toBeNull();
  const left: (string | undefined)[] = [];
  for (let at = 0; at < 2; at += 1) {
    const message = await client.dequeue("work", { owner: "w", waitMs: "none" });
    left.push(await message?.payload.text());
  }
  expect(left.sort()).toEqual(["first", "second"]);
});

test("a run whose delivery was lost may be run again", async () => {
  const { client, clock, lockd, read } = txnFixture();
  losingOneDequeue(lockd);
  await client.enqueue("work", "only");
  const running = client.transaction(
    async (tx) => {
      const message = await tx.dequeue("work", { waitMs: "none" }).catch(() => null);
      await (await tx.acquire("total")).save({ text: await message?.payload.text() });
    },
    { retries: 1 },
  );
  await advancing(clock, running);
  expect(await read("total")).toEqual({ text: "only" });
});

/** Texts of everything that is ready in a queue; each is acknowledged. */
async function drained(client: LockdClient, queue: string): Promise<readonly string[]> {
  const texts: string[] = [];
  for (;;) {
    const message = await client.dequeue(queue, { owner: "w", waitMs: "none" });
    if (message === null) return texts;
    texts.push(await message.payload.text());
    await message.ack();
  }
}

test("a body that only sends stays open for as long as it takes, and not longer", async () => {
  const { client, clock, probe } = txnFixture();
  const work = client.transaction(async (tx) => {
    await tx.enqueue("out", "slow");
    await new Promise<void>((resolve) => clock.schedule(300_000, resolve));
  });
  await advancing(clock, work, 5_000);
  expect(await drained(client, "out")).toEqual(["slow"]);
  const requested = probe.decisions.length;
  expect(probe.decisions.at(-1)?.state).toBe("commit");
  await clock.advance(120_000);
  expect(probe.decisions.length).toBe(requested);
});

test("a sender that asks for a long time renews within the time the server gave", async () => {
  const { client, clock, lockd, probe } = txnFixture();
  const after = (ms: number) => new Promise<void>((resolve) => clock.schedule(ms, resolve));
  const work = client.transaction(
    async (tx) => {
      await tx.enqueue("out", "slow");
      await after(40_000);
      // What the sweeper does with whatever is past its deadline.
      const { state } = await lockd.transactions.replay({ txnId: tx.txnId });
      expect(state).toBe("pending");
      await after(60_000);
    },
    { ttlMs: 120_000 },
  );
  const startMs = clock.wallMs();
  await advancing(clock, work, 5_000);
  expect(await drained(client, "out")).toEqual(["slow"]);
  const [first] = probe.decisions;
  expect(first?.state).toBe("pending");
  expect(Number(first?.expiresAtUnix)).toBeGreaterThanOrEqual((startMs + 120_000) / 1_000);
});

test("a sender whose transaction was rolled back elsewhere is signalled", async () => {
  const { client, clock, lockd } = txnFixture();
  const startMs = clock.wallMs();
  const work = client.transaction(async (tx) => {
    await tx.enqueue("out", "slow");
    await lockd.transactions.decide({ txnId: tx.txnId, state: "rollback" });
    await new Promise((resolve) => tx.signal.addEventListener("abort", resolve));
    tx.signal.throwIfAborted();
  });
  await expect(advancing(clock, work, 5_000)).rejects.toMatchObject({ code: "txn_conflict" });
  expect(clock.wallMs() - startMs).toBeLessThan(60_000);
});

test("an enqueue that nobody waited for is committed with the others", async () => {
  const { client } = txnFixture();
  const unwatched: Promise<unknown>[] = [];
  await client.transaction(async (tx) => {
    await tx.enqueue("out", "first");
    for (const text of ["second", "third"]) unwatched.push(tx.enqueue("out", text));
  });
  await Promise.all(unwatched);
  expect(await drained(client, "out")).toEqual(["first", "second", "third"]);
});

test("a dequeue that nobody waited for is not acknowledged unseen", async () => {
  const { client } = txnFixture();
  await client.enqueue("in", "x");
  const unwatched: Promise<unknown>[] = [];
  const work = client.transaction(async (tx) => {
    await tx.enqueue("out", "made of nothing");
    unwatched.push(tx.dequeue("in").catch(() => null));
  });
  await expect(work).rejects.toMatchObject({ code: "txn_conflict" });
  await Promise.all(unwatched);
  expect(await drained(client, "out")).toEqual([]);
});
