/** Lexical helpers for mutation expressions: quotes, braces, separators and values. */
import { LqlSyntaxError } from "../../../../api/errors.ts";
import { isJsonNumber } from "../../platform/json/decimal.ts";
import { termNames } from "../selector/selector.ts";

/** A substring of the caller's input, with its offset for error messages. */
export interface Piece {
  readonly text: string;
  /** Offset in UTF-16 code units. */
  readonly at: number;
}

export function syntaxError(piece: Piece, problem: string, rightForm: string): LqlSyntaxError {
  const shown = piece.text.length > 60 ? `${piece.text.slice(0, 60)}...` : piece.text;
  const message = `${problem} at ${piece.at} in "${shown}"; write ${rightForm}`;
  return new LqlSyntaxError(message, { position: piece.at });
}

export const amountAdvice = "write +5, -5 or -0.50 to add, or quote the value to set a text";

export const appendAdvice =
  "mutations cannot append, so write the whole array with update or modify";

/** Expressions per request, counting each item of a block. All are held in memory. */
export const mutationsMax = 10_000;

/** Separators in one list, where blank expressions are allowed. */
const separatorsMax = 100_000;

export function tooMuch(what: string, most: number): LqlSyntaxError {
  return new LqlSyntaxError(`more than ${most} ${what}; write several requests`, { position: 0 });
}

/** The piece without white space around it. */
export function trimmed({ text, at }: Piece): Piece {
  const start = text.trimStart();
  return { text: start.trimEnd(), at: at + text.length - start.length };
}

/** The rest of a piece from `from` on. */
export function after({ text, at }: Piece, from: number): Piece {
  return { text: text.slice(from), at: at + from };
}

/**
 * 1 for each character that matters to the syntax. A value may be megabytes of other characters.
 */
const significant = Uint8Array.from({ length: 128 }, (_, code) =>
  Number(`"'{}=,\n`.includes(String.fromCharCode(code))),
);

/**
 * Calls `visit` with each `=`, comma and newline outside quotes, its offset and its brace depth.
 * Inside quotes, a backslash escapes the next character.
 * @throws LqlSyntaxError for an unmatched quote or brace
 */
export function walkOutsideQuotes(
  piece: Piece,
  visit: (character: string, offset: number, depth: number) => void,
): void {
  const { text } = piece;
  let depth = 0;
  let lastOpen = 0;
  for (let offset = 0; offset < text.length; offset += 1) {
    const code = text.charCodeAt(offset);
    if (code >= significant.length || significant[code] === 0) continue;
    const character = text[offset] ?? "";
    if (character === '"' || character === "'") {
      const end = closingQuote(text, offset);
      if (end === -1) {
        const start = after(piece, offset);
        throw syntaxError(start, `a ${character} without its partner`, `/name="it's"`);
      }
      if (swallowsExpression(text, offset, end)) {
        const problem = `a ${character} that pairs with one in a later expression`;
        throw syntaxError(after(piece, offset), problem, `each value in quotes: /name="O'Brien"`);
      }
      offset = end;
      continue;
    }
    if (character === "}") depth -= 1;
    if (depth < 0) throw syntaxError(after(piece, offset), 'a "}" too many', "/a{/b=1,/c=2}");
    if (character === "{") {
      depth += 1;
      lastOpen = offset;
    } else if (character !== "}") visit(character, offset, depth);
  }
  if (depth > 0) {
    throw syntaxError(after(piece, lastOpen), 'a "{" without its partner', "/a{/b=1,/c=2}");
  }
}

/** Offset of the quote that closes the one at `from`, or -1. */
export function closingQuote(text: string, from: number): number {
  const quote = text.charCodeAt(from);
  for (let offset = from + 1; offset < text.length; offset += 1) {
    const code = text.charCodeAt(offset);
    if (code === 0x5c) offset += 1;
    else if (code === quote) return offset;
  }
  return -1;
}

/** Patterns for the ways in which a mutation or a clause begins. */
export const prefixWords = "file|textfile|base64file|rm|remove|delete|del|time";
export const clauseHead = String.raw`([\w.]+\.)?(${termNames.join("|")}) *\{`;
const pathAndOperator = String.raw`/[^,\n]*?([=<>{]|\+\+|--(?!\w))`;

const nextExpression = new RegExp(
  String.raw`[,\n][^\S\n]*(${pathAndOperator}|(${prefixWords}): */(?!/)|${clauseHead})`,
  "iy",
);

/**
 * True if the quotes at `from` and `to` are apostrophes, or marks for inches, that belong to
 * different expressions, as in `/a=O'Brien,/b=can't`.
 */
export function swallowsExpression(text: string, from: number, to: number): boolean {
  const opensInWord = /([\p{L}\p{M}\d]'|\d")$/u.test(text.slice(Math.max(0, from - 2), from + 1));
  if (!opensInWord && !/^'[\p{L}\d]/u.test(text.slice(to, to + 3))) return false;
  for (const { index } of text.slice(from, to).matchAll(/[,\n]/g)) {
    nextExpression.lastIndex = from + index;
    if (nextExpression.test(text)) return true;
  }
  return false;
}

/**
 * Splits at commas and newlines outside quotes and braces. Trims the parts and drops blank ones.
 * @throws LqlSyntaxError for an unmatched quote or brace, and for too many parts
 */
export function splitExpressions(piece: Piece): Piece[] {
  const pieces: Piece[] = [];
  let from = 0;
  let cuts = 0;
  const cut = (to: number): void => {
    cuts += 1;
    if (cuts > separatorsMax) throw tooMuch("commas and newlines", separatorsMax);
    const part = trimmed({ text: piece.text.slice(from, to), at: piece.at + from });
    if (part.text !== "") pieces.push(part);
    if (pieces.length > mutationsMax) throw tooMuch("expressions", mutationsMax);
    from = to + 1;
  };
  walkOutsideQuotes(piece, (character, offset, depth) => {
    if (depth === 0 && (character === "," || character === "\n")) cut(offset);
  });
  cut(piece.text.length);
  return pieces;
}

const notFinite = /^[+-]?(nan|inf|infinity)$/i;
const literal = /^(true|false|null)$/i;

/** Without one pair of surrounding quotes, `\"`, `\'` and `\\` decoded; undefined when unquoted. */
export function unquoted(text: string): string | undefined {
  const quote = text[0];
  if (quote !== '"' && quote !== "'") return undefined;
  if (closingQuote(text, 0) !== text.length - 1) return undefined;
  // Decode in slices that end between escapes: millions of escapes at once would take gigabytes.
  return text
    .slice(1, -1)
    .replace(/(?:\\.|[^\\]+){1,1000}/gs, (slice) => slice.replace(/\\(["'\\])/g, "$1"));
}

/** The JSON scalar a value stands for; quotes are removed first. @throws LqlSyntaxError */
export function inferredJson(piece: Piece): string {
  const text = unquoted(piece.text) ?? piece.text;
  if (notFinite.test(text)) {
    throw syntaxError(piece, "JSON has no such number", "a finite number or other text");
  }
  if (literal.test(text)) return text.toLowerCase();
  return isFiniteNumber(text) ? text : JSON.stringify(text);
}

/** A JSON number that a double can hold, spelled as JSON spells it. */
export function isFiniteNumber(text: string): boolean {
  return isJsonNumber(text) && Number.isFinite(Number(text));
}

/** True for numbers without fraction and exponent. */
export function isIntegerText(text: string): boolean {
  return /^-?\d+$/.test(text);
}
