/**
 * The query index follows the store's change feed from a cursor, page by page, whichever process
 * made the changes. Publishing means applying those changes to the index. Nothing has to be
 * remembered between a commit and its publication, so a crash loses nothing and needs no repair.
 *
 * One catch-up run is active at a time. Commits never wait for it: they are only counted, and
 * trigger a run after a count or time threshold.
 */
import { failure } from "../../../api/errors.ts";
import { namespaceOfRecord, recordName } from "../../../engine/keys/key-record.ts";
import { untilAborted } from "../../../platform/pause.ts";
import type { Clock, ScheduledCall } from "../../../ports/clock.ts";
import type { IndexMeasures } from "../../../ports/metrics.ts";
import { type ChangePage, type Store, StoreFailure } from "../../../ports/store.ts";
import type { Telemetry } from "../../../ports/telemetry.ts";
import type {
  CandidatePage,
  CandidateQuery,
  IndexStand,
  NamespaceIndex,
  RebuildOptions,
} from "../engine/candidates.ts";
import type { BatchOutcome, RecordBatch, TermStore } from "./term-store.ts";

/** Number of unpublished commits that triggers a run immediately. */
const pendingCommitsMax = 2_000;

/** Longest delay before a commit triggers a run. */
const publishIntervalMs = 10_000;

/** Records per page of changes: the initial size, and the most it grows to. */
const changesPageMin = 256;
const changesPageMax = 4_000;

/** An abandoned rebuild claim expires after this time. */
const rebuildClaimMs = 2 * 60 * 60 * 1_000;

/** How often other writers may move the cursor during a run before that run gives up. */
const overtakenMax = 200;

export interface StoreIndexDependencies {
  readonly store: Store;
  readonly terms: TermStore;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly measures?: IndexMeasures | undefined;
  /** Whether to publish in the background. Servers do; short-lived processes only on request. */
  readonly publishes: boolean;
}

/** Commits of this process in one namespace since the last publication. */
interface PendingCommits {
  readonly count: number;
  /** When the oldest of them was made. */
  readonly sinceMs: number;
}

const log = "query.index.core";

export class StoreIndex implements NamespaceIndex {
  /** Pages of changes still applied while closing; the rest waits for the next start. */
  protected closingPagesMax = 6;
  readonly #dependencies: StoreIndexDependencies;
  readonly #pending = new Map<string, PendingCommits>();
  #pendingCount = 0;
  #timer: ScheduledCall | undefined;
  #running: Promise<void> | undefined;
  #next: Promise<void> | undefined;
  /** True if the index had reached the end of the change feed when this process last wrote it. */
  #isComplete = false;
  #closed = false;

  constructor(dependencies: StoreIndexDependencies) {
    this.#dependencies = dependencies;
    // Catch up on commits from before a crash or from other processes.
    if (dependencies.publishes) this.#publishSoon(0);
  }

  async candidates(query: CandidateQuery): Promise<CandidatePage> {
    const { namespace, selector, after, limit, signal } = query;
    const { terms, clock } = this.#dependencies;
    // Every commit loads this file, but only a query needs LQL.
    const { queryPlanOf } = await import("./query-plan.ts");
    const plan = queryPlanOf(selector, clock.wallMs());
    // Read first: a commit published during the lookup may be found, yet still counts as pending.
    const pending = this.#pendingOf(namespace);
    const found = await terms.find({ namespace, plan, after, limit, signal });
    signal?.throwIfAborted();
    const { seq, updatedAtMs } = found.publication;
    const status = { seq, updatedAtMs, pending };
    if (found.kind === "keys") return { keys: found.keys, more: found.more, stand: status };
    return this.everyKey(query, status);
  }

  /** Without a complete index every key is a candidate. */
  protected async everyKey(query: CandidateQuery, status: IndexStand): Promise<CandidatePage> {
    const { namespace, after = "", limit } = query;
    const prefix = recordName(namespace, "");
    const page = await this.#dependencies.store.scan(prefix, { after: prefix + after, limit });
    const records = new Map(page.objects.map((one) => [one.name.slice(prefix.length), one.bytes]));
    return { keys: [...records.keys()], records, more: page.more, stand: status };
  }

