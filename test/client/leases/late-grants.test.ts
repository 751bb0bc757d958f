/** Work starts only under a lease that is known to run. */
import { describe, expect, it } from "vitest";
import { clientOver } from "../../../src/client/client.ts";
import type { LockdClient } from "../../../src/client/types.ts";
import { LeaseLostError } from "../../../src/index.ts";
import { settled } from "../../support/manual-clock.ts";
import { advancing, passive, type SessionFixture, sessionFixture } from "./session-fixture.ts";

/** The next grant is read `lateMs` after it was made. If it has ended, the key moves on. */
function readLate({ lockd, clock }: SessionFixture, lateMs: number): void {
  lockd.next("acquire", async ({ request }, through) => {
    const granted = await through();
    clock.work(lateMs);
    const next = { key: String(request.key), owner: "next", ttlSeconds: 10, blockSeconds: -1 };
    await lockd.acquire(next).catch(() => {});
    return granted;
  });
}

type Work = (fencingToken: number) => void;

const ways: Record<string, (client: LockdClient, work: Work) => Promise<unknown>> = {
  withLease: (client, work) => client.withLease("k", (lease) => work(lease.fencingToken)),
  "withLease with a slot": (client, work) =>
    client.withLease("k", { slots: 1 }, (lease) => work(lease.fencingToken)),
  acquire: async (client, work) => work((await client.acquire("k")).fencingToken),
  acquireForUpdate: (client, work) =>
    client.acquireForUpdate("k", async ({ session }) => work(session.fencingToken)),
  "a transaction": (client, work) =>
    client.transaction(async (tx) => work((await tx.acquire("k")).fencingToken), { retries: 1 }),
};

describe.each(Object.entries(ways))("%s", (_name, run) => {
  it("waits again if its grant has ended when it is read", async () => {
    const fixture = sessionFixture();
    readLate(fixture, 31_000);
    const tokens: number[] = [];
    await advancing(
      fixture.clock,
      run(fixture.client, (token) => tokens.push(token)),
    );
    expect(tokens).toEqual([3]);
  });

  it("renews an old grant before the work", async () => {
    const fixture = sessionFixture();
    readLate(fixture, 20_000);
    let verbs = "";
    await run(fixture.client, () => {
      verbs = fixture.lockd.verbs;
    });
    expect(verbs).toBe("acquire acquire keepAlive");
  });
});

it("a grant after a wait of seconds costs no further call", async () => {
  const { client, clock, lockd } = sessionFixture();
  await client.acquire("k", { ttlMs: 10_000 });
  await advancing(
    clock,
    client.withLease("k", () => {}),
  );
  expect(lockd.verbs).toBe("acquire acquire release");
});

it("a wall clock that is behind does not hide a late grant", async () => {
  const fixture = sessionFixture();
  const { clock } = fixture;
  const behind = {
    wallMs: () => clock.wallMs() - 31_000,
    monotonicMs: () => clock.monotonicMs(),
    schedule: (delayMs: number, run: () => void) => clock.schedule(delayMs, run),
  };
  const client = clientOver(() => fixture.lockd, { clock: behind });
  readLate(fixture, 31_000);
  const token = client.withLease("k", (lease) => lease.fencingToken);
  expect(await advancing(clock, token)).toBe(3);
});

it("a grant that the server has shortened is not taken for a long one", async () => {
  const fixture = sessionFixture();
  readLate(fixture, 1_801_000);
  const token = fixture.client.withLease("k", { ttlMs: 7_200_000 }, (lease) => lease.fencingToken);
  expect(await advancing(fixture.clock, token)).toBe(3);
});

it("a lease that the caller's idempotency key brings back is renewed", async () => {
  const { client, clock } = sessionFixture();
  const options = { idempotencyKey: "0123456789abcdef" };
  await client.acquire("k", options);
  await clock.advance(29_000);
  const again = await client.acquire("k", options);
  expect(again.fencingToken).toBe(1);
  expect(again.expiresAt.getTime()).toBe(clock.wallMs() + 30_000);
});

