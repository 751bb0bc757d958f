import { MalformedMultipart, PartHeaders, TruncatedMultipart } from "./part-headers.ts";

/** Bytes of one part's headers; real ones have about a hundred. */
export const partHeaderBytesMax = 16 * 1024;

/** Limit of the preamble, the ignored bytes before the first delimiter. */
export const preambleBytesMax = 4 * 1024;

/** Spaces and tabs between a delimiter and its line end. */
const paddingBytesMax = 128;

/** The elements of a multipart body, in order. */
export type MultipartEvent =
  | { readonly kind: "part"; readonly headers: PartHeaders }
  | { readonly kind: "data"; readonly bytes: Buffer }
  | { readonly kind: "part-end" }
  | { readonly kind: "end" };

/**
 * The decoder's position: before the first delimiter, just after a delimiter, in a part's headers,
 * in a body that ends at a delimiter, in a body of known length, after such a body, or at the end.
 */
type Mode = "preamble" | "delimiter" | "headers" | "body" | "counted" | "counted-end" | "over";

const empty = Buffer.alloc(0);
const partEnd: MultipartEvent = { kind: "part-end" };
const end: MultipartEvent = { kind: "end" };
const cr = 13;
const lf = 10;
const dash = 45;

/**
 * Decodes a multipart body from chunks that may be split anywhere. Holds no more than one chunk and
 * one part's headers; data events are views into the chunks. By the time it asks for more bytes, it
 * keeps no reference to earlier chunks.
 *
 * With `counted` a part with a Content-Length ends after that many bytes, so that a payload is
 * complete before the next delimiter arrives.
 *
 * @example
 *   decoder.push(chunk);
 *   for (let event = decoder.next(); event !== undefined; event = decoder.next()) use(event);
 */
export class MultipartDecoder {
  readonly #delimiter: Buffer;
  readonly #counted: boolean;
  #mode: Mode = "preamble";
  /** The bytes being parsed. Starts with a CRLF; see the constructor. */
  #window: Buffer = Buffer.from("\r\n");
  #at = 0;
  /** True while the window is a view of a chunk rather than a copy. */
  #isView = false;
  /** Where the search for the end of the headers resumes. */
  #searched = 0;
  #preamble = 0;
  #left = 0;

  constructor(boundary: string, options: { readonly counted?: boolean } = {}) {
    // The first delimiter has no line end before it; the window begins with one instead.
    this.#delimiter = Buffer.from(`\r\n--${boundary}`, "latin1");
    this.#counted = options.counted ?? false;
  }

  /** Adds a chunk. Call it only after `next` has returned undefined. */
  push(chunk: Uint8Array): void {
    if (this.#mode === "over") return;
    const next = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength);
    const rest = this.#window.subarray(this.#at);
    this.#isView = rest.length === 0;
    this.#window = this.#isView ? next : Buffer.concat([rest, next]);
    this.#searched = Math.max(0, this.#searched - this.#at);
    this.#at = 0;
  }