  async status(namespace: string): Promise<IndexStand> {
    const publication = await this.#dependencies.terms.status(namespace);
    return { ...publication, pending: this.#pendingOf(namespace) };
  }

  async flush(namespace: string, signal?: AbortSignal): Promise<{ readonly seq: number }> {
    await untilAborted(this.#publish(), signal);
    return this.#dependencies.terms.status(namespace);
  }

  async rebuild(
    namespace: string,
    options: RebuildOptions,
  ): Promise<{ readonly seq: number; readonly rebuilt: boolean }> {
    const { terms, clock } = this.#dependencies;
    const nowMs = clock.wallMs();
    const claimed = await terms.claimRebuild(namespace, nowMs, nowMs + rebuildClaimMs);
    if (!claimed) return { ...(await terms.status(namespace)), rebuilt: false };
    try {
      await this.#publish();
      await this.#reindex(namespace, options);
      const { seq } = await this.flush(namespace, options.signal);
      return { seq, rebuilt: true };
    } finally {
      await terms.endRebuild(namespace);
    }
  }

  /** Schedules an immediate run to rebuild an index that is damaged or deleted. */
  noteDamage(): void {
    this.#isComplete = false;
    if (this.#dependencies.publishes && !this.#closed) this.#publishSoon(0);
  }

  noteCommit(namespace: string): void {
    const { clock, publishes } = this.#dependencies;
    const { sinceMs = clock.monotonicMs() } = this.#pending.get(namespace) ?? {};
    this.#pending.set(namespace, { count: this.#pendingOf(namespace) + 1, sinceMs });
    this.#pendingCount += 1;
    if (!publishes || this.#closed) return;
    if (this.#pendingCount === pendingCommitsMax) this.#publishSoon(0);
    else if (this.#timer === undefined) this.#publishSoon(publishIntervalMs);
  }

  /** Unpublished commits per namespace; `lagMs` is the age of the oldest. */
  backlog(): readonly { namespace: string; depth: number; lagMs: number }[] {
    const nowMs = this.#dependencies.clock.monotonicMs();
    return [...this.#pending].map(([namespace, { count, sinceMs }]) => ({
      namespace,
      depth: count,
      lagMs: nowMs - sinceMs,
    }));
  }

  /** Publishes pending commits if `publishes` is set, then closes the term store. Idempotent. */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#timer?.cancel();
    if (this.#dependencies.publishes && this.#pendingCount > 0)
      await this.#publish().catch(() => {});
    await (this.#next ?? this.#running)?.catch(() => {});
    await this.#dependencies.terms.close();
  }

  #pendingOf(namespace: string): number {
    return this.#pending.get(namespace)?.count ?? 0;
  }

  #publishSoon(delayMs: number): void {
    this.#timer?.cancel();
    this.#timer = this.#dependencies.clock.schedule(delayMs, () => {
      this.#timer = undefined;
      this.#publish().catch((error: unknown) => {
        this.#dependencies.telemetry.warn(log, "index.publish_failed", { error: String(error) });
        // Nothing is lost: the cursor has not moved past these changes.
        if (!this.#closed && this.#timer === undefined) this.#publishSoon(publishIntervalMs);
      });
    });
  }

  /** Awaits a run that starts after this call. Callers that arrive during a run share the next. */
  #publish(): Promise<void> {
    if (this.#running === undefined) return this.#run();
    this.#next ??= this.#running
      .catch(() => {})
      .then(() => {
        this.#next = undefined;
        return this.#running ?? this.#run();
      });
    return this.#next;
  }

