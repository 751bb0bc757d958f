/**
 * A change stream on a multi-process store: it polls the records and reports the differences. Of
 * what begins and ends between two polls, only the latest state and the end of the last lease show.
 */
import { failure } from "../../../api/errors.ts";
import type { ChangeEvent } from "../../../api/observation.ts";
import { callStore } from "../../../engine/store-failure.ts";
import { topics } from "../../../engine/topics.ts";
import { decodeMarker, decodeTxn } from "../../../engine/transactions/txn-codec.ts";
import { markerName, type Outcome, txnName } from "../../../engine/transactions/txn-record.ts";
import { pause } from "../../../ports/clock.ts";
import type { ChangeDraft } from "../../../ports/engine-ports.ts";
import type { Subscription } from "../../../ports/shared-log.ts";
import type { Store } from "../../../ports/store.ts";
import { filteredRecords, matches } from "./change-filter.ts";
import {
  absentSnapshot,
  isStateChange,
  type KeySnapshot,
  leaseChange,
  recordChanges,
  snapshotOf,
  stateChange,
  subjectOf,
  txnDecided,
} from "./record-changes.ts";
import { type StreamDependencies, scanEventId } from "./ring-stream.ts";

/** Max keys that a stream can compare from poll to poll. */
const watchedKeysMax = 100_000;

/** Bounds of the pause between two polls. */
const pollPauseMsMin = 200;
const pollPauseMsMax = 5_000;

/** The shortest pause on a shared log, where each poll costs a request. */
const logPollPauseMsMin = 1_000;

/** By default the pause is this multiple of a poll's time, so polling takes a fifth at most. */
const pollPauseShare = 4;

export class PollStream {
  readonly #deps: StreamDependencies;
  readonly #pauseShare: number;
  /** The keys of the running poll, and those of the one before that it has not met yet. */
  #seen = new Map<string, KeySnapshot>();
  #earlier = new Map<string, KeySnapshot>();
  /** True once the watched transaction's decision was seen. */
  #isDecided = false;
  /** False during the first poll, which only records the initial state. */
  #begun = false;
  /** Aborted when another process has reported a change since the running poll began. */
  #notified = new AbortController();

  constructor(deps: StreamDependencies, pauseShare = pollPauseShare) {
    this.#pauseShare = pauseShare;
    this.#deps = deps;
  }

  /** @throws overloaded when there are too many keys to compare */
  async *events(): AsyncGenerator<ChangeEvent> {
    const { clock, filter, ended } = this.#deps;
    const subscription = this.#subscribe();
    try {
      if (filter.after !== undefined && !filter.followsStates) yield this.#mark("missed");
      for (; ; this.#notified = new AbortController()) {
        const startedMs = clock.monotonicMs();
        for await (const change of this.#poll()) {
          if (!matches(filter, change)) continue;
          subscription?.found();
          yield { id: scanEventId, ...change };
        }
        if (ended()) return;
        const sentStates = this.#fromVersion !== undefined;
        if (!this.#begun) yield { ...this.#mark("ready"), ...(sentStates && { coalesced: true }) };
        this.#begun = true;
        if (ended()) return;
        await this.#pause((clock.monotonicMs() - startedMs) * this.#pauseShare);
        if (ended()) return;
      }
    } finally {
      subscription?.close();
    }
  }

  #mark(kind: "ready" | "missed"): ChangeEvent {
    return { id: scanEventId, kind, atUnixMs: this.#deps.clock.wallMs() };
  }

  /** The first poll sends the states above this version; undefined if it sends none. */
  get #fromVersion(): number | undefined {
    const { fromVersion, after, followsStates } = this.#deps.filter;
    return fromVersion ?? (followsStates && after !== undefined ? 0 : undefined);
  }

  #subscribe(): Subscription | undefined {
    const { store, filter } = this.#deps;
    const isOneKey = !filter.records.isPrefix && filter.unprefixed === undefined;
    const topic = topics.changes(isOneKey ? filter.records.name : undefined);
    return store.log?.notifications?.subscribe(topic, () => this.#notified.abort(), pollPauseMsMin);
  }

