/**
 * All held keys, for overviews and change streams. The sole writer of a store keeps them in memory,
 * after loading those held before it started; on a multi-process store each visit scans the
 * records.
 */

import { BusyMap } from "../../../platform/bytes/busy-map.ts";
import { within } from "../../../ports/clock.ts";
import type { EnginePorts } from "../../../ports/engine-ports.ts";
import type { ScanScheduler } from "../../../ports/scan-scheduler.ts";
import { callStore, scanPages } from "../../store-failure.ts";
import { ceilToSecond } from "../../time/seconds.ts";
import { type KeyRecord, type Lease, recordPrefix } from "../key-record.ts";
import { decodeRecord } from "../record-codec.ts";

/** Held keys visited between two looks at the clock. */
const keysBetweenChecks = 1_000;

/** Max records that one overview reads from a multi-process store. */
const overviewScanRecordsMax = 200_000;

/** How long the first overview waits for the held keys to be loaded. */
const overviewLoadWaitMs = 1_000;

const everything = { name: recordPrefix, isPrefix: true };

/** What is remembered of a held key: small, the lease itself is shared with the record. */
export interface HeldKey {
  readonly name: string;
  readonly lease: Lease;
  /**
   * The lease's end, rounded up to a second like the overview's cursor. It is copied so that a pass
   * over all keys need not load each lease.
   */
  readonly expiresAtMs: number;
  readonly version: number;
  readonly staged: boolean;
  /** TTL of the last grant or renewal; undefined if the record does not reveal it. */
  readonly ttlMs: number | undefined;
  /** Granted or renewed through this object, so that a drain waits for it. */
  readonly own: boolean;
}

export interface WalkPorts extends Pick<EnginePorts, "store" | "clock"> {
  readonly scans: ScanScheduler;
}

type LeaseListener = (name: string, record: KeyRecord) => void;

export class KnownLeases {
  readonly #ports: WalkPorts;
  readonly #onLease: LeaseListener | undefined;
  /**
   * By record name, unordered: leases change far more often than they are listed. May include
   * leases that have expired.
   */
  readonly #held = new BusyMap<string, HeldKey>();
  #loading: Promise<void> | undefined;
  #firstLoad: Promise<void> | undefined;
  /** True once loading has finished: a lease that is not in the map has ended. */
  isComplete = false;
  #isStopped = false;
  /** Names written while a page is being read; the page may be stale for them. */
  #written: Set<string> | undefined;
  /** Names whose last write had an unknown outcome, each with a mark of that write. */
  readonly #unsure = new Map<string, symbol>();

  /** `onLease` is given each record from before startup that has a lease. */
  constructor(ports: WalkPorts, onLease?: LeaseListener) {
    this.#ports = ports;
    this.#onLease = onLease;
  }

  get(name: string): HeldKey | undefined {
    return this.#held.get(name);
  }

  /** Called after this process wrote a record. */
  note(name: string, record: KeyRecord): void {
    this.#written?.add(name);
    this.#unsure.delete(name);
    this.#set(name, record, true);
  }

