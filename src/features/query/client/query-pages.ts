import type { LockdCall } from "../../../api/lockd.ts";
import type { DocumentRow, Queries, QueryEnd, QueryRequest } from "../../../api/queries.ts";

/** The largest page that a server gives. */
export const pageRowsMax = 1_000;

/** The result of a query, page after page, up to `rowsMax` rows. Can be read once. */
export class QueryPages {
  /** The end of the last page that was read, with the counts summed over all pages. */
  end: QueryEnd | undefined;
  /** The number of rows read so far. */
  rows = 0;
  readonly #queries: Pick<Queries, "keys" | "documents">;
  readonly #request: QueryRequest;
  readonly #call: LockdCall;
  readonly #rowsMax: number;

  constructor(
    queries: Pick<Queries, "keys" | "documents">,
    request: QueryRequest,
    rowsMax: number,
    call: LockdCall,
  ) {
    this.#queries = queries;
    this.#request = request;
    this.#rowsMax = rowsMax;
    this.#call = call;
  }

  async *keys(): AsyncGenerator<readonly string[]> {
    for (const request of this.#requests()) {
      const page = await this.#queries.keys(request, this.#call);
      this.rows += page.keys.length;
      this.#ended(page);
      yield page.keys;
    }
  }

  async *documents(): AsyncGenerator<DocumentRow> {
    for (const request of this.#requests()) {
      const page = await this.#queries.documents(request, this.#call);
      try {
        for await (const row of page) {
          this.rows += 1;
          yield row;
        }
      } finally {
        await page.close();
      }
      this.#ended(page.end);
    }
  }

  *#requests(): Generator<QueryRequest> {
    const limit = (): number => Math.min(this.#rowsMax - this.rows, pageRowsMax);
    yield { ...this.#request, limit: limit() };
    while (limit() > 0 && this.end?.cursor !== undefined) {
      // The first page has waited for the index.
      yield { ...this.#request, limit: limit(), cursor: this.end.cursor, refresh: undefined };
    }
  }

  #ended(end: QueryEnd | undefined): void {
    const metadata = { ...end?.metadata };
    for (const [name, count] of Object.entries(this.end?.metadata ?? {})) {
      if (name.startsWith("query_"))
        metadata[name] = `${Number(count) + Number(metadata[name] ?? 0)}`;
    }
    this.end = { cursor: end?.cursor, indexSeq: end?.indexSeq, metadata };
  }
}