  /** The end of the stream ends the pause early, as does a notification if polling is cheap. */
  async #pause(busyMs: number): Promise<void> {
    const { clock, ring, store, ended } = this.#deps;
    const changed = new AbortController();
    const forget = ring.onNext(() => {
      if (busyMs < pollPauseMsMin || ended()) changed.abort();
    });
    const leastMs = store.log === undefined ? pollPauseMsMin : logPollPauseMsMin;
    const pauseMs = Math.min(Math.max(busyMs, leastMs), pollPauseMsMax);
    const startedMs = clock.monotonicMs();
    await pause(clock, pauseMs, AbortSignal.any([changed.signal, this.#notified.signal]));
    // However often other processes report changes, polling keeps to its share of the time.
    const restMs = startedMs + Math.min(busyMs, pauseMs) - clock.monotonicMs();
    if (this.#notified.signal.aborted && restMs > 0) await pause(clock, restMs, changed.signal);
    forget();
  }

  async *#poll(): AsyncGenerator<ChangeDraft> {
    const { store, clock, filter, ended } = this.#deps;
    this.#earlier = this.#seen;
    this.#seen = new Map();
    for await (const page of filteredRecords(this.#deps, filter)) {
      for (const { name, record } of page) {
        if (ended()) return;
        yield* this.#compare(name, snapshotOf(record));
      }
    }
    const { txnId } = filter;
    if (txnId === undefined || this.#isDecided) return;
    // Read after the keys: they change after the decision, so one poll reports both.
    const outcome = await outcomeOf(store, txnId);
    if (outcome === undefined) return;
    this.#isDecided = true;
    // A decision from before the stream began is reported only to a resuming client.
    if (!this.#begun && filter.after === undefined) return;
    yield txnDecided({ txnId, outcome }, clock.wallMs());
  }

  #compare(name: string, found: KeySnapshot): readonly ChangeDraft[] {
    const { clock } = this.#deps;
    const nowMs = clock.wallMs();
    const earlier = this.#earlier.get(name) ?? absentSnapshot;
    this.#earlier.delete(name);
    // The record may have been deleted and created again between two polls.
    const before = found.version === 0 ? { ...earlier, version: 0 } : earlier;
    const subject = subjectOf(name, nowMs);
    const { lease } = found;
    const isOver = lease !== undefined && lease.expiresAtMs <= nowMs;
    const now = isOver ? { ...found, lease: undefined } : found;
    this.#remember(name, now);
    if (!this.#begun) {
      if (now.version <= (this.#fromVersion ?? Number.POSITIVE_INFINITY)) return [];
      return [coalesced(stateChange(subject, absentSnapshot, now))];
    }
    if (!isOver || lease.id !== before.lease?.id) {
      const changes = recordChanges(subject, before, now).map(coalesced);
      const { fencingToken } = now;
      if (now.lease !== undefined || fencingToken <= before.fencingToken) return changes;
      // A lease began and ended between two polls. If it was released, only its token is left.
      const ended = lease && leaseChange(subject, "lease_expired", lease);
      return [
        ...changes,
        ended ?? { kind: "lease_released", ...subject, fencingToken, coalesced: true },
      ];
    }
    const changes = recordChanges(subject, { ...before, lease: undefined }, now).map(coalesced);
    return [...changes, leaseChange(subject, "lease_expired", lease)];
  }

  #remember(name: string, seen: KeySnapshot): void {
    if (this.#seen.size >= watchedKeysMax) {
      const detail = `more than ${watchedKeysMax} keys to compare; watch a narrower prefix`;
      throw failure("overloaded", detail, { retryAfterMs: 60_000 });
    }
    this.#seen.set(name, seen);
  }
}

/** Flags a state change as coalesced: versions between two polls may have been skipped. */
function coalesced(change: ChangeDraft): ChangeDraft {
  return isStateChange(change) ? { ...change, coalesced: true } : change;
}

/**
 * A transaction's outcome as stored; undefined while undecided. Reads the record before the marker,
 * because the record is deleted only after the marker is written. @throws store errors
 */
async function outcomeOf(store: Store, txnId: string): Promise<Outcome | undefined> {
  const name = txnName(txnId);
  const record = await callStore(() => store.get(name));
  if (record !== undefined) {
    const { state } = await callStore(async () => decodeTxn(name, record.bytes));
    return state === "pending" ? undefined : state;
  }
  const remembered = markerName(txnId);
  const marker = await callStore(() => store.get(remembered));
  if (marker === undefined) return undefined;
  return (await callStore(async () => decodeMarker(remembered, marker.bytes))).state;
}
