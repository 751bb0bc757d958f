/** Decides when a queue is read from the store, and lets its callers share those reads. */
import type { EnginePorts } from "../../ports/engine-ports.ts";
import type { QueueScanner } from "./queue-scanner.ts";
import type { QueueSettings } from "./queue-settings.ts";
import type { ReadyCounts, ReadySet } from "./ready-set.ts";

/** Milliseconds for which a delivery may miss a message of another process that should go first. */
const lagMsMax = 250;

/**
 * The same where notifications wake idle workers about as fast. A busy one does not listen for
 * them, but has the log's records in memory.
 */
const notifiedLagMsMax = 20;

interface ScanPorts extends Pick<EnginePorts, "store" | "clock"> {
  readonly settings: QueueSettings;
}

/** What the scans need of their `LiveQueue`. */
interface ScannedQueue {
  readonly known: ReadySet;
  readonly watchers: ReadonlySet<object>;
  readonly counts: () => ReadyCounts;
  readonly warn: (error: unknown) => void;
  readonly onScanned: () => void;
}

/**
 * What the queue knows is in one of two states:
 *
 * - Incomplete: `known` is only a hint. This is the first state, and the only one on a store with
 *   other writers. Callers scan, and the timer polls while the queue is watched.
 * - Complete (`isComplete`): a scan of an exclusive store has ended, and the queue keeps `known` up
 *   to date. No scan runs until a write of unknown outcome calls `markIncomplete`.
 *
 * At most one scan runs (`#scanning`).
 */
export class QueueScans {
  readonly #ports: ScanPorts;
  readonly #queue: ScannedQueue;
  isComplete = false;
  readonly #scanner: QueueScanner;
  #scanning: Promise<void> | undefined;
  /** A write had an unknown outcome after the last scan began, so that scan may have missed it. */
  #isScanOutdated = false;
  /** Calls that wait to scan from the head, and so must not join a scan that reads ahead. */
  #scansWanted = 0;
  /** When the last scan began that did more than read ahead. */
  #scannedAt = 0;
  /** When the last scan or refresh began; 0 once another process is known to have written since. */
  #refreshedAt = 0;
  #refreshing: Promise<void> | undefined;

  constructor(ports: ScanPorts, scanner: QueueScanner, queue: ScannedQueue) {
    this.#ports = ports;
    this.#scanner = scanner;
    this.#queue = queue;
  }

  /** True when memory held the whole queue as of the last scan. */
  get knowsAll(): boolean {
    return this.isComplete || this.#scanner.sawEnd;
  }

  /** True if no known message is ready, and the last scan stopped before the end of the queue. */
  get hasRunOut(): boolean {
    return this.#scanner.scannedTo !== undefined && this.#queue.counts().ready === 0;
  }

  /** True if a message that this process has not read may have to go before the known ones. */
  get needsScan(): boolean {
    if (this.#ports.store.capabilities.exclusive) return false;
    if (this.#queue.known.hasPriorities) return !this.#scanner.sawEnd;
    if (this.#scanner.isHeadAfter()) return true;
    // Nothing polls an unwatched queue, so this process's own messages could starve all others.
    const isHeadNewer =
      this.#queue.watchers.size === 0 && this.#queue.known.headDueMs >= this.#scannedAt;
    return isHeadNewer && this.#ports.clock.wallMs() >= this.#scannedAt + lagMsMax;
  }

  /** As `needsScan`, right after `load`: a further scan that has begun since does not count. */
  get endsPage(): boolean {
    return this.#queue.known.hasPriorities ? this.#scanner.scannedTo !== undefined : this.needsScan;
  }

  /** Another process has written, so the next delivery refreshes first. */
  markStale(): void {
    this.#refreshedAt = 0;
  }

  /** Memory may lack a message, and so may the result of a scan that is running. */
  markIncomplete(): void {
    this.isComplete = false;
    this.#isScanOutdated = true;
  }

  /** Loads the whole queue if this process is the only writer; otherwise see `refresh`. */
  async load(): Promise<void> {
    if (!this.#ports.store.capabilities.exclusive) {
      return this.#queue.counts().ready > 0 ? this.refresh() : undefined;
    }
    if (!this.isComplete) await this.#joinScan();
    // That scan was outdated. The next one begins after this call, so it sees all earlier writes.
    if (!this.isComplete) await this.#joinScan();
  }

  /**
   * Looks for messages that must go before the known ones, which may last for hours. In a queue
   * without priorities that usually reads only the mark. Undefined if there is nothing to wait for.
   * Never rejects: the write that follows reports a store that fails.
   */
  refresh(): Promise<void> | undefined {
    const { store, clock, settings } = this.#ports;
    if (store.capabilities.exclusive || this.#refreshing) return this.#refreshing;
    const isFed = this.#queue.watchers.size > 0 && store.capabilities.watch && settings.usesWatch;
    const lagMs = store.log?.notifications === undefined ? lagMsMax : notifiedLagMsMax;
    if (!this.needsScan && (isFed || clock.wallMs() < this.#refreshedAt + lagMs)) return undefined;
    const { ready, delayed } = this.#queue.counts();
    if (ready + delayed === 0) return undefined;
    this.#refreshedAt = clock.wallMs();
    this.#refreshing = this.#refresh()
      .catch((error: unknown) => this.#queue.warn(error))
      .finally(() => {
        this.#refreshing = undefined;
      });
    return this.#refreshing;
  }

  async #refresh(): Promise<void> {
    if (!this.needsScan) await this.#scanner.readMark();
    if (this.needsScan || this.#queue.known.hasPriorities) await this.scan();
  }

  /** Waits for a scan that starts after this call. Does nothing once the queue is complete. */
  async scan(): Promise<void> {
    if (this.#ports.store.capabilities.exclusive) return this.load();
    // A scan in progress may have missed writes made since it began.
    this.#scansWanted += 1;
    if (this.#scanning !== undefined) await this.#scanning.catch(() => undefined);
    this.#scansWanted -= 1;
    return this.#joinScan();
  }

  /** Continues the last scan in the background, before the known ready messages run out. */
  readAhead(): void {
    if (this.#scansWanted > 0 || this.#scanning || this.#scanner.scannedTo === undefined) return;
    if (this.knowsEnough()) return;
    this.#joinScan(true).catch((error: unknown) => this.#queue.warn(error));
  }

  #joinScan(readsAhead = false): Promise<void> {
    this.#scanning ??= this.#scan(readsAhead).finally(() => {
      this.#scanning = undefined;
    });
    return this.#scanning;
  }

  async #scan(readsAhead: boolean): Promise<void> {
    this.#isScanOutdated = false;
    if (!readsAhead) this.#scannedAt = this.#refreshedAt = this.#ports.clock.wallMs();
    await this.#scanner.read(readsAhead);
    this.isComplete = this.#ports.store.capabilities.exclusive && !this.#isScanOutdated;
    this.#queue.onScanned();
  }

  /** Without priorities, a page of ready messages is enough, and two for each subscription. */
  knowsEnough(): boolean {
    const wanted = Math.max(this.#ports.settings.pageSize, 2 * this.#queue.watchers.size);
    return !this.#queue.known.hasPriorities && this.#queue.known.counts().ready >= wanted;
  }
}
