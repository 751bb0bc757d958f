import { LockdProtocolError, LockdTransportError } from "../../../api/errors.ts";
import type { DocumentRow } from "../../../api/queries.ts";
import { PartStream } from "../../../client/transports/http/response-stream.ts";

/** Rows up to this size are read whole; longer documents are streamed. */
export const collectedRowBytesMax = 64 * 1024;

const newline = 0x0a;
const closingBrace = 0x7d;
const docField = Buffer.from('"doc":');
const endLine = Buffer.from('{"end":');
const nothing = new Uint8Array(0);

/** Parses rows from a byte stream: short ones whole, the documents of longer ones as streams. */
export class RowReader {
  /** The last line of a page, which replaces the trailers, once it has arrived. */
  endLine: Uint8Array | undefined;
  readonly #chunks: AsyncIterator<Uint8Array>;
  /** Bytes that arrived and are not taken yet. */
  #rest: Uint8Array = nothing;
  #ended = false;
  #open: PartStream | undefined;

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#chunks = source[Symbol.asyncIterator]();
  }

  /** Skips the rest of the previous row and returns the next; undefined at the end. */
  async next(): Promise<DocumentRow | undefined> {
    await this.#open?.finish();
    this.#open = undefined;
    let end = this.#rest.indexOf(newline);
    while (end === -1 && this.#rest.length < collectedRowBytesMax && (await this.#readChunk())) {
      end = this.#rest.indexOf(newline);
    }
    if (this.#rest.length === 0) return undefined;
    if (end === -1 && this.#ended) throw truncatedError();
    if (end === -1) return this.#longRow();
    if (endLine.compare(this.#rest, 0, Math.min(end, endLine.length)) !== 0) {
      return this.#wholeRow(end);
    }
    this.endLine = this.#rest.subarray(0, end);
    // A response that is read to its end leaves its connection open for the next page.
    while (await this.#readChunk());
    return undefined;
  }

  #wholeRow(end: number): DocumentRow {
    const line = this.#rest.subarray(0, end);
    this.#rest = this.#rest.subarray(end + 1);
    const { docAt, ...row } = rowHead(line);
    if (line[end - 1] !== closingBrace) throw notARow();
    return { ...row, doc: line.subarray(docAt, end - 1) };
  }

  #longRow(): DocumentRow {
    const { docAt, ...row } = rowHead(this.#rest);
    const first = this.#rest.subarray(docAt);
    this.#rest = nothing;
    this.#open = new PartStream(this.#document(first));
    return { ...row, doc: this.#open };
  }

  /** The document of a long row, up to the brace and the newline that end the row. */
  async *#document(first: Uint8Array): AsyncGenerator<Uint8Array> {
    // One piece is held back: the brace that ends the row may be its last byte.
    let held = first;
    for (;;) {
      const { done, value } = await this.#chunks.next();
      if (done === true) throw truncatedError();
      const end = value.indexOf(newline);
      if (end > 0) yield held;
      const last = end > 0 ? value.subarray(0, end) : held;
      if (end !== -1) {
        if (last.at(-1) !== closingBrace) throw notARow();
        this.#rest = value.subarray(end + 1);
        yield last.subarray(0, -1);
        return;
      }
      if (value.length === 0) continue;
      yield held;
      held = value;
    }
  }

  /** Reads one more chunk; false at the end of the stream. */
  async #readChunk(): Promise<boolean> {
    const { done, value } = await this.#chunks.next();
    if (done === true) {
      this.#ended = true;
      return false;
    }
    this.#rest = this.#rest.length === 0 ? value : Buffer.concat([this.#rest, value]);
    return true;
  }
}

/** Parses the fields that precede the document. */
function rowHead(line: Uint8Array): Omit<DocumentRow, "doc"> & { readonly docAt: number } {
  const bytes = Buffer.from(line.buffer, line.byteOffset, line.length);
  const at = bytes.indexOf(docField);
  if (at === -1) throw notARow();
  const docAt = at + docField.length;
  const { ns, key, ver = 0 } = parseHead(`${bytes.toString("utf8", 0, docAt)}null}`);
  const isRow = typeof ns === "string" && typeof key === "string" && Number.isSafeInteger(ver);
  if (!isRow) throw notARow();
  return { namespace: ns, key, version: ver as number, docAt };
}

function parseHead(text: string): { ns?: unknown; key?: unknown; ver?: unknown } {
  try {
    return JSON.parse(text) as ReturnType<typeof parseHead>;
  } catch {
    throw notARow();
  }
}

function notARow(): LockdProtocolError {
  return new LockdProtocolError("protocol", "the response has a line that is not a query row");
}

function truncatedError(): LockdTransportError {
  return new LockdTransportError("truncated", "the response ended in the middle of a row");
}
