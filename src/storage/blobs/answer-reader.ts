/** Reads one HTTP/1.1 answer from the bytes of a connection, however they are cut. */

/** For the head and for each line between chunks. */
const textBytesMax = 64 * 1024;

export interface HttpAnswer {
  readonly status: number;
  /** By their names in lower case. Repeated ones are joined with commas. */
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly body: Buffer;
  /** The connection can carry another request. */
  readonly isReusable: boolean;
}

/** Yields whenever it needs more bytes. */
type Reading<T> = Generator<undefined, T>;

/** Not for answers to HEAD, which announce a body and have none. */
export class AnswerReader {
  readonly #reading = this.#answer();
  readonly #pieces: Buffer[] = [];
  #unread: Buffer = Buffer.alloc(0);
  #hasEnded = false;

  /** Returns the answer once it is whole. @throws Error for what is not HTTP */
  take(bytes: Buffer): HttpAnswer | undefined {
    this.#unread = this.#unread.length === 0 ? bytes : Buffer.concat([this.#unread, bytes]);
    return this.#reading.next().value;
  }

  /** The other side has closed the connection in good order. Undefined if something is missing. */
  end(): HttpAnswer | undefined {
    this.#hasEnded = true;
    return this.#reading.next().value;
  }

  *#answer(): Reading<HttpAnswer> {
    let head = headOf(yield* this.#textUntil("\r\n\r\n"));
    while (head.status < 200) head = headOf(yield* this.#textUntil("\r\n\r\n"));
    const { status, headers, isKept } = head;
    if (status !== 204 && status !== 304) yield* this.#body(headers);
    // Bytes after the answer would be taken for the next one.
    const isReusable = isKept && !this.#hasEnded && this.#unread.length === 0;
    return { status, headers, body: Buffer.concat(this.#pieces), isReusable };
  }

  *#body(headers: HttpAnswer["headers"]): Reading<void> {
    const { "transfer-encoding": coding, "content-length": length } = headers;
    if (coding !== undefined) {
      if (coding.toLowerCase() !== "chunked" || length !== undefined) throw malformed("framing");
      yield* this.#chunks();
    } else if (length !== undefined) {
      if (!/^\d{1,15}$/.test(length)) throw malformed("length");
      yield* this.#bytes(Number(length));
    } else yield* this.#bytes(Infinity);
  }

  *#chunks(): Reading<void> {
    for (;;) {
      const digits = /^([\da-f]{1,12})[ \t]*(?:;|$)/i.exec(yield* this.#textUntil("\r\n"))?.[1];
      if (digits === undefined) throw malformed("chunk");
      const size = Number.parseInt(digits, 16);
      if (size === 0) break;
      yield* this.#bytes(size);
      if ((yield* this.#textUntil("\r\n")) !== "") throw malformed("chunk");
    }
    // Trailers end with an empty line.
    while ((yield* this.#textUntil("\r\n")) !== "");
  }

  /** Adds to the body; with `Infinity`, all until the connection ends. */
  *#bytes(count: number): Reading<void> {
    for (let left = count; ; yield) {
      const piece = this.#unread.subarray(0, left);
      this.#pieces.push(piece);
      this.#unread = this.#unread.subarray(piece.length);
      left -= piece.length;
      if (left === 0 || (left === Infinity && this.#hasEnded)) return;
    }
  }

  *#textUntil(end: string): Reading<string> {
    for (; ; yield) {
      const at = this.#unread.indexOf(end);
      if ((at === -1 ? this.#unread.length : at) > textBytesMax) throw malformed("line");
      if (at === -1) continue;
      const text = this.#unread.toString("latin1", 0, at);
      this.#unread = this.#unread.subarray(at + end.length);
      return text;
    }
  }
}

function headOf(text: string) {
  const [first = "", ...lines] = text.split("\r\n");
  const [, minor, status] = /^HTTP\/1\.([01]) ([1-9]\d\d)(?: |$)/.exec(first) ?? [];
  if (status === undefined) throw malformed("status line");
  const headers: Record<string, string | undefined> = Object.create(null);
  for (const line of lines) {
    const colon = line.indexOf(":");
    const name = line.slice(0, colon).toLowerCase();
    if (colon < 1 || /\s/.test(name)) throw malformed("header");
    const value = line.slice(colon + 1).trim();
    headers[name] = name in headers ? `${headers[name]}, ${value}` : value;
  }
  const isKept = minor === "1" && !/\bclose\b/i.test(headers.connection ?? "");
  return { status: Number(status), headers, isKept };
}

function malformed(part: string): Error {
  return new Error(`the answer is not valid HTTP (${part})`);
}
