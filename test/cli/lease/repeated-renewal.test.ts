import { expect, test } from "vitest";
import { failure, LockdTransportError } from "../../../src/api/errors.ts";
import type { TransportCall } from "../../../src/api/transport-call.ts";
import { renewThroughOutage } from "../../../src/cli/lease/repeated-renewal.ts";
import { heldSince } from "../../../src/client/leases/lease-keeper.ts";
import { pause } from "../../../src/platform/pause.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const away = new LockdTransportError("transport", "no connection");

type Server = (sinceMs: number, call: TransportCall, clock: ManualClock) => Promise<string>;

/** A renewal 10 s into a lease. The result has the time since the start of the lease. */
async function renewal(ttlMs: number, server: Server, call: TransportCall = {}) {
  const clock = new ManualClock();
  const hold = heldSince(clock.monotonicMs(), ttlMs);
  const sinceMs = (): number => clock.monotonicMs() - hold.sentAt;
  await clock.advance(10_000);
  const renew = (how: TransportCall) => server(sinceMs(), how, clock);
  const ended = renewThroughOutage(renew, call, { clock, hold })
    .catch((error: unknown) => error)
    .then((result) => ({ result, atMs: sinceMs() }));
  await clock.advance(ttlMs);
  return await ended;
}

test("it outlasts an outage", async () => {
  const server: Server = async (sinceMs) => (sinceMs < 200_000 ? Promise.reject(away) : "renewed");
  expect(await renewal(300_000, server)).toEqual({ result: "renewed", atMs: 200_000 });
});

test("it gives up on a dead server while the lease still lasts", async () => {
  expect(await renewal(30_000, () => Promise.reject(away))).toEqual({ result: away, atMs: 22_500 });
});

test("a server that falls silent does not hold it up beyond that", async () => {
  const server: Server = async (_sinceMs, { timeoutMs = 5_000 }, clock) => {
    await pause(clock, timeoutMs, undefined);
    throw away;
  };
  expect(await renewal(30_000, server)).toEqual({ result: away, atMs: 23_400 });
});

test("however late it begins, its first attempt has the command's own limits", async () => {
  const server: Server = async (_sinceMs, call) => JSON.stringify(call);
  expect(await renewal(12_000, server)).toEqual({ result: "{}", atMs: 10_000 });
});

test("a lost lease ends it at once", async () => {
  const lost = failure("lease_required", "it has ended");
  const server: Server = (sinceMs) => Promise.reject(sinceMs < 12_000 ? away : lost);
  expect(await renewal(300_000, server)).toEqual({ result: lost, atMs: 12_000 });
});

test("an interruption ends it in an outage", async () => {
  const interruption = new AbortController();
  const server: Server = (sinceMs) => {
    if (sinceMs >= 12_000) interruption.abort("interrupted");
    return Promise.reject(away);
  };
  const { signal } = interruption;
  expect(await renewal(300_000, server, { signal })).toEqual({
    result: "interrupted",
    atMs: 12_000,
  });
});
