/**
 * The idle sweep of queues. Removes expired or exhausted messages that no consumer asks for,
 * expired dedupe keys, empty groups, and payloads and states whose message is gone.
 *
 * An enqueue writes its payload before its record, and the sweep must not delete it in between. So
 * an orphan is deleted only after it has been seen as one twice, a day apart.
 */
import { messageKeyOf } from "../../api/names.ts";
import type { NamedObject } from "../ports/store.ts";
import { callStore, deleteUnchanged } from "../store-failure.ts";
import type { Orphans, SweepPhase, SweepRun } from "../sweep/sweeper.ts";
import { type RemovalDependencies, remove } from "./deliver.ts";
import { dedupeCodec, groupCodec, isForgettable } from "./groups-and-dedupe.ts";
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

/** Milliseconds for which an object must have been an orphan before it is deleted. */
const queueOrphanAgeMs = 24 * 3_600_000;

export class QueueSweeper {
  readonly #deps: RemovalDependencies;
  readonly #orphans: Orphans;
  readonly phases: readonly SweepPhase[] = [
    { prefix: messagePrefix, record: (object, run) => this.#message(object, run) },
    { prefix: dedupePrefix, record: (object, run) => this.#dedupe(object, run) },
    { prefix: groupPrefix, record: (object, run) => this.#group(object, run) },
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
    if ((isPastTtl || schedule.exhausted) && schedule.dueMs <= nowMs) {
      await remove(this.#deps, at);
    }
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
    if (membership.kind !== "rolled back" && !this.#orphans.isOld(name, queueOrphanAgeMs)) return;
    this.#orphans.forget(name);
    const isGone = await this.#deps.records.transact<boolean>(at, (current) =>
      current?.etag === etag ? { kind: "delete", result: true } : keep(false),
    );
    if (isGone) run.orphansDeleted += 1;
  }

  async #dedupe(object: NamedObject, run: SweepRun): Promise<void> {
    const key = dedupeCodec.decode(object.name, object.bytes).value;
    if (isForgettable(key, this.#deps.clock.wallMs())) await this.#delete(object, run);
  }

  /**
   * Deletes a group's record once its tail is gone and a day old, so that active groups keep it.
   */
  async #group(object: NamedObject, run: SweepRun): Promise<void> {
    const { tail } = groupCodec.decode(object.name, object.bytes).value;
    const { records } = this.#deps;
    if (timeOfMessageId(tail) + queueOrphanAgeMs >= this.#deps.clock.wallMs()) return;
    const last = { ...ownerOf(object.name), messageId: tail };
    if (await records.isGone(last)) await this.#delete(object, run);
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
    for (const prefix of [messagePrefix, deadLetterPrefix]) {
      const owner = nameOf(prefix, at, at.messageId);
      if ((await callStore(() => store.get(owner))) === undefined) continue;
      this.#orphans.forget(name);
      return false;
    }
    return this.#orphans.isOld(name, queueOrphanAgeMs);
  }

  async #delete(object: NamedObject, run: SweepRun): Promise<void> {
    if (await deleteUnchanged(this.#deps.store, [object])) run.orphansDeleted += 1;
  }
}