  #run(): Promise<void> {
    const run = this.#catchUpMeasured().finally(() => {
      this.#running = undefined;
    });
    this.#running = run;
    return run;
  }

  /** Records a run in the metrics as one flush per namespace with pending commits. */
  async #catchUpMeasured(): Promise<void> {
    const { measures, clock } = this.#dependencies;
    if (measures === undefined) return this.#catchUp();
    const namespaces = [...this.#pending.keys()];
    const startedMs = clock.monotonicMs();
    let result = "error";
    try {
      await this.#catchUp();
      result = "success";
    } finally {
      const ms = clock.monotonicMs() - startedMs;
      for (const namespace of namespaces) {
        const labels = { lockd_namespace: namespace, lockd_index_flush_result: result };
        measures.observe("lockd.index.flush.duration_ms", ms, labels);
        if (result === "error") measures.count("lockd.index.flush.errors", 1, labels);
      }
    }
  }

  /**
   * Applies pages until the change feed is exhausted. A run must not stop earlier, because an
   * object that keeps changing keeps moving to the end of the feed. The page size doubles so that
   * the run catches up even under a steady write load.
   */
  async #catchUp(): Promise<void> {
    const { store, terms, clock } = this.#dependencies;
    // Detects that the log's cache was deleted, and the index with it.
    if (store.log !== undefined) await store.log.cache?.saved();
    let since = await terms.cursor();
    let limit = changesPageMin;
    let pagesWhileClosing = 0;
    for (let overtaken = 0; overtaken < overtakenMax;) {
      if (this.#closed) pagesWhileClosing += 1;
      if (pagesWhileClosing > this.closingPagesMax) throw failure("index_unavailable", "closing");
      const covered = new Map(this.#pending);
      const page = await this.#changes(since, limit);
      const isNeeded = page !== undefined && (page.cursor !== since || !this.#isComplete);
      if (page === undefined || (isNeeded && !(await this.#apply(page, since, clock.wallMs())))) {
        since = await terms.cursor();
        overtaken += 1;
        continue;
      }
      since = page.cursor;
      limit = Math.min(limit * 2, changesPageMax);
      if (!page.more) {
        this.#markPublished(covered);
        return;
      }
    }
    throw failure("index_unavailable", "other processes keep changing the index");
  }

  /** Returns false when the index is no longer at `since`. */
  async #apply(page: ChangePage, since: string | undefined, nowMs: number): Promise<boolean> {
    const { measures } = this.#dependencies;
    const { objects: records, cursor, more } = page;
    const batch = { records, since, cursor, nowMs, complete: !more, force: false };
    const isApplied = (await this.#write(batch)) === "applied";
    this.#isComplete = isApplied && !more;
    if (isApplied && measures !== undefined) countBatch(measures, batch);
    return isApplied;
  }

  /**
   * The index of a shared log must never get ahead of the cache beside it. Only the cache is
   * checked against the log at the next start, and the log may have been restored to a point
   * between the two.
   */
  async #write(batch: RecordBatch): Promise<BatchOutcome> {
    const { store, terms } = this.#dependencies;
    if (store.log !== undefined) await store.log.cache?.saved();
    return terms.apply(batch);
  }

  /** Undefined when the cursor belongs to another store; the index is then reset. */
  async #changes(since: string | undefined, limit: number): Promise<ChangePage | undefined> {
    const { store, terms, telemetry } = this.#dependencies;
    if (store.changesSince === undefined) {
      throw failure("index_unavailable", `${store.label} keeps no order of changes`);
    }
    try {
      return await store.changesSince(since, limit);
    } catch (error) {
      const isForeign = error instanceof StoreFailure && error.kind === "corrupt";
      if (!isForeign || since === undefined) throw error;
      telemetry.warn(log, "index.renewed", { reason: error.message });
      await terms.renew();
      return undefined;
    }
  }

  #markPublished(pending: ReadonlyMap<string, PendingCommits>): void {
    const sinceMs = this.#dependencies.clock.monotonicMs();
    for (const [namespace, { count }] of pending) {
      const left = this.#pendingOf(namespace) - count;
      if (left > 0) this.#pending.set(namespace, { count: left, sinceMs });
      else this.#pending.delete(namespace);
      this.#pendingCount -= count;
    }
  }

  /**
   * Rereads every record of the namespace and replaces its terms in place, so queries see old or
   * new terms, never none. The cursor does not move; the next run picks up concurrent changes.
   */
  async #reindex(namespace: string, options: RebuildOptions): Promise<void> {
    const { store, terms, clock } = this.#dependencies;
    const prefix = recordName(namespace, "");
    let after: string | undefined;
    let documents = 0;
    for (let more = true; more;) {
      options.signal?.throwIfAborted();
      const since = await terms.cursor();
      const page = await store.scan(prefix, { after, limit: changesPageMin });
      const batch = { records: page.objects, since, cursor: since ?? "0", nowMs: clock.wallMs() };
      const outcome = await this.#write({ ...batch, complete: false, force: true });
      // Another run published in between, perhaps one of these records: read the page again.
      if (outcome === "overtaken") continue;
      documents += page.objects.length;
      options.onProgress?.(documents);
      after = page.objects.at(-1)?.name;
      more = page.more;
    }
  }
}

/** A batch is what other indexes call a segment: documents written to the index together. */
function countBatch(measures: IndexMeasures, { records }: RecordBatch): void {
  const byNamespace = Map.groupBy(records, ({ name }) => namespaceOfRecord(name));
  for (const [namespace, ofNamespace] of byNamespace) {
    const labels = { lockd_namespace: namespace, lockd_index_flush_result: "success" };
    const size = ofNamespace.reduce((sum, { bytes }) => sum + bytes.length, 0);
    measures.count("lockd.index.segment.written", 1, labels);
    measures.observe("lockd.index.segment.docs", ofNamespace.length, labels);
    measures.observe("lockd.index.segment.size", size, labels);
  }
}
