/**
 * Makes a queue keep outcomes, acks jobs with progress and results, and waits for others; and its
 * checks.
 */
import { LockdError } from "../../../src/api/errors.ts";
import type { AckResult } from "../../../src/api/queues.ts";
import {
  type OutcomeRecord,
  outcomeCodec,
  outcomePrefix,
} from "../../../src/engine/queues/kept-outcomes.ts";
import { messagePrefix, ownerOf } from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import { allPages, dequeueCall, settleCall } from "../queue/calls.ts";
import type { Evidence, Report } from "../queue/checks.ts";
import { configureCall } from "../queue/controller.ts";
import type { SeenDelivery } from "../queue/delivery.ts";
import { cancelledIds } from "../queue/history.ts";
import type { QueueCall } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";

const queue = "q0";

/** Longer than the work, and shorter than the sweeps at the end of a run. */
const keepSeconds = 12 * 3_600;

export class OutcomeUser implements Actor {
  readonly #deps: ActorDependencies;
  /** By message id, every outcome that an engine has written. */
  readonly #written = new Map<string, OutcomeRecord[]>();
  /** The messages whose ack with a result has succeeded. */
  readonly #acked: SeenDelivery[] = [];
  /** Those of them whose ack has reported that the result is dropped. */
  readonly #dropped = new Set<string>();
  /** The messages that have shown the progress of another delivery. */
  readonly #foreignProgress = new Set<string>();
  /** When a purge of the outcomes began; it may have deleted them from then on. */
  #purgedAtMs = Number.POSITIVE_INFINITY;
  #unpurged: readonly string[] = [];
  #keptFromMs = Number.POSITIVE_INFINITY;
  #lost: readonly string[] = [];

  constructor(deps: ActorDependencies) {
    this.#deps = deps;
    deps.cluster.truth.watch((name, object, isRestored) => {
      if (name.startsWith(messagePrefix) && object !== undefined) this.#noteProgress(name, object);
      if (!name.startsWith(outcomePrefix) || object === undefined || isRestored) return;
      const { messageId } = ownerOf(name);
      const { value } = outcomeCodec.decode(name, object.bytes);
      this.#written.set(messageId, [...(this.#written.get(messageId) ?? []), value]);
    });
  }

