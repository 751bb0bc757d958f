/** Changes in a transaction over islands, while these elect a leader. */
import { expect, it } from "vitest";
import { JumpingClock } from "../../../support/jumping-clock.ts";
import { failed, ok } from "../../../support/scripted-server.ts";
import { failureOf, httpLockdAt, lease, serve, updateResponse } from "./http-fixture.ts";

const leaderGone = failed(409, "tc_not_leader", { leader_endpoint: "https://a.test" });
const noLeader = failed(503, "tc_unavailable", {}, { "retry-after": "1" });
const increment = { ...lease, mutations: ["/n++"] };

/** Only pauses move this clock, and no request times out. */
function patient() {
  return { clock: new JumpingClock({ jumpBelowMs: 2_000 }), httpTimeoutMs: 3_600_000 };
}

it("an increment waits for the next leader", async () => {
  const server = await serve([leaderGone, noLeader, ok(updateResponse)]);
  await httpLockdAt(server.url, patient()).mutate(increment);
  expect(server.requests).toHaveLength(3);
});

it("the wait ends after a minute, or at the caller's limit", async () => {
  const options = patient();
  const lockd = httpLockdAt((await serve(() => noLeader)).url, options);
  expect(await failureOf(lockd.remove(lease))).toMatchObject({ code: "tc_unavailable" });
  expect(options.clock.monotonicMs()).toBe(59_000);
  await failureOf(lockd.remove(lease, { timeoutMs: 30_000 }));
  expect(options.clock.monotonicMs()).toBeLessThanOrEqual(89_000);
});

it.each([
  ["it also commits, and so may be staged", leaderGone, { release: "commit" }, {}],
  ["retries are off", leaderGone, {}, { failureRetries: 0 }],
  ["no election would help", failed(503, "tc_unavailable"), {}, {}],
] as const)("a change is sent once if %s", async (_, refusal, more, options) => {
  const server = await serve([refusal, ok(updateResponse)]);
  await failureOf(
    httpLockdAt(server.url, { ...patient(), ...options }).mutate({ ...increment, ...more }),
  );
  expect(server.requests).toHaveLength(1);
});