  /** Called after a write of unknown outcome. The next visit reads the record again. */
  mayHaveChanged(name: string): void {
    if (this.#ports.store.capabilities.exclusive) this.#unsure.set(name, Symbol());
  }

  erased(name: string): void {
    this.#written?.add(name);
    this.#unsure.delete(name);
    this.#held.delete(name);
  }

  /** Counts the unexpired leases that this process granted or renewed. */
  countOwn(nowMs: number): number {
    let count = 0;
    for (const key of this.#held.values()) if (key.own && key.expiresAtMs > nowMs) count += 1;
    return count;
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Calls `visit` for each held key; false if some may be missing. @throws store errors */
  async visit(visit: (key: HeldKey) => void): Promise<boolean> {
    if (!this.#ports.store.capabilities.exclusive) return this.#visitStore(visit);
    await this.load();
    // While the store fails, the known keys are still shown, as an incomplete list.
    await this.#readUnsure().catch(() => {});
    await this.#forEach(visit);
    return this.isComplete && this.#unsure.size === 0;
  }

  /** Removes and returns the expired leases. */
  async takeExpired(nowMs: number): Promise<readonly HeldKey[]> {
    const expired: HeldKey[] = [];
    await this.#forEach((key) => {
      if (key.expiresAtMs > nowMs || this.#held.get(key.name) !== key) return;
      this.#held.delete(key.name);
      expired.push(key);
    });
    return expired;
  }

  /**
   * Starts loading the leases from before startup, once, and waits a limited time; a slow load
   * continues in the background. @throws store errors
   */
  async load(): Promise<void> {
    if (this.isComplete) return;
    this.#loading ??= this.#load().catch((error) => {
      this.#loading = undefined;
      throw error;
    });
    await within(this.#ports.clock, overviewLoadWaitMs, this.#loading);
  }

  /** As `load`, but all callers share one wait. Nothing is loaded where others write too. */
  firstLoad(): Promise<void> | undefined {
    if (!this.#ports.store.capabilities.exclusive) return undefined;
    this.#firstLoad ??= this.load().catch((error: unknown) => {
      this.#firstLoad = undefined;
      throw error;
    });
    return this.#firstLoad;
  }

  async #readUnsure(): Promise<void> {
    for (const [name, mark] of [...this.#unsure]) {
      const stored = await callStore(() => this.#ports.store.get(name));
      // A later write has made this read stale.
      if (this.#unsure.get(name) !== mark) continue;
      if (stored === undefined) this.erased(name);
      else this.note(name, decodeRecord(name, stored.bytes).record);
    }
  }

  async #load(): Promise<void> {
    this.#written = new Set();
    try {
      for await (const page of walkRecords(this.#ports, everything)) {
        if (this.#isStopped) return;
        for (const { name, record } of page) {
          if (this.#written.has(name)) continue;
          this.#set(name, record, this.#held.get(name)?.own ?? false);
          if (record.lease !== undefined) this.#onLease?.(name, record);
        }
        this.#written = new Set();
      }
      this.isComplete = true;
    } finally {
      this.#written = undefined;
    }
  }

  /**
   * Visits the keys as they were at the call, and yields to the event loop meanwhile. It takes a
   * copy, because an iterator would meet a key again that is released and acquired during a pause.
   */
  async #forEach(visit: (key: HeldKey) => void): Promise<void> {
    const pacer = this.#ports.scans.newPacer();
    let count = 0;
    for (const key of [...this.#held.values()]) {
      visit(key);
      count += 1;
      if (count % keysBetweenChecks === 0) await pacer.restIfDue();
    }
  }

  async #visitStore(visit: (key: HeldKey) => void): Promise<boolean> {
    let scanned = 0;
    for await (const page of walkRecords(this.#ports, everything)) {
      for (const { name, record } of page) {
        const key = heldKey(name, record, false);
        if (key !== undefined) visit(key);
      }
      scanned += page.length;
      if (scanned >= overviewScanRecordsMax) return false;
    }
    return true;
  }

  #set(name: string, record: KeyRecord, own: boolean): void {
    const key = heldKey(name, record, own, this.#held.get(name));
    if (key === undefined) this.#held.delete(name);
    else this.#held.set(name, key);
  }
}

/** Undefined when the key has no lease; `known` is its previous entry. */
function heldKey(
  name: string,
  record: KeyRecord,
  own: boolean,
  known?: HeldKey,
): HeldKey | undefined {
  const { lease, version, updatedAtMs } = record;
  if (lease === undefined) return undefined;
  const staged = record.staged !== undefined;
  const expiresAtMs = ceilToSecond(lease.expiresAtMs);
  const isSame = known?.lease.id === lease.id && known.expiresAtMs === expiresAtMs;
  let ttlMs: number | undefined;
  // A write that does not move the expiry says nothing about the TTL.
  if (isSame) ttlMs = known.ttlMs;
  // On first sight of a record with staged changes, `updatedAtMs` is not the grant's time.
  else if (known !== undefined || !staged) {
    ttlMs = Math.max(0, expiresAtMs - updatedAtMs);
  }
  return { name, lease, expiresAtMs, version, staged, ttlMs, own };
}

/** Selects key records by their whole name or by prefix. */
export interface KeyRange {
  readonly name: string;
  readonly isPrefix: boolean;
}

/** Records read between two looks at the clock. */
const recordPageSize = 256;

/**
 * Reads records from the store page by page in name order, yielding to the event loop between pages
 * so that leases are not delayed. The pages are not one snapshot.
 * @throws store errors
 */
export async function* walkRecords(
  { store, scans }: WalkPorts,
  { name, isPrefix }: KeyRange,
): AsyncGenerator<readonly { readonly name: string; readonly record: KeyRecord }[]> {
  if (!isPrefix) {
    const stored = await callStore(() => store.get(name));
    if (stored !== undefined) yield [{ name, record: decodeRecord(name, stored.bytes).record }];
    return;
  }
  for await (const page of scanPages(store, name, { limit: recordPageSize }, scans.newPacer())) {
    yield page.map((one) => ({ name: one.name, record: decodeRecord(one.name, one.bytes).record }));
  }
}
