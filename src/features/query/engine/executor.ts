/**
 * Executes a query: visits candidates in byte order of their keys and matches each against its
 * committed document until a page of rows is full. Holds one page of records at a time, whatever
 * the namespace's size.
 */
import type { BodyOut } from "../../../api/lockd.ts";
import type { QueryEnd, QueryEngine } from "../../../api/queries.ts";
import { isInternalKey, recordName } from "../../../engine/keys/key-record.ts";
import { publishedState } from "../../../engine/keys/record-codec.ts";
import { stateOpenAttemptsMax } from "../../../engine/limits.ts";
import { callStore, isDamage, unlessDamaged } from "../../../engine/store-failure.ts";
import type { EnginePorts } from "../../../ports/engine-ports.ts";
import type { Pacer } from "../../../ports/scan-scheduler.ts";
import type { Matcher } from "../lql/match/compile-selector.ts";
import type { PageEntry, PageSource } from "./page-source.ts";
import { cursorAfter } from "./query-request.ts";

/** A page of records older than this is read again before its rows are returned. */
const pageAgeMsMax = 250;

export interface Match {
  readonly key: string;
  readonly version: number;
  readonly size: number;
  /** Exactly the bytes that matched; present only with the option `opens`. */
  readonly body: BodyOut | undefined;
}

type Document = NonNullable<ReturnType<typeof publishedState>>;

interface ExecutorOptions {
  readonly engine: QueryEngine;
  readonly namespace: string;
  readonly source: PageSource;
  /** Undefined: everything matches. */
  readonly matcher: Matcher | undefined;
  readonly after: string | undefined;
  readonly limit: number;
  /** Also open the matching documents. */
  readonly opens: boolean;
  readonly pacer: Pacer;
  readonly signal: AbortSignal | undefined;
}

/**
 * Produces one page of a query's rows, for one caller that awaits each `next`. The executor is in
 * one of three states:
 *
 * - Searching: `#matched` is below the limit. `ready` and `next` take candidates from `#entries`,
 *   at `#at`. `next` reads more from the source when those are used up or older than
 *   `pageAgeMsMax`.
 * - Full: `#matched` has reached the limit. The following `next` looks for one more match without
 *   returning it, only to learn whether the page needs a cursor.
 * - Ended: `end` is set, after that search or when the source has no more keys. This state is
 *   final, and both methods return undefined.
 *
 * These always hold:
 *
 * - `#after` is the last key that was examined, and every read of the source starts behind it. So
 *   no key is examined twice, even if stale entries are read again, and rows are in key order.
 * - The cursor follows `#lastMatch`, the last row that was returned, and not `#after`. The next
 *   page therefore finds the match that this one has only looked at.
 * - A damaged document never fails the query. It is skipped, and counted in `#damaged`.
 */
export class QueryExecutor {
  end: QueryEnd | undefined;
  readonly #ports: Pick<EnginePorts, "store" | "clock" | "telemetry">;
  readonly #options: ExecutorOptions;
  #entries: readonly PageEntry[] = [];
  #at = 0;
  #more = true;
  #readAtMs = 0;
  #after: string | undefined;
  #lastMatch = "";
  #seen = 0;
  #matched = 0;
  #damaged = 0;

  constructor(ports: Pick<EnginePorts, "store" | "clock" | "telemetry">, options: ExecutorOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#after = options.after;
  }

  /** The next row if it needs no waiting. Undefined does not mean the end: call {@link next}. */
  ready(): Match | undefined {
    if (this.end !== undefined || this.#matched === this.#options.limit) return undefined;
    for (let entry = this.#current(); entry !== undefined; entry = this.#current()) {
      const document = this.#published(entry.key, entry.record);
      if (document?.state.location.kind === "object") return undefined;
      this.#pass(entry, document);
      const match = document && this.#matchInline(entry.key, document);
      if (match !== undefined) return this.#count(match);
    }
    return undefined;
  }

  /** The next row; undefined when the page is over. @throws the signal's reason, store errors */
  async next(): Promise<Match | undefined> {
    if (this.end !== undefined) return undefined;
    const isFull = this.#matched === this.#options.limit;
    const match = await this.#find(this.#options.opens && !isFull);
    if (match !== undefined && !isFull) return this.#count(match);
    const { engine, source } = this.#options;
    this.end = {
      cursor: match === undefined ? undefined : cursorAfter(engine, this.#lastMatch),
      indexSeq: source.stand?.seq || undefined,
      metadata: this.#metadata(),
    };
    return undefined;
  }

  #count(match: Match): Match {
    this.#matched += 1;
    this.#lastMatch = match.key;
    return match;
  }

  #metadata(): Readonly<Record<string, string>> {
    const { engine, source } = this.#options;
    const counts = {
      query_candidates_seen: String(this.#seen),
      query_candidates_matched: String(this.#matched),
      query_bytes_captured: "0",
      query_spill_count: "0",
      query_spill_bytes: "0",
      ...(this.#damaged === 0 ? {} : { query_documents_unreadable: String(this.#damaged) }),
    };
    if (source.stand === undefined) return { engine, ...counts };
    const { updatedAtMs, pending } = source.stand;
    const updated =
      updatedAtMs === undefined ? {} : { index_updated_at: new Date(updatedAtMs).toISOString() };
    return { engine, ...updated, index_pending: String(pending > 0), ...counts };
  }

  async #find(opens: boolean): Promise<Match | undefined> {
    for (;;) {
      const entry = this.#current() ?? (await this.#nextPage());
      if (entry === undefined) return undefined;
      const document = this.#published(entry.key, entry.record);
      this.#pass(entry, document);
      const match =
        document !== undefined && !this.#isQuick(document)
          ? await this.#matchUnlessDamaged(entry.key, document, opens)
          : document && this.#matchInline(entry.key, document);
      if (match !== undefined) return match;
    }
  }

  #pass({ key }: PageEntry, document: Document | undefined): void {
    this.#at += 1;
    this.#after = key;
    if (document !== undefined) this.#seen += 1;
  }

  /** The current entry; undefined if the page is exhausted or stale, or the time slice is over. */
  #current(): PageEntry | undefined {
    const nowMs = this.#ports.clock.monotonicMs();
    const isOver = this.#options.pacer.isDue(nowMs) || nowMs - this.#readAtMs > pageAgeMsMax;
    return isOver ? undefined : this.#entries[this.#at];
  }

