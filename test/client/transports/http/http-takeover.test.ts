/** Several endpoints of one store, while it changes hands. */
import { expect, it } from "vitest";
import { LockdTransportError, NodePassiveError } from "../../../../src/api/errors.ts";
import { JumpingClock } from "../../../support/jumping-clock.ts";
import { cut, failed, hang, ok, refusingUrl, type Step } from "../../../support/scripted-server.ts";
import { until } from "../../../support/until.ts";
import {
  failureOf,
  httpLockdAt,
  lease,
  leaseResponse,
  serve,
  updateResponse,
} from "./http-fixture.ts";

const passiveFor = (seconds: number): Step =>
  failed(503, "node_passive", {}, { "retry-after": String(seconds) });
const passive = passiveFor(11);
const described = ok({ namespace: "default", key: "k", version: 0, metadata: {} });
const waiting = { key: "orders/1", owner: "w1", ttlSeconds: 30, blockSeconds: 0 };

/** Only pauses move this clock, and no request times out. */
function patient() {
  return { clock: new JumpingClock({ jumpBelowMs: 1_000 }), httpTimeoutMs: 3_600_000 };
}

async function* once(bytes: Uint8Array) {
  yield bytes;
}

it.each([2_000, 12_000])("follows a takeover after %i ms within half a second", async (atMs) => {
  const options = patient();
  const b = await serve(() => (options.clock.monotonicMs() < atMs ? passive : described));
  await httpLockdAt([await refusingUrl(), b.url], options).describe({ key: "k" });
  expect(options.clock.monotonicMs()).toBeLessThanOrEqual(atMs + 500);
});

it("gives up when the takeover is overdue, once for all retries of a call", async () => {
  const options = patient();
  const b = await serve(() => passive);
  const lockd = httpLockdAt([await refusingUrl(), b.url], options);
  expect(await failureOf(lockd.update(lease, Buffer.from("1")))).toBeInstanceOf(NodePassiveError);
  expect(options.clock.monotonicMs()).toBeGreaterThan(15_000);
  expect(options.clock.monotonicMs()).toBeLessThan(20_000);
});

it("waits neither beyond the caller's limit nor for a lease of minutes", async () => {
  const options = patient();
  const b = await serve((_, index) => (index === 0 ? passiveFor(300) : passive));
  const lockd = httpLockdAt([await refusingUrl(), b.url], options);
  expect(await failureOf(lockd.describe({ key: "k" }))).toMatchObject({ retryAfterMs: 300_000 });
  expect(options.clock.monotonicMs()).toBe(0);
  const error = await failureOf(lockd.describe({ key: "k" }, { timeoutMs: 4_000 }));
  expect(error).toBeInstanceOf(NodePassiveError);
  expect(options.clock.monotonicMs()).toBeLessThan(4_000);
});

it("stays with the endpoint that serves", async () => {
  const a = await serve(() => passive);
  const b = await serve(() => described);
  const lockd = httpLockdAt([a.url, b.url]);
  for (let call = 0; call < 3; call += 1) await lockd.describe({ key: "k" });
  expect([a.requests.length, b.requests.length]).toEqual([1, 3]);
});

it("returns to a failed endpoint that is back", async () => {
  const a = await serve([cut, described]);
  const b = await serve(() => passive);
  await httpLockdAt([a.url, b.url], patient()).describe({ key: "k" });
  expect(a.requests).toHaveLength(2);
});

it("takes a waiting acquire from a frozen server to its successor, under one key", async () => {
  const clock = new JumpingClock();
  const a = await serve([hang]);
  const b = await serve([ok(leaseResponse)]);
  a.readiness = hang;
  const acquiring = httpLockdAt([a.url, b.url], { clock, httpTimeoutMs: 3_600_000 }).acquire(
    waiting,
  );
  await a.received(1);
  await until(() => {
    clock.advance(500);
    return b.requests.length > 0;
  });
  expect((await acquiring).fencingToken).toBe(7);
  const keys = [a, b].map(({ requests }) => requests[0]?.headers["x-idempotency-key"]);
  expect(keys).toEqual([expect.any(String), keys[0]]);
});

it("leaves a call at a silent server that nobody has replaced", async () => {
  const clock = new JumpingClock();
  const a = await serve([hang]);
  const b = await serve(() => passive);
  a.readiness = hang;
  b.readiness = passive;
  const stop = new AbortController();
  const lockd = httpLockdAt([a.url, b.url], { clock, httpTimeoutMs: 3_600_000 });
  const failing = failureOf(lockd.acquire(waiting, { signal: stop.signal }));
  await a.received(1);
  await until(() => {
    clock.advance(500);
    return b.probes >= 3;
  });
  stop.abort("enough");
  expect([await failing, b.requests.length]).toEqual(["enough", 0]);
});

it("does not spend a long stream on a passive server", async () => {
  const a = await serve([]);
  const b = await serve([ok(updateResponse)]);
  a.readiness = passive;
  await httpLockdAt([a.url, b.url]).update(lease, once(Buffer.alloc(300_000, "1")));
  expect([a.requests.length, b.requests[0]?.body.length]).toEqual([0, 300_000]);
});

it("sends a short stream again after a passive response, but not after a lost one", async () => {
  const a = await serve([passive]);
  const b = await serve([ok(updateResponse), cut]);
  const lockd = httpLockdAt([a.url, b.url]);
  await lockd.update(lease, once(Buffer.from("12")));
  expect(b.requests[0]?.body.toString()).toBe("12");
  const error = await failureOf(lockd.update(lease, once(Buffer.from("3"))));
  expect(error).toBeInstanceOf(LockdTransportError);
  expect([error, a.requests.length]).toMatchObject([{ outcomeUnknown: true }, 1]);
});