  /** Each consumer reports the id of its lease. */
  #noteProgress(name: string, { bytes }: { readonly bytes: Uint8Array }): void {
    const { lease } = decodeMessage(name, bytes).message;
    if (lease?.progress === undefined || lease.progress === `"${lease.id}"`) return;
    this.#foreignProgress.add(ownerOf(name).messageId);
  }

  async run(): Promise<void> {
    const { scheduler, rng, name } = this.#deps;
    await scheduler.sleep(rng.between(0, 1_000));
    if ((await this.#call(configureCall({ queue, keepSeconds }))).kind !== "ok") return;
    this.#keptFromMs = scheduler.now;
    for (let round = 0; round < 3; round += 1) {
      const ask = { waitSeconds: 1, pageSize: 1, visibilitySeconds: 3 };
      const taken = await this.#call(dequeueCall(queue, name, ask));
      for (const delivery of taken.kind === "ok" ? (taken.response as SeenDelivery[]) : []) {
        if (rng.chance(0.5)) {
          const withProgress = { ...delivery, progress: delivery.leaseId };
          await this.#call(settleCall("extend", withProgress, {}));
        }
        const withResult = { ...delivery, result: delivery.leaseId };
        const acked = await this.#call(settleCall("ack", withResult, {}));
        if (acked.kind !== "ok") continue;
        this.#acked.push(delivery);
        if ((acked.response as AckResult).resultDropped) this.#dropped.add(delivery.messageId);
      }
      for (const messageId of [undefined, this.#acked.at(-1)?.messageId]) {
        await this.#call({ verb: "read", about: { what: "outcome" }, run: waitFor(messageId) });
      }
    }
    if (rng.chance(0.25)) await this.#purge();
  }

  /** If it removed a message, the checks of departures would find no reason for that. */
  async #purge(): Promise<void> {
    const before = this.#stored();
    this.#purgedAtMs = this.#deps.scheduler.now;
    const run: QueueCall["run"] = (queues) =>
      allPages((cursor) => queues.purgeOutcomes({ queue, cursor }));
    if ((await this.#call({ verb: "purgeOutcomes", about: { queue }, run })).kind !== "ok") return;
    this.#unpurged = this.#stored().filter((messageId) => before.includes(messageId));
  }

  async finish(): Promise<void> {
    const kept = new Set(this.#stored());
    this.#lost = [...this.#written.keys()].filter((messageId) => !kept.has(messageId));
  }

  check({ history, ledger, clockFaults }: Evidence, report: Report): void {
    const fail = (messageId: string, text: string) => report("P16 outcomes", messageId, text);
    const outcomeOf = (messageId: string) => this.#written.get(messageId)?.[0];
    for (const messageId of this.#foreignProgress) fail(messageId, "has another's progress");
    // A clock that jumps ahead by a day ends the keep time.
    const lost = clockFaults || Number.isFinite(this.#purgedAtMs) ? [] : this.#lost;
    for (const messageId of lost) fail(messageId, "its outcome is lost");
    for (const messageId of clockFaults ? [] : this.#unpurged) fail(messageId, "was not purged");
    // On a full disk, a message that is cancelled leaves no outcome.
    const { wasFull } = this.#deps.cluster.stored;
    const mayLackOne =
      wasFull && history.operations.some(({ verb }) => /cancel|purgeM|unique/.test(verb));
    for (const messageId of this.#stored()) fail(messageId, "its outcome is never swept");
    for (const [messageId, all] of this.#written) {
      if (all.length > 1) fail(messageId, `has ${all.length} outcomes`);
    }
    for (const { messageId, leaseId } of this.#acked) {
      const outcome = outcomeOf(messageId);
      const result = wasFull && this.#dropped.has(messageId) ? undefined : `"${leaseId}"`;
      if (outcome === undefined || outcome.result !== result)
        fail(messageId, "has lost its result");
      if (result === undefined && !outcome?.droppedResult) fail(messageId, "does not say why");
    }
    const late = ledger.leases.filter((one) => one.queue === queue && one.atMs > this.#keptFromMs);
    const lateLeases = new Set(late.map(({ message }) => message.lease?.id));
    for (const { kind, messageId, message, hasOther } of ledger.removals) {
      if (mayLackOne || kind !== "message" || hasOther || message.expiresAtMs !== undefined)
        continue;
      if (lateLeases.has(message.lease?.id) && !outcomeOf(messageId)) fail(messageId, "has none");
    }
    for (const operation of history.operations) {
      const { verb, about, outcome, invokedMs, returnedMs } = operation;
      if (outcome?.kind !== "ok") continue;
      const isKept = about.queue === queue && invokedMs > this.#keptFromMs;
      for (const id of verb === "cancel" && isKept && !wasFull ? cancelledIds(operation) : []) {
        if (outcomeOf(id)?.state !== "cancelled") fail(id, "has no outcome of its cancel");
      }
      const { goneId } = about.what === "outcome" ? (outcome.response as { goneId?: string }) : {};
      if (goneId === undefined || clockFaults || returnedMs >= this.#purgedAtMs) continue;
      // A message that has expired may still be cancelled.
      if (outcomeOf(goneId)?.state === "done") fail(goneId, `was called gone at ${returnedMs}`);
    }
  }

  #stored(): readonly string[] {
    const objects = this.#deps.cluster.truth.objects(outcomePrefix);
    return objects.map(({ name }) => ownerOf(name).messageId);
  }

  #call(call: QueueCall) {
    const { network, rng, nodes } = this.#deps;
    return network.call(rng.pick(nodes), call, callTimeoutMs);
  }
}

/** Without an id, waits for the oldest message. */
function waitFor(given: string | undefined): QueueCall["run"] {
  return async (queues, _signal, { observation }) => {
    const messageId = given ?? (await observation.messages({ queue })).messages[0]?.messageId;
    if (messageId === undefined) return {};
    return await queues.outcome({ queue, messageId, waitSeconds: 2 }).catch((error: unknown) => {
      if (!(error instanceof LockdError)) throw error;
      if (error.code === "outcome_not_found") return { goneId: messageId };
      // The check for a job that is gone is a write batch, which faults of writes can hit.
      if (error.code.startsWith("store_") || error.code === "shutdown_draining") return {};
      throw error;
    });
  };
}
