/** The bytes are not valid multipart. Client and server convert this to their own errors. */
export class MalformedMultipart extends Error {
  override readonly name: string = "MalformedMultipart";
}

/** The body ended before its closing delimiter. */
export class TruncatedMultipart extends MalformedMultipart {
  override readonly name = "TruncatedMultipart";
}

/** A header value of the form `main; name=token; other="quoted \" text"`. */
interface HeaderValue {
  /** Trimmed and in lower case. */
  readonly main: string;
  /** Names in lower case; of duplicates, the first wins. */
  readonly parameters: ReadonlyMap<string, string>;
}

/** One parameter: its name, then a quoted or a plain value. */
const parameter = /;[ \t]*([^\s=;"]+)[ \t]*=[ \t]*(?:"((?:[^"\\]|\\.)*)"|([^\s;"]*))[ \t]*/gy;

/** Undefined when the value does not follow the grammar. */
export function parseHeaderValue(text: string): HeaderValue | undefined {
  const semicolon = text.indexOf(";");
  const main = (semicolon === -1 ? text : text.slice(0, semicolon)).trim().toLowerCase();
  const parameters = new Map<string, string>();
  if (semicolon === -1) return { main, parameters };
  parameter.lastIndex = semicolon;
  let end = semicolon;
  for (let match = parameter.exec(text); match !== null; match = parameter.exec(text)) {
    end = parameter.lastIndex;
    const [, name = "", quoted, plain = ""] = match;
    const value = quoted === undefined ? plain : quoted.replace(/\\(.)/g, "$1");
    if (!parameters.has(name.toLowerCase())) parameters.set(name.toLowerCase(), value);
  }
  // A trailing semicolon is common and harmless.
  return /^[;\s]*$/.test(text.slice(end)) ? { main, parameters } : undefined;
}

export class PartHeaders {
  readonly #fields: ReadonlyMap<string, string>;

  /** @throws MalformedMultipart if a line is not a header */
  constructor(block: string) {
    const fields = new Map<string, string>();
    // A line that starts with white space continues the previous one.
    const lines = block === "" ? [] : block.replace(/\r\n[ \t]+/g, " ").split("\r\n");
    for (const line of lines) {
      const colon = line.indexOf(":");
      if (colon <= 0) throw new MalformedMultipart("a part has a malformed header line");
      const name = line.slice(0, colon).trim().toLowerCase();
      if (!fields.has(name)) fields.set(name, line.slice(colon + 1).trim());
    }
    this.#fields = fields;
  }

  /** `name` of the content disposition; undefined when it has none. */
  get name(): string | undefined {
    return parseHeaderValue(this.#fields.get("content-disposition") ?? "")?.parameters.get("name");
  }

  get contentEncoding(): string {
    return this.#fields.get("content-encoding") ?? "";
  }

  get contentLength(): number | undefined {
    const text = this.#fields.get("content-length");
    if (text === undefined) return undefined;
    const length = /^\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
    if (Number.isSafeInteger(length)) return length;
    throw new MalformedMultipart(`a part's length "${text.slice(0, 40)}" is not a number`);
  }
}
