import { LqlSyntaxError } from "../../../../api/errors.ts";
import { hasWildcard, type Path, parsePath, pathRule } from "../path.ts";
import { hasZone, parseTemporal } from "../temporal.ts";
import {
  after,
  inferredJson,
  isFiniteNumber,
  mutationsMax,
  type Piece,
  prefixWords,
  splitExpressions,
  syntaxError,
  tooMuch,
  trimmed,
  unquoted,
  walkOutsideQuotes,
} from "./lql-text.ts";
import type { FileMode, Mutation } from "./mutation.ts";

/** Segments per path. Deeper documents pass through, but cannot be built by a mutation. */
const mutationPathSegmentsMax = 1_000;

/** Segments of all paths in a request; a deep document may visit every one of them. */
const mutationSegmentsMax = 100_000;

/**
 * Segments of all wildcard paths in a request. Each may be tested against every value of the
 * document, so their sum bounds the work per byte.
 */
export const wildcardSegmentsMax = 500;

/** Nesting depth of blocks; each level rescans its text. */
export const blockDepthMax = 100;

/** The limit on rescanned characters: those of all nested blocks, once for each level. */
const nestedBlockLengthMax = 16 * 1024 * 1024;

/** Options of `parseMutations`. */
export interface ParseMutationsOptions {
  /** The time that `time:...=NOW` stands for, the same in all expressions. */
  readonly now: Date;
  /** Whether values may come from local files; servers refuse them. */
  readonly files: "refuse" | "allow";
}

/** Mutations, and for each the text after its `=`, or undefined if it has none. */
export interface WrittenMutations {
  readonly mutations: readonly Mutation[];
  readonly values: readonly (string | undefined)[];
}

interface Context extends ParseMutationsOptions {
  readonly parent: Path;
  readonly depth: number;
  readonly found: Mutation[];
  readonly values: (string | undefined)[];
  /** Segments so far: of all paths, and of those with wildcards. */
  readonly segments: { all: number; wild: number };
  readonly nested: { length: number };
}

/** What the word before an expression, such as `rm:` or `file:`, stands for. */
type Prefix = FileMode | "remove" | "time";

const prefixes: Readonly<Record<string, Prefix>> = {
  file: "auto",
  textfile: "text",
  base64file: "base64",
  time: "time",
};
const prefixWord = new RegExp(String.raw`^(${prefixWords}):\s*`, "i");

/** Parses mutation expressions, in the order in which they apply. @throws LqlSyntaxError */
export function parseMutations(
  source: string | readonly string[],
  options: ParseMutationsOptions,
): Mutation[] {
  return parseAsWritten(source, options).mutations;
}

/** As {@link parseMutations}, and also returns how the values were written. */
export function parseAsWritten(source: string | readonly string[], options: ParseMutationsOptions) {
  const context: Context = {
    ...options,
    parent: [],
    depth: 0,
    found: [],
    values: [],
    segments: { all: 0, wild: 0 },
    nested: { length: 0 },
  };
  if (typeof source === "string") {
    for (const piece of splitExpressions({ text: source, at: 0 })) parseOne(piece, context);
  } else {
    for (const [index, text] of source.entries()) parseElement(text, index, context);
  }
  return { mutations: context.found, values: context.values } satisfies WrittenMutations;
}

function parseElement(text: string, index: number, context: Context): void {
  const piece = trimmed({ text, at: 0 });
  if (piece.text === "") return;
  try {
    parseOne(piece, context);
  } catch (error) {
    if (!(error instanceof LqlSyntaxError)) throw error;
    const message = `expression ${index + 1}: ${error.message}`;
    throw new LqlSyntaxError(message, { position: error.position });
  }
}

function parseOne(piece: Piece, context: Context): void {
  const { prefix, body } = takePrefix(piece, context);
  if (body.text === "") throw syntaxError(piece, "nothing to change", "/path=value");
  const equals = equalsOffset(body);
  const brace = body.text.indexOf("{");
  if (body.text.endsWith("}") && brace > 0 && !body.text.slice(0, brace).includes("=")) {
    if (prefix !== undefined) {
      throw syntaxError(piece, "a prefix in front of a block", "it inside: /a{rm:/b,/c=1}");
    }
    parseBlock(piece, body, brace, context);
    return;
  }
  const mutation = simpleMutation(body, equals, prefix, context);
  checkSize(mutation.path, context);
  context.found.push(mutation);
  context.values.push(equals === -1 ? undefined : body.text.slice(equals + 1).trim());
}

function checkSize(path: Path, { found, segments }: Context): void {
  if (found.length >= mutationsMax) throw tooMuch("expressions", mutationsMax);
  segments.all += path.length;
  if (segments.all > mutationSegmentsMax) throw tooMuch("segments", mutationSegmentsMax);
  if (hasWildcard(path)) segments.wild += path.length;
  if (segments.wild > wildcardSegmentsMax) {
    throw tooMuch("segments of paths with wildcards", wildcardSegmentsMax);
  }
}

function takePrefix(piece: Piece, context: Context): { prefix: Prefix | undefined; body: Piece } {
  let prefix: Prefix | undefined;
  let body = piece;
  for (;;) {
    const match = prefixWord.exec(body.text);
    const word = match?.[1]?.toLowerCase();
    if (match === null || word === undefined) return { prefix, body };
    if (word.endsWith("file") && context.files === "refuse") {
      throw syntaxError(body, "local files cannot be read here", "/path=value, or mutate locally");
    }
    if (prefix !== undefined) {
      throw syntaxError(body, `${word}: cannot follow another prefix`, "one prefix at most");
    }
    prefix = prefixes[word] ?? "remove";
    body = after(body, match[0].length);
  }
}

