/** The features of which each seed switches on a subset. A new feature needs only an entry here. */
import type { ReplaceResult } from "../../../src/api/keys.ts";
import type {
  EnqueueResult,
  OutcomeResult,
  PurgeResult,
  RetryResult,
} from "../../../src/api/queues.ts";
import type { SweepSummary } from "../../../src/engine/sweep/sweeper.ts";
import type { SeenState } from "../queue/calls.ts";
import type { Evidence } from "../queue/checks.ts";
import { Controller, restrictions } from "../queue/controller.ts";
import type { Enqueued } from "../queue/history.ts";
import type { KeyAnswer } from "../queue/key-users.ts";
import type { QueueOperation, QueueVerb } from "../queue/queue-network.ts";
import type { QueueExtras, QueueScenario } from "../queue/scenario.ts";
import type { MakeActor } from "../queue/simulation.ts";
import type { Rng } from "../rng.ts";
import { backlogUser } from "./backlog-user.ts";
import { Debouncer } from "./debouncer.ts";
import { DiskFiller } from "./disk-filler.ts";
import { Forwarder } from "./forwarder.ts";
import { KeyCanceller } from "./key-canceller.ts";
import { Modifiers } from "./modifiers.ts";
import { Nacker } from "./nacker.ts";
import { OutcomeUser } from "./outcome-user.ts";
import { Restorer } from "./restorer.ts";
import { RetentionUser } from "./retention-user.ts";
import { Retrier } from "./retrier.ts";
import { firstOccurrenceMs, ScheduleUser } from "./schedule-user.ts";
import { sweepUser } from "./sweep-user.ts";
import { Transactor } from "./transactor.ts";
import { type CountedWorkers, workerCounter } from "./worker-counter.ts";

export interface Feature {
  /** What it changes in the cluster, or for the clients of the queue simulation. */
  readonly scenario?: (rng: Rng) => Partial<Omit<QueueScenario, "extras" | "rates">>;
  readonly extras?: Partial<QueueExtras>;
  /** Clients of its own, which may bring checks. */
  readonly actors?: readonly MakeActor[];
  /** Whether it had an effect in a run. Faults or other features can prevent that. */
  readonly isExercised: (evidence: Evidence) => boolean;
}

/** True if a call succeeded with a response that `is` accepts. */
function succeeded<Response>(
  verb: QueueVerb,
  is: (response: Response, about: QueueOperation["about"]) => boolean = () => true,
): Feature["isExercised"] {
  return ({ history }) =>
    history.operations.some(
      ({ verb: its, outcome, about }) =>
        its === verb && outcome?.kind === "ok" && is(outcome.response as Response, about),
    );
}

