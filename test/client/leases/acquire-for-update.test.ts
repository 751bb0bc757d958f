import { once } from "node:events";
import { describe, expect, it, vi } from "vitest";
import {
  AlreadyExistsError,
  apiErrorOf,
  LeaseLostError,
  LockdTransportError,
} from "../../../src/api/errors.ts";
import { lostReleaseRetries } from "../../../src/client/leases/release.ts";
import { pause } from "../../../src/platform/pause.ts";
import { failureOf } from "../transports/http/http-fixture.ts";
import {
  advancing,
  leaseExpired,
  leaseRequired,
  lostResponse,
  passive,
  request,
  sessionFixture,
} from "./session-fixture.ts";

const unavailable = apiErrorOf("store_unavailable", "later", { status: 503 });

describe("acquireForUpdate", () => {
  it("hands out an absent state, commits, and gives the handler's value", async () => {
    const { client, lockd } = sessionFixture();
    const value = await client.acquireForUpdate(request, async (context) => {
      expect(context.state.exists).toBe(false);
      expect(context.attempt).toBe(1);
      await context.save({ n: 1 });
      return "value";
    });
    expect(value).toBe("value");
    // The state came with the lease: no separate read.
    expect(lockd.verbs).toBe("acquire update release");
    expect(await client.load("orders/1")).toEqual({ n: 1 });
  });

  it("commits nothing if the handler stops because its client closes", async () => {
    const { client, lockd } = sessionFixture();
    // A transport can stay usable for a while, as when a renewal is still on its way.
    vi.spyOn(lockd, "close").mockResolvedValue();
    const running = client.acquireForUpdate(request, async ({ session, signal }) => {
      await session.save({ half: true });
      await Promise.all([once(signal, "abort"), client.close()]);
    });
    await expect(running).rejects.toThrow("this client was closed");
    expect(await lockd.status({ key: request.key })).toMatchObject({ version: 0 });
  });

  it("reads separately when the server did not send the state along", async () => {
    const { client, lockd } = sessionFixture();
    lockd.next("acquire", async (_probed, through) => ({
      ...((await through()) as object),
      state: undefined,
    }));
    await client.acquireForUpdate(request, async (context) => {
      expect(context.state.exists).toBe(false);
    });
    expect(lockd.verbs).toBe("acquire get release");
  });

  it("takes two calls when the handler ends with saveAndRelease", async () => {
    const { client, lockd } = sessionFixture();
    await client.acquireForUpdate(request, async (context) => {
      const { n } = context.state.exists ? await context.state.json<{ n: number }>() : { n: 0 };
      await context.saveAndRelease({ n: n + 1 });
    });
    expect(lockd.verbs).toBe("acquire update");
    expect(await client.load("orders/1")).toEqual({ n: 1 });
  });

  it("a throwing handler rolls back, and its error is rethrown", async () => {
    const { client } = sessionFixture();
    const boom = new Error("boom");
    const error = await failureOf(
      client.acquireForUpdate(request, async (context) => {
        await context.save(1);
        throw boom;
      }),
    );
    expect(error).toBe(boom);
    expect(await client.getBytes("orders/1")).toBeNull();
    expect((await client.describe("orders/1")).leaseId).toBeUndefined();
  });

  it("a timeout of Infinity means no limit", async () => {
    const { client } = sessionFixture();
    const call = { timeoutMs: Number.POSITIVE_INFINITY };
    expect(await client.acquireForUpdate(request, async () => "value", call)).toBe("value");
    expect(await client.transaction(async () => "value", call)).toBe("value");
  });

  it("keeps the lease for a long handler", async () => {
    const { client, lockd, clock } = sessionFixture();
    const update = client.acquireForUpdate({ ...request, ttlMs: 4_000 }, async (context) => {
      await clock.advance(12_000);
      const other = await failureOf(client.acquire({ ...request, waitMs: "none" }));
      expect(other).toMatchObject({ code: "waiting" });
      await context.save("done");
    });
    await update;
    expect(lockd.requests("keepAlive")).toHaveLength(6);
    expect(await client.load("orders/1")).toBe("done");
  });

  it("an expired lease aborts the handler, which runs once more", async () => {
    const { client, lockd, clock } = sessionFixture();
    lockd.fail("keepAlive", leaseExpired);
    const attempts: number[] = [];
    const update = client.acquireForUpdate({ ...request, ttlMs: 4_000 }, async (context) => {
      attempts.push(context.attempt);
      if (context.attempt > 1) return "second";
      return await new Promise<string>((_resolve, reject) => {
        context.signal.addEventListener("abort", () => reject(context.signal.reason));
      });
    });
    expect(await advancing(clock, update)).toBe("second");
    expect(attempts).toEqual([1, 2]);
  });

  it("without reruns a lost lease is thrown", async () => {
    const { client, lockd, clock } = sessionFixture();
    lockd.fail("keepAlive", leaseExpired);
    const update = client.acquireForUpdate(
      { ...request, ttlMs: 4_000 },
      async (context) => {
        await context.save(1);
        await new Promise((resolve) => context.signal.addEventListener("abort", resolve));
      },
      { retryHandler: false },
    );
    const error = await failureOf(advancing(clock, update));
    expect(error).toBeInstanceOf(LeaseLostError);
    expect(error).toMatchObject({ staged: true });
    expect(await client.getBytes("orders/1")).toBeNull();
  });

  it("a passive node gets the release again, the handler runs once", async () => {
    const { client, lockd, clock } = sessionFixture();
    lockd.fail("release", passive, 2);
    let runs = 0;
    const update = client.acquireForUpdate(request, async (context) => {
      runs += 1;
      await context.save(1);
    });
    await advancing(clock, update);
    expect(runs).toBe(1);
    expect(lockd.requests("release")).toHaveLength(3);
    expect(await client.load("orders/1")).toBe(1);
  });

  it("a release to a passive node is retried failureRetries times, then fails", async () => {
    const { client, lockd, clock } = sessionFixture({ failureRetries: 2 });
    lockd.fail("release", passive, 3);
    const update = client.acquireForUpdate(request, async (context) => context.save(1));
    expect(await failureOf(advancing(clock, update))).toBe(passive);
    expect(lockd.requests("release").map(({ rollback }) => rollback)).toEqual([
      undefined,
      undefined,
      undefined,
      true,
    ]);
  });

  it("a failed first read acquires again, at most failureRetries times", async () => {
    const { client, lockd, clock } = sessionFixture({ failureRetries: 2 });
    for (let i = 0; i < 3; i += 1) {
      lockd.next("acquire", async (_probed, through) => ({
        ...((await through()) as object),
        state: undefined,
      }));
    }
    lockd.fail("get", unavailable, 3);
    const update = client.acquireForUpdate(request, async () => {});
    expect(await failureOf(advancing(clock, update))).toBe(unavailable);
    expect(lockd.verbs).toBe("acquire get release acquire get release acquire get release");
  });

  it("an abort in the handler rolls back, rejects with the reason, no rerun", async () => {
    const { client, lockd } = sessionFixture();
    const abort = new AbortController();
    let runs = 0;
    const update = client.acquireForUpdate(
      request,
      async (context) => {
        runs += 1;
        await context.save(1);
        abort.abort("stop");
        context.signal.throwIfAborted();
      },
      abort.signal,
    );
    expect(await failureOf(update)).toBe("stop");
    expect(runs).toBe(1);
    expect(lockd.requests("release")).toMatchObject([{ rollback: true }]);
    expect(await client.getBytes("orders/1")).toBeNull();
  });

  it("without a handler it is a session with a readable state", async () => {
    const { client, clock } = sessionFixture();
    await client.acquireForUpdate(request, async (context) => context.save({ n: 1 }));
    {
      await using session = await client.acquireForUpdate({ ...request, ttlMs: 4_000 });
      const state = await session.state.json<{ n: number }>();
      await clock.advance(9_000);
      await session.save({ n: state.n + 1 });
    }
    expect(await client.load("orders/1")).toEqual({ n: 2 });
    expect(clock.scheduled).toBe(0);
  });

  it("reruns after a transient error of a lease call, but not of the handler", async () => {
    const { client, lockd, clock } = sessionFixture();
    lockd.fail("update", unavailable);
    const attempts: number[] = [];
    const update = client.acquireForUpdate(request, async (context) => {
      attempts.push(context.attempt);
      await context.save(context.attempt);
    });
    await advancing(clock, update);
    expect(attempts).toEqual([1, 2]);
    const own = apiErrorOf("store_unavailable", "my own", { status: 503 });
    const thrown = client.acquireForUpdate(request, async () => {
      throw own;
    });
    expect(await failureOf(advancing(clock, thrown))).toBe(own);
  });

  it.each([true, false])("reruns after a conflict with a lost response: %s", async (isLost) => {
    const { client, lockd, clock } = sessionFixture();
    const details = { status: 409, outcomeUnknown: isLost };
    lockd.lose("update", apiErrorOf("version_conflict", "at version 1", details));
    const update = client.acquireForUpdate(request, async (context) => {
      await context.save((await context.loadOr(0)) + 1);
    });
    await Promise.allSettled([advancing(clock, update)]);
    expect(await client.loadOr("orders/1", 0)).toBe(isLost ? 1 : 0);
  });

  it("does not run the handler again when a lost response turns out to be a commit", async () => {
    const { client, lockd, clock } = sessionFixture();
    lockd.lose("release", lostResponse());
    let runs = 0;
    const update = client.acquireForUpdate(request, async (context) => {
      runs += 1;
      const n = context.state.exists ? await context.state.json<number>() : 0;
      await context.save(n + 1);
    });
    await advancing(clock, update);
    expect(runs).toBe(1);
    expect(await client.load("orders/1")).toBe(1);
  });

  /** A server that dies right after the commit, and refuses so many calls of each kind. */
  function diesAfterCommit(refusals: number) {
    const { client, lockd, clock } = sessionFixture();
    const refused = new LockdTransportError("transport", "connection refused");
    lockd.lose("release", lostResponse()).fail("release", refused, refusals);
    const update = client.acquireForUpdate(request, async (context) => {
      await context.save((await context.loadOr(0)) + 1);
    });
    return { client, lockd, refused, done: advancing(clock, update) };
  }

  it("waits for a restarting server to learn whether it has committed", async () => {
    const { client, done } = diesAfterCommit(6);
    await done;
    expect(await client.load("orders/1")).toBe(1);
  });

  it("reports an unknown outcome, and does not run again, when the server stays away", async () => {
    const { client, lockd, refused, done } = diesAfterCommit(100);
    lockd.fail("describe", refused, 100);
    expect(await failureOf(done)).toMatchObject({ outcomeUnknown: true });
    expect(await client.load("orders/1")).toBe(1);
  });

  it.each(["get", "update"] as const)(
    "does not wait for its own lease after a failed %s and a rollback that found no server",
    async (call) => {
      const { client, lockd, clock } = sessionFixture();
      const refused = new LockdTransportError("transport", "connection refused");
      lockd.fail(call, refused).fail("release", refused, 3 + lostReleaseRetries);
      const ttlMs = 600_000;
      const startedMs = clock.monotonicMs();
      const update = client.acquireForUpdate({ ...request, ttlMs }, async (context) => {
        await context.save((await context.loadOr(0)) + 1);
      });
      await advancing(clock, update);
      expect(clock.monotonicMs() - startedMs).toBeLessThan(ttlMs / 2);
      expect(await client.load("orders/1")).toBe(1);
    },
  );

  it("gets a new lease for each attempt, also with the caller's idempotency key", async () => {
    const { client, lockd, clock } = sessionFixture();
    const refused = new LockdTransportError("transport", "connection refused");
    lockd.fail("update", refused).fail("release", refused, 3 + lostReleaseRetries);
    const tokens: number[] = [];
    const keyed = { ...request, idempotencyKey: "job-0123456789abcdef" };
    const update = client.acquireForUpdate(keyed, async (context) => {
      tokens.push(context.session.fencingToken);
      await context.save(1);
    });
    await advancing(clock, update);
    expect(tokens).toEqual([1, 2]);
  });

  it("gives the lease back and runs again when the commit was certainly not made", async () => {
    const { client, lockd, clock } = sessionFixture({ failureRetries: 1 });
    lockd.fail("release", lostResponse(), 2 * (1 + lostReleaseRetries));
    let runs = 0;
    const update = client.acquireForUpdate(request, async (context) => {
      runs += 1;
      await context.save(runs);
    });
    await advancing(clock, update);
    expect(runs).toBe(2);
    expect(await client.load("orders/1")).toBe(2);
  });

  it("never runs the handler again after a fused commit of unknown outcome", async () => {
    const { client, lockd, clock } = sessionFixture();
    lockd.lose("update", lostResponse());
    let runs = 0;
    const update = client.acquireForUpdate(request, async (context) => {
      runs += 1;
      await context.saveAndRelease(runs);
    });
    const error = await failureOf(advancing(clock, update));
    expect(error).toBeInstanceOf(LockdTransportError);
    expect(error).toMatchObject({ outcomeUnknown: true });
    expect(runs).toBe(1);
  });

  /** Increments by `saveAndRelease`, whose commit gets its response only after `responseMs`. */
  function slowCommit(responseMs: number) {
    const { client, lockd, clock } = sessionFixture();
    lockd.next("update", async ({ call }, through) => {
      const answer = await through();
      await pause(clock, responseMs, call.signal);
      return answer;
    });
    const update = client.acquireForUpdate(request, async (context) => {
      await context.saveAndRelease((await context.loadOr(0)) + 1, context.signal);
    });
    return { client, done: advancing(clock, update) };
  }

  it("does not take a renewal that crosses its own commit for a lost lease", async () => {
    const { client, done } = slowCommit(20_000);
    await done;
    expect(await client.load("orders/1")).toBe(1);
  });

  it("reports an unknown outcome when the lease ends while a commit has no response", async () => {
    const { client, done } = slowCommit(60_000);
    expect(await failureOf(done)).toMatchObject({ code: "lease_expired", outcomeUnknown: true });
    expect(await client.load("orders/1")).toBe(1);
  });

  it("reruns when the release finds the lease gone with staged work", async () => {
    const { client, lockd, clock } = sessionFixture();
    lockd.next("release", async (probed, _through) => {
      await lockd.release({ ...probed.request, rollback: true });
      throw leaseRequired;
    });
    const attempts: number[] = [];
    const update = client.acquireForUpdate(request, async (context) => {
      attempts.push(context.attempt);
      await context.save(context.attempt);
    });
    await advancing(clock, update);
    expect(attempts).toEqual([1, 2]);
    expect(await client.load("orders/1")).toBe(2);
  });

  it("the caller's limit ends the handler too", async () => {
    const { client, clock } = sessionFixture();
    const update = client.acquireForUpdate(
      request,
      (context) =>
        new Promise((_resolve, reject) => {
          context.signal.addEventListener("abort", () => reject(context.signal.reason));
        }),
      { timeoutMs: 3_000 },
    );
    expect(await failureOf(advancing(clock, update))).toMatchObject({ code: "timeout" });
    expect((await client.describe("orders/1")).leaseId).toBeUndefined();
  });

  it("already_exists and 403 are final", async () => {
    const { client, lockd } = sessionFixture();
    await client.acquireForUpdate(request, async () => {});
    const again = client.acquireForUpdate({ ...request, ifNotExists: true }, async () => {});
    expect(await failureOf(again)).toBeInstanceOf(AlreadyExistsError);
    const forbidden = apiErrorOf("namespace_forbidden", "no", { status: 403 });
    lockd.fail("acquire", forbidden);
    expect(await failureOf(client.acquireForUpdate(request, async () => {}))).toBe(forbidden);
  });
});