  /** Yields if the slice is over, then returns the current entry, reading a page if needed. */
  async #nextPage(): Promise<PageEntry | undefined> {
    const { source, signal, pacer } = this.#options;
    const { clock } = this.#ports;
    await pacer.restIfDue();
    signal?.throwIfAborted();
    const entry = this.#entries[this.#at];
    if (entry !== undefined && clock.monotonicMs() - this.#readAtMs <= pageAgeMsMax) return entry;
    if (entry === undefined && !this.#more) return undefined;
    const page = await source.page(this.#after, signal);
    this.#readAtMs = clock.monotonicMs();
    this.#entries = page.entries;
    this.#more = page.more && page.entries.length > 0;
    this.#at = 0;
    return page.entries[0];
  }

  /** A damaged record is logged and skipped instead of failing the query. */
  #published(key: string, record: Uint8Array): Document | undefined {
    if (isInternalKey(key)) return undefined;
    const name = recordName(this.#options.namespace, key);
    const read = unlessDamaged(() => publishedState(name, record));
    if ("value" in read) return read.value;
    this.#unreadable(name, read.damage);
    return undefined;
  }

  /** True for an inline document that is small enough to be matched without yielding. */
  #isQuick({ state }: Document): boolean {
    const stepBytes = this.#options.matcher?.stepBytes ?? Infinity;
    return state.location.kind === "inline" && state.size <= stepBytes;
  }

  /** Matches a document that is stored inline in its record. */
  #matchInline(key: string, { version, state }: Document): Match | undefined {
    const { matcher, opens } = this.#options;
    const { size, location } = state;
    if (location.kind !== "inline" || matcher?.matches(location.bytes) === false) return undefined;
    return { key, version, size, body: opens ? location.bytes : undefined };
  }

  /** A document whose object does not decrypt is logged and skipped, like a damaged record. */
  async #matchUnlessDamaged(
    key: string,
    found: Document,
    opens: boolean,
  ): Promise<Match | undefined> {
    try {
      return await this.#matchObject(key, found, opens);
    } catch (error) {
      if (!isDamage(error)) throw error;
      this.#unreadable(recordName(this.#options.namespace, key), String(error));
      return undefined;
    }
  }

  /** Matches and opens a document stored as an object; retries if it was replaced meanwhile. */
  async #matchObject(key: string, found: Document, opens: boolean): Promise<Match | undefined> {
    const { store } = this.#ports;
    const { signal, namespace } = this.#options;
    const recorded = recordName(namespace, key);
    let document: Document | undefined = found;
    for (let attempt = 0; attempt < stateOpenAttemptsMax; attempt += 1) {
      if (document === undefined) return undefined;
      const { version, state } = document;
      const match = { key, version, size: state.size };
      if (state.location.kind === "inline") {
        const { bytes } = state.location;
        if (!(await this.#matchesInSteps([bytes]))) return undefined;
        return { ...match, body: opens ? bytes : undefined };
      }
      const { name } = state.location;
      const matches = await this.#matchesObject(name);
      if (matches === false) return undefined;
      if (matches && !opens) return { ...match, body: undefined };
      const opened = matches ? await callStore(() => store.getStream(name, signal)) : undefined;
      if (opened !== undefined) return { ...match, body: opened.body };
      const record = await callStore(() => store.get(recorded, signal));
      document = record && this.#published(key, record.bytes);
    }
    this.#unreadable(recorded, "its bytes are gone");
    return undefined;
  }

  /** Undefined when the object is gone. */
  async #matchesObject(name: string): Promise<boolean | undefined> {
    const { matcher, signal } = this.#options;
    if (matcher === undefined) return true;
    return await callStore(async () => {
      const opened = await this.#ports.store.getStream(name, signal);
      if (opened === undefined) return undefined;
      try {
        return await this.#matchesInSteps(opened.body);
      } finally {
        await opened.body.close();
      }
    });
  }

  async #matchesInSteps(chunks: AsyncIterable<Uint8Array> | Uint8Array[]): Promise<boolean> {
    const { matcher, signal, pacer } = this.#options;
    if (matcher === undefined) return true;
    const running = matcher.start();
    for await (const chunk of chunks) {
      for (let at = 0; at < chunk.length; at += matcher.stepBytes) {
        signal?.throwIfAborted();
        if (running.push(chunk.subarray(at, at + matcher.stepBytes))) return running.end();
        await pacer.restIfDue();
      }
    }
    return running.end();
  }

  #unreadable(name: string, reason: string): void {
    this.#damaged += 1;
    this.#ports.telemetry.warn("query.scan", "query.document.unreadable", { name, reason });
  }
}
