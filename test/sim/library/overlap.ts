/** Progress without faults: overlapping enqueues that fit a batch end within a few round trips. */
import type { CallOptions } from "../../../src/client/calls/call-types.ts";
import type { EnqueueOptions } from "../../../src/client/queue/queue-types.ts";
import type { Rng } from "../rng.ts";
import { Program } from "./program.ts";
import { beginEnqueue } from "./queue-calls.ts";
import type { Stage } from "./stage.ts";

const callCount = 40;
const roundTripMs = 400;

/** The calls begin within one round trip, and each may wait for two requests before its own. */
const roundTripsMax = 5;

/** Each gives the messages of one turn, which together take at most six records. */
const targets: readonly ((rng: Rng) => EnqueueOptions[])[] = [
  () => [{}],
  () => [{ group: "g" }],
  () => [{ unique: "u", replace: true }],
  (rng) => [{ group: `g${rng.below(5)}` }],
  (rng) => [{ group: `g${rng.below(4)}`, unique: `u${rng.below(8)}` }],
  (rng) => [0, 1, 2].map(() => ({ group: `g${rng.below(5)}` })),
  (rng) => [0, 1, 2].map(() => ({ group: `g${rng.below(25)}` })),
];

const limits: readonly ((program: Program) => CallOptions)[] = [
  () => ({}),
  () => ({ timeoutMs: 80_000 }),
  ({ rng }) => ({ timeoutMs: rng.between(60_000, 80_000) }),
  ({ signal }) => ({ signal }),
  () => ({ signal: new AbortController().signal }),
];

export async function playOverlap(stage: Stage): Promise<void> {
  const { rng, scheduler, oracle } = stage;
  stage.network.distanceMs = roundTripMs / 2;
  const program = new Program(stage, "p1");
  const ownTargets = [rng.pick(targets), rng.pick(targets)];
  const ownLimits = [rng.pick(limits), rng.pick(limits)];
  const shares = { many: rng.pick([0, 0.3, 1]), impatient: rng.pick([0, 0.2]) };
  const startedMs = scheduler.now;
  const calls: Promise<unknown>[] = [];
  for (let left = callCount; left > 0; left -= 1) {
    const mayFail = rng.chance(shares.impatient);
    const limit = mayFail
      ? { timeoutMs: rng.between(1, 2 * roundTripMs) }
      : rng.pick(ownLimits)(program);
    const turn = {
      options: rng.pick(ownTargets)(rng),
      limit,
      mayFail,
      isMany: rng.chance(shares.many),
    };
    calls.push(enqueueTurn(stage, program, turn));
    if (rng.chance(0.8)) await program.sleep(rng.between(0, roundTripMs / callCount));
  }
  if (rng.chance(0.3)) void program.close();
  await Promise.all(calls);
  const roundTrips = Math.floor((scheduler.now - startedMs) / roundTripMs);
  if (roundTrips >= roundTripsMax) {
    oracle.violate("progress", "enqueues", `${callCount} calls took ${roundTrips} round trips`);
  }
  const failed = oracle.calls.find(({ heard, mayFail }) => heard !== "confirmed" && !mayFail);
  if (failed !== undefined) oracle.violate("independence", failed.mark, String(failed.error));
  await program.close();
  await scheduler.sleep(roundTripMs);
  oracle.audit();
}

interface Turn {
  readonly options: readonly EnqueueOptions[];
  readonly limit: CallOptions;
  readonly mayFail: boolean;
  readonly isMany: boolean;
}

function enqueueTurn(stage: Stage, program: Program, turn: Turn): Promise<unknown> {
  const { client } = program;
  const { limit, mayFail, isMany } = turn;
  const calls = turn.options.map((options) => beginEnqueue(stage, program, options));
  const messages = calls.map(({ options, mark }) => ({ ...options, payload: { mark } }));
  const many = isMany ? client.enqueueMany("jobs", messages, limit) : undefined;
  const followed = calls.map((call, at) => {
    call.mayFail = mayFail;
    const sent =
      many?.then((results) => results[at]) ??
      client.enqueue("jobs", { mark: call.mark }, { ...call.options, ...limit });
    return stage.oracle.follow(
      call,
      sent.then((result) => Object.assign(call, { result })),
    );
  });
  return Promise.all(followed);
}
