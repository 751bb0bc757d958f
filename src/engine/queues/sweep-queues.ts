/**
 * The sweep of queues. Removes expired or exhausted messages that no consumer asks for,
 * expired dedupe keys and outcomes, empty groups, and payloads and states whose message is gone.
 *
 * An enqueue writes its payload before its record, and the sweep must not delete it in between. So
 * an orphan is deleted only after it has been seen as one twice, a day apart.
 */
import { messageKeyOf } from "../../api/names.ts";
import type { NamedObject } from "../../ports/store.ts";
import { afterClockSteps } from "../records/record-kind.ts";
import { callStore } from "../store-failure.ts";
import { type Orphans, orphanDayMs } from "../sweep/orphans.ts";
import type { SweepPhase, SweepRun } from "../sweep/sweeper.ts";
import { type RemovalDependencies, remove } from "./deliver.ts";
import { checkAbsent } from "./find-outcome.ts";
import { dedupeCodec, groupCodec, isForgettable } from "./groups-and-dedupe.ts";
import { outcomeCodec, outcomePrefix } from "./kept-outcomes.ts";
import {
  deadLetterPrefix,
  dedupePrefix,
  groupPrefix,
  type MessageLocator,
  messagePrefix,
  nameOf,
  ownerOf,
  payloadPrefix,
  type StoredMessage,
  stateOwnerOf,
  timeOfMessageId,
} from "./message.ts";
import { decodeMessage, readSchedule } from "./message-codec.ts";
import { keep } from "./transitions.ts";

/** A finished group keeps its record this long, so that a group in use is not made anew. */
const groupKeptMs = 24 * 3_600_000;

export class QueueSweeper {
  readonly #deps: RemovalDependencies;
  readonly #orphans: Orphans;
  readonly phases: readonly SweepPhase[] = [
    { prefix: messagePrefix, record: (object, run) => this.#message(object, run) },
    {
      prefix: dedupePrefix,
      isExpired: ({ name, bytes }) => {
        const { clock } = this.#deps;
        const key = afterClockSteps(dedupeCodec, dedupeCodec.decode(name, bytes).value, clock);
        return isForgettable(key, clock.wallMs());
      },
      onFailure: (error) => {
        const fields = { error: String(error) };
        this.#deps.telemetry.warn("queue.dispatcher.core", "queue.dedupe_keys.failed", fields);
      },
    },
    { prefix: groupPrefix, isExpired: (object) => this.#isFinished(object) },
    { prefix: outcomePrefix, isExpired: (object) => this.#isOverdue(object) },
    { prefix: payloadPrefix, body: (name, run) => this.#payload(name, run) },
  ];

  constructor(deps: RemovalDependencies, orphans: Orphans) {
    this.#deps = deps;
    this.#orphans = orphans;
  }

  /** Deletes a key's record if it is the state of a message that is gone. */
  async sweepState(recordName: string): Promise<void> {
    const at = stateOwnerOf(recordName);
    if (at === undefined) return;
    if (!(await this.#isOrphan(recordName, at))) return;
    const { records } = this.#deps;
    await records.change((view) => {
      return { kind: "write", writes: records.stateErasure(view, at), result: undefined };
    });
    this.#orphans.forget(recordName);
  }

  async #message({ name, bytes }: NamedObject, run: SweepRun): Promise<void> {
    const at = ownerOf(name);
    const schedule = readSchedule(name, bytes);
    if (schedule.staged) return this.#staged(at, decodeMessage(name, bytes), run);
    const nowMs = this.#deps.clock.wallMs();
    const isPastTtl = schedule.expiresMs > 0 && schedule.expiresMs <= nowMs;
    // A delay may end long after the TTL, and must not put off the report of the expiry.
    const isRemovable = schedule.dueMs <= nowMs || (isPastTtl && !schedule.leased);
    if ((isPastTtl || schedule.exhausted) && isRemovable) {
      if ((await remove(this.#deps, at)).kind === "gone") run.expiredCleared += 1;
    } else if (schedule.priority > 0) await this.#deps.records.ensureMark(at, schedule);
  }

  /**
   * Resolves a staged message that its transaction's decision will never reach. After a commit it
   * becomes visible; after a rollback it is deleted. If no transaction knows of it, it is deleted
   * after a day.
   */
  async #staged(
    at: MessageLocator,
    { message, etag }: StoredMessage,
    run: SweepRun,
  ): Promise<void> {
    const { txnId } = message.staged ?? { txnId: "" };
    const name = nameOf(messagePrefix, at, at.messageId);
    const { joining } = this.#deps.transactions();
    const address = { namespace: at.namespace, key: messageKeyOf(at) };
    const membership = await joining.membership(txnId, address);
    if (membership.kind === "member" || membership.kind === "missed commit") {
      this.#orphans.forget(name);
      if (membership.kind === "member") return;
      const commit = { txnId, decidedAtMs: membership.decidedAtMs };
      const { records } = this.#deps;
      await records.change((view) => records.makeVisible(view, at, commit));
      return;
    }
    if (membership.kind !== "rolled back" && !this.#orphans.isOld(name, orphanDayMs)) return;
    this.#orphans.forget(name);
    const isGone = await this.#deps.records.transact<boolean>(at, (current) =>
      current?.etag === etag ? { kind: "delete", result: true } : keep(false),
    );
    if (isGone) run.orphansDeleted += 1;
  }

  /** True once the group's last message is gone and a day old. */
  async #isFinished({ name, bytes }: NamedObject): Promise<boolean> {
    const { tail } = groupCodec.decode(name, bytes).value;
    if (timeOfMessageId(tail) + groupKeptMs >= this.#deps.clock.wallMs()) return false;
    return await this.#deps.records.isGone({ ...ownerOf(name), messageId: tail });
  }

  #isOverdue({ name, bytes }: NamedObject): boolean {
    const { clock } = this.#deps;
    const { kept } = afterClockSteps(outcomeCodec, outcomeCodec.decode(name, bytes).value, clock);
    return kept.endsMs <= clock.wallMs();
  }

  async #payload(name: string, run: SweepRun): Promise<void> {
    if (!(await this.#isOrphan(name, ownerOf(name)))) return;
    await callStore(() => this.#deps.store.deleteStream(name));
    this.#orphans.forget(name);
    run.orphansDeleted += 1;
  }

  /** True when no message or dead letter with that id exists now, nor did a day ago. */
  async #isOrphan(name: string, at: MessageLocator): Promise<boolean> {
    const { store } = this.#deps;
    const owners = [messagePrefix, deadLetterPrefix].map((one) => nameOf(one, at, at.messageId));
    const found = await callStore(() => store.getMany(owners));
    if (found.every((owner) => owner === undefined)) {
      if (!this.#orphans.isOld(name, orphanDayMs)) return false;
      // A redrive or a failure moves the record between the two names.
      const { kind } = await callStore(() => checkAbsent(store, owners));
      if (kind !== "conflict") return kind === "applied";
    }
    this.#orphans.forget(name);
    return false;
  }
}