  /**
   * The next event; undefined when more bytes are needed.
   * @throws MalformedMultipart
   */
  next(): MultipartEvent | undefined {
    const event = this.#step();
    if (event === undefined && this.#isView) this.#copyRest();
    return event;
  }

  /** @throws MalformedMultipart when the body ended before its last delimiter */
  finish(): void {
    if (this.#mode !== "over") throw new TruncatedMultipart("the multipart body breaks off");
  }

  /** Copies the unread rest of the chunk, so that the source may reuse its memory. */
  #copyRest(): void {
    this.#window = Buffer.from(this.#window.subarray(this.#at));
    this.#searched = Math.max(0, this.#searched - this.#at);
    this.#at = 0;
    this.#isView = false;
  }

  #step(): MultipartEvent | undefined {
    for (;;) {
      switch (this.#mode) {
        case "preamble":
          if (!this.#skipPreamble()) return undefined;
          break;
        case "delimiter": {
          const step = this.#passDelimiter();
          if (step === "more") return undefined;
          if (step === "end") return end;
          break;
        }
        case "headers":
          return this.#readHeaders();
        case "body":
          return this.#readBody();
        case "counted":
          return this.#readCounted();
        case "counted-end":
          if (!this.#passCountedEnd()) return undefined;
          break;
        case "over":
          return end;
      }
    }
  }

  #skipPreamble(): boolean {
    const found = this.#window.indexOf(this.#delimiter, this.#at);
    const to = found === -1 ? this.#window.length - this.#heldBack() : found;
    this.#preamble += to - this.#at;
    this.#at = to;
    if (this.#preamble > preambleBytesMax) {
      throw new MalformedMultipart("the multipart body does not begin with its boundary");
    }
    if (found === -1) return false;
    this.#at += this.#delimiter.length;
    this.#mode = "delimiter";
    return true;
  }

  /** A delimiter is followed by `--` at the end of the body, otherwise by padding and CRLF. */
  #passDelimiter(): "more" | "part" | "end" {
    const window = this.#window;
    let at = this.#at;
    if (window.length - at < 2) return "more";
    if (window[at] === dash && window[at + 1] === dash) {
      this.#mode = "over";
      this.#window = empty;
      this.#at = 0;
      return "end";
    }
    while (window[at] === 32 || window[at] === 9) at += 1;
    if (at - this.#at > paddingBytesMax) throw strayBytes();
    if (window.length - at < 2) return "more";
    if (window[at] !== cr || window[at + 1] !== lf) throw strayBytes();
    this.#at = at;
    this.#searched = at;
    this.#mode = "headers";
    return "part";
  }

  /** From the line end of the delimiter to the empty line. */
  #readHeaders(): MultipartEvent | undefined {
    const found = this.#window.indexOf("\r\n\r\n", this.#searched, "latin1");
    const length = (found === -1 ? this.#window.length : found) - this.#at;
    if (length > partHeaderBytesMax) {
      throw new MalformedMultipart(`a part's headers are longer than ${partHeaderBytesMax} bytes`);
    }
    if (found === -1) {
      this.#searched = Math.max(this.#at, this.#window.length - 3);
      return undefined;
    }
    const block = this.#window.toString("utf8", Math.min(this.#at + 2, found), found);
    const headers = new PartHeaders(block);
    this.#at = found + 4;
    const contentLength = this.#counted ? headers.contentLength : undefined;
    this.#mode = contentLength === undefined ? "body" : "counted";
    this.#left = contentLength ?? 0;
    return { kind: "part", headers };
  }

  #readBody(): MultipartEvent | undefined {
    const window = this.#window;
    const found = window.indexOf(this.#delimiter, this.#at);
    if (found === -1) return this.#dataUpTo(window.length - this.#heldBack());
    if (found > this.#at) return this.#dataUpTo(found);
    const behind = found + this.#delimiter.length;
    const next = window[behind];
    if (next === undefined) return undefined;
    // A longer line that only begins like the delimiter belongs to the body.
    if (next !== dash && next !== cr && next !== 32 && next !== 9) {
      return this.#dataUpTo(behind);
    }
    this.#at = behind;
    this.#mode = "delimiter";
    return partEnd;
  }

  #dataUpTo(to: number): MultipartEvent | undefined {
    if (to <= this.#at) return undefined;
    const bytes = this.#window.subarray(this.#at, to);
    this.#at = to;
    return { kind: "data", bytes };
  }

  #readCounted(): MultipartEvent | undefined {
    if (this.#left === 0) {
      this.#mode = "counted-end";
      return partEnd;
    }
    const to = Math.min(this.#window.length, this.#at + this.#left);
    this.#left -= to - this.#at;
    return this.#dataUpTo(to);
  }

  #passCountedEnd(): boolean {
    const { length } = this.#delimiter;
    if (this.#window.length - this.#at < length) return false;
    if (this.#window.compare(this.#delimiter, 0, length, this.#at, this.#at + length) !== 0) {
      throw new MalformedMultipart("a part is longer than it announced");
    }
    this.#at += length;
    this.#mode = "delimiter";
    return true;
  }

  /** Bytes at the end of the window that may be the beginning of a delimiter. */
  #heldBack(): number {
    const { length } = this.#window;
    const from = Math.max(this.#at, length - this.#delimiter.length + 1);
    // A delimiter's only CR is its first byte, so only the window's last CR can begin one.
    const at = this.#window.lastIndexOf(cr);
    if (at < from) return 0;
    const held = length - at;
    return this.#delimiter.compare(this.#window, at, length, 0, held) === 0 ? held : 0;
  }
}

function strayBytes(): MalformedMultipart {
  return new MalformedMultipart("a delimiter is not followed by a line end");
}

/**
 * Reads a multipart body from a source, on demand. The source may reuse a chunk's memory when the
 * next chunk is requested, so the bytes of an event are valid only until the next event is
 * requested.
 */
export class MultipartReader {
  readonly #source: AsyncIterator<Uint8Array>;
  readonly #decoder: MultipartDecoder;

  constructor(source: AsyncIterator<Uint8Array>, decoder: MultipartDecoder) {
    this.#source = source;
    this.#decoder = decoder;
  }

  /**
   * The next event.
   * @throws MalformedMultipart, and what the source throws
   */
  async next(): Promise<MultipartEvent> {
    for (;;) {
      const event = this.#decoder.next();
      if (event !== undefined) return event;
      const chunk = await this.#source.next();
      if (chunk.done === true) this.#decoder.finish();
      else this.#decoder.push(chunk.value);
    }
  }

  /** Copies the rest of the current part; stops with `whole` false once it exceeds `bytesMax`. */
  async collect(bytesMax: number): Promise<{ readonly whole: boolean; readonly bytes: Buffer }> {
    const parts: Buffer[] = [];
    let bytes = 0;
    for (;;) {
      const event = await this.next();
      if (event.kind !== "data") return { whole: true, bytes: joined(parts) };
      bytes += event.bytes.length;
      parts.push(Buffer.from(event.bytes));
      if (bytes > bytesMax) return { whole: false, bytes: joined(parts) };
    }
  }

  /** The rest of the current part, piece by piece. */
  async *rest(): AsyncGenerator<Buffer> {
    for (;;) {
      const event = await this.next();
      if (event.kind !== "data") return;
      yield event.bytes;
    }
  }
}

function joined(parts: readonly Buffer[]): Buffer {
  const [only] = parts;
  return parts.length === 1 && only !== undefined ? only : Buffer.concat(parts);
}