/** Offset of the first `=` outside quotes, or -1. @throws LqlSyntaxError for lone quotes, braces */
function equalsOffset(body: Piece): number {
  let equals = -1;
  walkOutsideQuotes(body, (character, offset) => {
    if (character === "=" && equals === -1) equals = offset;
  });
  return equals;
}

function parseBlock(piece: Piece, body: Piece, brace: number, context: Context): void {
  if (context.depth >= blockDepthMax) {
    throw syntaxError(piece, `blocks nested deeper than ${blockDepthMax}`, "whole paths instead");
  }
  if (context.depth > 0) context.nested.length += body.text.length;
  if (context.nested.length > nestedBlockLengthMax) {
    throw tooMuch("characters in blocks inside blocks", nestedBlockLengthMax);
  }
  const parent = pathOf({ text: body.text.slice(0, brace), at: body.at }, context);
  const inside = { text: body.text.slice(brace + 1, -1), at: body.at + brace + 1 };
  const items = splitExpressions(inside);
  if (items.length === 0) throw syntaxError(piece, "an empty block", "/a{/b=1,/c=2}");
  const inner = { ...context, parent, depth: context.depth + 1 };
  for (const item of items) parseOne(item, inner);
}

function simpleMutation(
  body: Piece,
  equals: number,
  prefix: Prefix | undefined,
  context: Context,
): Mutation {
  if (prefix === "remove") return { kind: "remove", path: pathOf(body, context) };
  const isStep = /(\+\+|--)$/.test(body.text);
  if (isStep && prefix === undefined) {
    const path = pathOf({ text: body.text.slice(0, -2), at: body.at }, context);
    return { kind: "add", path, delta: body.text.endsWith("++") ? "1" : "-1" };
  }
  if (isStep) throw syntaxError(body, "a step cannot have a prefix", "/count++");
  if (equals === -1) {
    throw syntaxError(body, "no operator", "/path=value, /path++ or rm:/path");
  }
  const left = { text: body.text.slice(0, equals), at: body.at };
  // Braces in the path must balance within the path, not with a brace in the value.
  walkOutsideQuotes(left, () => {});
  const path = pathOf(left, context);
  const value = trimmed(after(body, equals + 1));
  if (prefix === "time") return { kind: "set", path, json: timeJson(value, context) };
  if (prefix !== undefined) {
    const { text } = value;
    const file = unquoted(text) ?? text;
    if (file === "") throw syntaxError(body, "no file named", "file:/path=notes.txt");
    if (isIncrement(text)) {
      throw syntaxError(value, "a file cannot be added", 'quotes around such a name: "+1"');
    }
    return { kind: "file", path, mode: prefix, file };
  }
  if (isIncrement(value.text)) {
    const delta = value.text.replace(/^\+/, "");
    if (Number(delta) === 0) {
      throw syntaxError(value, "adding zero changes nothing", "no mutation for such an amount");
    }
    return { kind: "add", path, delta };
  }
  const json = inferredJson(value);
  if (!amountLike.test(value.text)) return { kind: "set", path, json };
  return { kind: "set", path, json, malformedAmount: value.text };
}

/** A sign, and then a digit before any letter, or what a missing or unexpanded variable leaves. */
const amountLike = /^[-+−]([-+−\s.,"'(\p{Sc}]{0,40}\d|\$|(undefined|null|None|\[object \w+\])$)/u;

/** `+3`, `-0.5`: unquoted, signed, and a number. */
function isIncrement(text: string): boolean {
  return /^[+-]\d/.test(text) && isFiniteNumber(text.slice(1));
}

function timeJson(value: Piece, context: Context): string {
  const text = unquoted(value.text) ?? value.text;
  const time = utcTextOf(text.toUpperCase() === "NOW" ? context.now.toISOString() : text);
  if (time !== undefined) return JSON.stringify(time);
  const problem = text === "" ? "no time given" : "not a time with zone";
  throw syntaxError(value, problem, "time:/path=NOW or time:/path=2025-01-02T03:04:05Z");
}

function pathOf(piece: Piece, context: Context): Path {
  const path = parsePath(piece.text);
  if (!piece.text.trimStart().startsWith("/")) {
    throw syntaxError(piece, "a path must begin with /", "/path=value");
  }
  if (path === undefined) throw syntaxError(piece, "too long a path", pathRule);
  if (path.length === 0) {
    throw syntaxError(piece, "the root itself cannot be changed", "a member: /path=value");
  }
  const whole = [...context.parent, ...path];
  if (whole.length <= mutationPathSegmentsMax) return whole;
  throw syntaxError(piece, `more than ${mutationPathSegmentsMax} segments`, "a shorter path");
}

/** Converts a time with offset to UTC, without trailing fraction zeros; undefined if invalid. */
function utcTextOf(text: string): string | undefined {
  const time = hasZone(text) ? parseTemporal(text) : undefined;
  if (time?.kind !== "instant") return undefined;
  const fraction = String(time.nanos).padStart(9, "0").replace(/0+$/, "");
  const date = new Date(time.seconds * 1000).toISOString();
  // The offset can push the year outside 0000 to 9999.
  if (!/^\d{4}-/.test(date)) return undefined;
  return `${date.slice(0, 19)}${fraction === "" ? "" : `.${fraction}`}Z`;
}