it("a call that may not wait reports the next holder", async () => {
  const fixture = sessionFixture();
  readLate(fixture, 31_000);
  const result = await fixture.client.tryWithLease("k", () => "ran");
  expect(result).toMatchObject({ acquired: false, holder: { owner: "next" } });
});

it("the second wait gets only what is left of waitMs", async () => {
  const fixture = sessionFixture();
  readLate(fixture, 31_000);
  const call = advancing(fixture.clock, fixture.client.acquire("k", { waitMs: 35_000 }));
  await expect(call).rejects.toMatchObject({ code: "acquire_timeout" });
});

it("with ifNotExists, the call fails as a lost lease", async () => {
  const fixture = sessionFixture();
  readLate(fixture, 31_000);
  await expect(fixture.client.acquire("k", { ifNotExists: true })).rejects.toThrow(LeaseLostError);
});

it("in a transaction, the call fails as a lost lease and does not ask again", async () => {
  const fixture = sessionFixture();
  readLate(fixture, 31_000);
  const call = fixture.client.transaction((tx) => tx.acquire("k"));
  await expect(advancing(fixture.clock, call)).rejects.toThrow(LeaseLostError);
  expect(fixture.lockd.verbs).not.toMatch(/keepAlive.* acquire/);
});

it("a renewal that fails is repeated, and one that is read late proves nothing", async () => {
  const fixture = sessionFixture();
  const { client, clock, lockd } = fixture;
  readLate(fixture, 20_000);
  lockd.fail("keepAlive", passive).next("keepAlive", async (_probed, through) => {
    const renewed = await through();
    clock.work(31_000);
    return renewed;
  });
  expect((await advancing(clock, client.acquire("k"))).fencingToken).toBe(2);
});

it("a slow renewal that has confirmed the lease is not repeated before the work", async () => {
  const fixture = sessionFixture();
  readLate(fixture, 20_000);
  fixture.lockd.next("keepAlive", async (_probed, through) => {
    const renewed = await through();
    fixture.clock.work(20_000);
    return renewed;
  });
  fixture.lockd.fail("keepAlive", passive, 100);
  expect(await fixture.client.withLease("k", () => "ran")).toBe("ran");
});

it("a grant that cannot be renewed is released", async () => {
  const fixture = sessionFixture();
  readLate(fixture, 15_000);
  fixture.lockd.fail("keepAlive", passive, 6);
  await expect(advancing(fixture.clock, fixture.client.acquire("k"), 50)).rejects.toBe(passive);
  expect(fixture.lockd.verbs).toMatch(/keepAlive release$/);
  expect(await fixture.lockd.status({ key: "k" })).toMatchObject({ held: false });
});

it("a lease that is too short for any work is returned as it is", async () => {
  const fixture = sessionFixture();
  readLate(fixture, 5);
  expect((await fixture.client.acquire("k", { ttlMs: 1 })).fencingToken).toBe(1);
});

it.each(["withLease", "acquireForUpdate"] as const)(
  "%s does not start after other work has blocked the process since the grant",
  async (method) => {
    const { client, clock, lockd } = sessionFixture();
    const together = Promise.withResolvers<void>();
    const held = async (_probed: unknown, through: () => Promise<unknown>) => {
      const granted = await through();
      await together.promise;
      return granted;
    };
    lockd.next("acquire", held).next("acquire", held);
    const started: string[] = [];
    const calls = ["a", "b"].map((key) => {
      const work = async (): Promise<void> => {
        started.push(key);
        clock.work(31_000);
      };
      if (method === "withLease") return client.withLease(key, work);
      return client.acquireForUpdate(key, work, { retryHandler: false });
    });
    const ended = Promise.allSettled(calls);
    await settled();
    together.resolve();
    expect((await ended)[1]).toMatchObject({ reason: expect.any(LeaseLostError) });
    expect(started).toEqual(["a"]);
  },
);
