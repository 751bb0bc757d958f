/** Splits selector text into expressions, and reads the brace body of a clause as JSON. */

import { LqlSyntaxError } from "../../../../api/errors.ts";
import { canonicalNumber } from "../../platform/json/decimal.ts";
import { closingQuote, swallowsExpression, unquoted } from "../mutation/lql-text.ts";
import { checkFlag, listOfText, membersOf, unknownMember } from "./check-selector.ts";
import { SelectorFault, shown, type TermName } from "./selector.ts";

export type TermJson = string | Readonly<Record<string, unknown>>;

/** `member=value` as written, with offsets in the whole text. */
interface WrittenMember {
  readonly name: string;
  readonly literal: Literal;
  readonly nameAt: number;
  readonly valueAt: number;
}

/** The JSON of a term, and the offsets of its members' values for error messages. */
export interface TermText {
  readonly json: TermJson;
  readonly memberAt: ReadonlyMap<string, number>;
}

/**
 * The JSON of the clause `term{body}`, whose body begins at offset `at`.
 * @throws LqlSyntaxError
 */
export function readClauseBody(term: TermName, body: string, at: number): TermText {
  if (term === "exists") return { json: readBarePath(body, at), memberAt: new Map() };
  const json: Record<string, unknown> = {};
  const memberAt = new Map<string, number>();
  for (const { name, literal, nameAt, valueAt } of writtenMembers(body, at)) {
    const member = memberOf(term, name);
    try {
      addMember(term, json, name, literal);
    } catch (error) {
      if (!(error instanceof SelectorFault)) throw error;
      throw syntaxError(error.message, member === undefined ? nameAt : valueAt);
    }
    if (member !== undefined) memberAt.set(member, valueAt);
  }
  return { json, memberAt };
}