export const features = {
  groups: {
    scenario: (rng) => ({ groups: rng.pick([1, 2, 3]) }),
    isExercised: ({ ledger }) => ledger.leases.some(({ message }) => message.previous),
  },
  priority: {
    extras: { priorityShare: 0.4 },
    isExercised: ({ ledger }) => ledger.leases.some(({ message }) => message.priority !== 0),
  },
  delay: {
    extras: { delayShare: 0.3 },
    isExercised: ({ history, ledger }) =>
      ledger.leases.some(
        ({ payload }) => history.enqueueCalls.get(payload)?.[0]?.about.delaySeconds,
      ),
  },
  dedupe: {
    scenario: () => ({ dedupeShare: 0.6 }),
    isExercised: succeeded<Enqueued>("enqueue", ({ duplicate }) => duplicate),
  },
  batches: {
    extras: { batchProducers: 1 },
    isExercised: succeeded("enqueue", (_, { batch }) => batch !== undefined),
  },
  "time to live": {
    extras: { ttlShare: 0.5, limitShare: 0.3 },
    isExercised: ({ ledger }) => ledger.leases.some(({ message }) => message.expiresAtMs),
  },
  "message states": {
    extras: { stateShare: 0.5 },
    isExercised: succeeded<SeenState>("writeState"),
  },
  subscriptions: {
    extras: { subscribers: 1 },
    isExercised: succeeded("dequeue", (_, { window }) => window !== undefined),
  },
  "batched acks": {
    extras: { batchConsumers: 1 },
    isExercised: succeeded("ack", (_, { acks }) => acks !== undefined),
  },
  "unseen deliveries": {
    actors: [(deps) => new Nacker(deps, "unseen")],
    isExercised: succeeded("nack", (_, { intent }) => intent === "unseen"),
  },
  "permanent failures": {
    actors: [(deps) => new Nacker(deps, "permanent")],
    isExercised: succeeded("nack", (_, { intent }) => intent === "permanent"),
  },
  redrive: {
    extras: { operators: 1 },
    isExercised: ({ history, ledger }) =>
      ledger.removals.some(({ kind, atMs }) => kind === "letter" && atMs < workEndMs(history)),
  },
  rate: {
    actors: [(deps) => new Controller(deps, "rate")],
    isExercised: (evidence) =>
      restrictions(evidence, "rate").some(({ leases }) => leases.length > 0),
  },
  pause: {
    actors: [(deps) => new Controller(deps, "pause")],
    isExercised: (evidence) =>
      restrictions(evidence, "paused").some(({ call, queue, untilMs }) =>
        evidence.ledger.arrivals.some(
          (one) => one.queue === queue && call.returnedMs < one.atMs && one.atMs < untilMs,
        ),
      ),
  },
  cancel: {
    actors: [(deps) => new Controller(deps, "cancel")],
    isExercised: succeeded("cancel", (_, { messageId }) => messageId !== undefined),
  },
  purge: {
    actors: [(deps) => new Controller(deps, "purge")],
    isExercised: succeeded<PurgeResult>("purgeMessages", ({ purged }) => purged > 0),
  },
  schedules: {
    scenario: (rng) => ({ startMs: firstOccurrenceMs - rng.between(500, 4_000) }),
    actors: [(deps) => new ScheduleUser(deps)],
    isExercised: ({ ledger }) => ledger.leases.some(({ before }) => before?.nextOf),
  },
  "exact keys": {
    extras: { keyUsers: 2 },
    isExercised: succeeded<KeyAnswer>("key", ({ isExact, key }) => isExact && key !== undefined),
  },
  "local transactions": {
    actors: [(deps) => new Transactor(deps), (deps) => new Transactor(deps)],
    isExercised: succeeded("decide", (state, { decider }) => state === "commit" && !decider),
  },
  "prepared transactions": {
    actors: [(deps) => new Transactor(deps, { decider: "shop" })],
    isExercised: succeeded("decide", (state, { decider }) => state === "commit" && !!decider),
  },
  encryption: {
    scenario: () => ({ isEncrypted: true }),
    isExercised: ({ ledger }) =>
      ledger.leases.some(({ message }) => message.payload.location.kind === "object"),
  },
  sweep: {
    actors: [sweepUser],
    isExercised: succeeded<Partial<SweepSummary>>("sweep", ({ looked = 0 }) => looked > 0),
  },
  restore: {
    actors: [(deps) => new Restorer(deps)],
    isExercised: ({ ledger }) =>
      ledger.arrivals.some(({ messageId, atMs }) =>
        ledger.isRestoredBetween(atMs, ledger.goneMs(messageId)),
      ),
  },
  "several writers": {
    scenario: (rng) => ({ exclusive: false, nodes: rng.pick([2, 2, 3]) }),
    isExercised: ({ history }) =>
      new Set([...history.enqueues.values()].flat().map(({ node }) => node)).size > 1,
  },
  "source ids": {
    actors: [(deps) => new Forwarder(deps)],
    isExercised: succeeded<Enqueued>("enqueue", (one, { sourceId }) => one.duplicate && !!sourceId),
  },
  "staged batches": {
    actors: [
      (deps) =>
        new Transactor(deps, {
          sendsBatches: true,
          decider: deps.rng.chance(0.5) ? "crm" : undefined,
        }),
    ],
    isExercised: ({ history, ledger }) =>
      ledger.leases.some(({ payload }) =>
        history.enqueueCalls.get(payload)?.some(({ about }) => about.batch && about.txnId),
      ),
  },
  "unique keys": {
    actors: [(deps) => new Debouncer(deps)],
    isExercised: succeeded<EnqueueResult>("unique", ({ replaced }) => replaced === true),
  },
  outcomes: {
    actors: [(deps) => new OutcomeUser(deps)],
    isExercised: succeeded<OutcomeResult>("read", ({ finished }) => finished?.state === "done"),
  },
  "long queues": {
    scenario: (rng) => ({ queuePageSize: rng.pick([1, 2]) }),
    actors: [backlogUser],
    isExercised: succeeded("read", (_, { what }) => what === "backlog"),
  },
  modify: {
    actors: [(deps) => new Modifiers(deps)],
    isExercised: succeeded<ReplaceResult>("modify", ({ outcome }) => outcome === "replaced"),
  },
  "worker counts": {
    actors: [workerCounter],
    isExercised: succeeded<CountedWorkers>(
      "read",
      (found, { what }) => what === "workers" && found.holders > 0,
    ),
  },
  reserve: {
    actors: [(deps) => new DiskFiller(deps)],
    isExercised: ({ history }) =>
      history.operations.some(
        ({ outcome }) => outcome?.kind === "failed" && outcome.code === "store_full",
      ),
  },
  retention: {
    actors: [(deps) => new RetentionUser(deps)],
    isExercised: succeeded("retention", (isAboveFloor) => isAboveFloor === true),
  },
  retry: {
    actors: [(deps) => new Retrier(deps)],
    isExercised: succeeded<RetryResult>("retry", ({ retried }) => retried > 0),
  },
  "cancel by key": {
    actors: [(deps) => new KeyCanceller(deps)],
    isExercised: succeeded("cancel", (_, { unique }) => unique !== undefined),
  },
} as const satisfies Readonly<Record<string, Feature>>;

export type FeatureName = keyof typeof features;

export const featureNames = Object.keys(features) as readonly FeatureName[];

/** When the clients had finished, and the remaining messages were taken. */
function workEndMs({ operations }: Evidence["history"]): number {
  return operations.find(({ about }) => about.owner === "drain")?.invokedMs ?? 0;
}
