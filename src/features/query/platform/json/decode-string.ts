/** Decodes the strings of a JSON document, and folds their case for comparisons. */
const simpleEscapes: Readonly<Record<string, string>> = {
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
};

/**
 * Decodes the string content `bytes[from, to)`, which excludes the quotes. Invalid UTF-8 becomes
 * U+FFFD; an unknown escape becomes the character after the backslash.
 */
export function decodeString(bytes: Buffer, span: StringSpan): string {
  const text = bytes.toString("utf8", span.from, span.to);
  return span.escaped ? unescapeJson(text) : text;
}

export interface StringSpan {
  readonly from: number;
  readonly to: number;
  /** True when the span contains a backslash. */
  readonly escaped: boolean;
}

function unescapeJson(text: string): string {
  const parts: string[] = [];
  let from = 0;
  for (let at = text.indexOf("\\"); at !== -1; at = text.indexOf("\\", from)) {
    parts.push(text.slice(from, at));
    const escaped = text[at + 1] ?? "";
    const digits = text.slice(at + 2, at + 6);
    const isUnit = escaped === "u" && /^[0-9a-fA-F]{4}$/.test(digits);
    if (isUnit) parts.push(String.fromCharCode(Number.parseInt(digits, 16)));
    else parts.push(simpleEscapes[escaped] ?? escaped);
    from = at + (isUnit ? 6 : 2);
  }
  parts.push(text.slice(from));
  return parts.join("");
}

/**
 * Lower-cases by code point, regardless of locale or position in a word. A final sigma folds like
 * any other, so that a substring folds the same way as the whole text.
 */
export function foldCase(text: string): string {
  return (text.includes("Σ") ? text.replaceAll("Σ", "σ") : text).toLowerCase();
}