function readBarePath(body: string, at: number): string {
  const { text, quoted } = literalOf(body.trim()) ?? { text: "", quoted: false };
  if (quoted ? text.trim() !== "" : text !== "" && !/[=,\s"'{}]/.test(text)) return text;
  throw syntaxError("exists takes one path: exists{/a/b}", at);
}

const shortNames: Readonly<Record<string, string>> = {
  f: "field",
  v: "value",
  ic: "ignoreCase",
  ignorecase: "ignoreCase",
};

/** Resolves a member name, ignoring case and expanding the term's abbreviations. */
function memberOf(term: TermName, name: string): string | undefined {
  const word = name.toLowerCase();
  const isDate = term === "date";
  const long =
    (Object.hasOwn(shortNames, word) ? shortNames[word] : undefined) ??
    (word === "a" ? (isDate ? "after" : "any") : undefined) ??
    (word === "b" && isDate ? "before" : undefined) ??
    word;
  return membersOf[term].includes(long) ? long : undefined;
}

/**
 * Adds a member to the JSON of a term. A repeated member is allowed if its value is the same.
 * @throws SelectorFault
 */
export function addMember(
  term: TermName,
  json: Record<string, unknown>,
  name: string,
  literal: Literal,
): void {
  const member = memberOf(term, name);
  if (member === undefined) throw unknownMember(term, name);
  const value = memberJson(term, member, literal);
  const before = json[member];
  if (before !== undefined && JSON.stringify(before) !== JSON.stringify(value)) {
    throw new SelectorFault(`${member} of ${term} is given twice, with different values`, member);
  }
  json[member] = value;
}

function memberJson(term: TermName, member: string, literal: Literal): unknown {
  if (member === "any") {
    const { text, quoted } = literal;
    return listOfText(term, text).map((item) => literalText({ text: item, quoted }));
  }
  if (member === "ignoreCase") return checkFlag(literal.text);
  if (member === "field" || term === "date") return literal.text;
  return term === "range" ? boundJson(literal.text) : literalText(literal);
}

const separator = /[,\s]/;
const blank = /[ \t]/;

/** The members of a body that begins at `offset`, separated by commas or white space. */
function* writtenMembers(text: string, offset: number): Generator<WrittenMember> {
  let at = 0;
  const skip = (set: RegExp): void => {
    while (at < text.length && set.test(text[at] ?? "")) at += 1;
  };
  const skipQuoted = (): string | undefined => {
    const from = at;
    if (text[from] !== '"' && text[from] !== "'") return undefined;
    at = quoteEnd(text, from) + 1;
    return unquoted(text.slice(from, at));
  };
  for (skip(separator); at < text.length; skip(separator)) {
    const nameFrom = at;
    let name = skipQuoted();
    if (name === undefined) {
      skip(/[^=,\s]/);
      name = text.slice(nameFrom, at);
    }
    skip(blank);
    if (text[at] !== "=" || name === "") {
      const found = shown(name === "" ? (text[at] ?? "") : name);
      const hint = 'texts with blanks, commas or braces need quotes: value="a b", any="a b|c"';
      throw syntaxError(`${found} is not member=value; ${hint}`, nameFrom + offset);
    }
    at += 1;
    skip(blank);
    const valueFrom = at;
    const quoted = skipQuoted();
    if (quoted === undefined) at = unquotedEnd(text, at);
    else if (at < text.length && !separator.test(text[at] ?? "")) {
      throw syntaxError("a comma must follow a quoted value", at + offset);
    }
    const literal = { text: quoted ?? text.slice(valueFrom, at), quoted: quoted !== undefined };
    yield { name, literal, nameAt: nameFrom + offset, valueAt: valueFrom + offset };
  }
}

/** The first separator outside quotes; a backslash escapes the next character. */
function unquotedEnd(text: string, from: number): number {
  let at = from;
  while (at < text.length && !separator.test(text[at] ?? "")) {
    if (text[at] === "\\") at += 1;
    else if (text[at] === '"' || text[at] === "'") at = quoteEnd(text, at);
    at += 1;
  }
  return at;
}

/** A value as written. Quoted text is taken verbatim; unquoted text is normalised. */
export interface Literal {
  readonly text: string;
  readonly quoted: boolean;
}

/** Parses a whole text as one literal; undefined when anything follows its closing quote. */
export function literalOf(text: string): Literal | undefined {
  if (!/^["']/.test(text)) return { text, quoted: false };
  const isWhole = text.length > 1 && quoteEnd(text, 0) === text.length - 1;
  return isWhole ? { text: unquoted(text) ?? "", quoted: true } : undefined;
}

/** The value a literal stands for: `TRUE` is true, unless quotes keep it as text. */
export function literalText({ text, quoted }: Literal): string {
  if (quoted) return text;
  if (text.length <= 5) {
    const word = text.toLowerCase();
    if (word === "true" || word === "false") return word;
  }
  return text;
}

/** A numeric bound as JSON: a number where a double holds it exactly, else its text. */
export function boundJson(text: string): number | string {
  const canonical = canonicalNumber(text);
  if (canonical === undefined) return text;
  const value = Number(canonical);
  return canonicalNumber(String(value)) === canonical ? value : canonical;
}

/** One expression without the white space around it. */
export interface Expression {
  readonly text: string;
  /** Offset in the whole text. */
  readonly at: number;
  /** Offsets in `text` of the first `{` outside quotes and of its matching `}`, or -1. */
  readonly open: number;
  readonly close: number;
}

export function syntaxError(message: string, position: number): LqlSyntaxError {
  return new LqlSyntaxError(`${message} (at position ${position})`, { position });
}

/**
 * Splits at commas and newlines outside quotes and braces. A backslash escapes the next character.
 * @throws LqlSyntaxError for an unmatched quote or brace
 */
export function splitExpressions(text: string): readonly Expression[] {
  const expressions: Expression[] = [];
  let from = 0;
  let depth = 0;
  let open = -1;
  let close = -1;
  const cut = (to: number): void => {
    const raw = text.slice(from, to);
    const at = from + raw.length - raw.trimStart().length;
    const trimmed = raw.trim();
    if (trimmed !== "") {
      const inside = (offset: number): number => (offset === -1 ? -1 : offset - at);
      expressions.push({ text: trimmed, at, open: inside(open), close: inside(close) });
    }
    from = to + 1;
    open = -1;
    close = -1;
  };
  for (let at = 0; at < text.length; at += 1) {
    switch (text[at]) {
      case "\\":
        at += 1;
        break;
      case '"':
      case "'":
        at = quoteEnd(text, at);
        break;
      case "{":
        if (depth === 0 && open === -1) open = at;
        depth += 1;
        break;
      case "}":
        if (depth === 0) throw syntaxError('"}" without a "{" before it', at);
        depth -= 1;
        if (depth === 0 && close === -1) close = at;
        break;
      case ",":
      case "\n":
        if (depth === 0) cut(at);
        break;
    }
  }
  if (depth > 0) throw syntaxError('"{" without its "}"', open);
  cut(text.length);
  return expressions;
}

/**
 * Offset of the quote that ends the one at `from`.
 * @throws LqlSyntaxError when there is none in the same expression
 */
export function quoteEnd(text: string, from: number): number {
  const end = closingQuote(text, from);
  if (end === -1) throw syntaxError(`the quote ${text[from]} is never closed`, from);
  if (!swallowsExpression(text, from, end)) return end;
  const problem = `a ${text[from]} pairs with one in a later clause`;
  throw syntaxError(`${problem}; write each value in quotes: /name="O'Brien"`, from);
}
