/** Extracts the terms of a document in one pass over its parsed JSON. */

import { isJsonObject } from "../../../api/json-text.ts";
import type { StoredState } from "../../../engine/keys/key-record.ts";
import { readAll } from "../../../platform/bytes/chunks.ts";
import type { ObjectStream } from "../../../ports/store.ts";
import { parseTemporal } from "../lql/temporal.ts";
import { elementStep, fieldStep, type StoredPaths } from "./stored-paths.ts";
import {
  foldText,
  mayBeTruncated,
  numericTextOf,
  roundedNumber,
  type Term,
  termKinds,
  termSeconds,
  termText,
} from "./term.ts";

/** Larger documents are not indexed; they are candidates for every query. */
export const documentBytesIndexedMax = 4 * 1024 * 1024;

/** A document with more terms is a candidate for every query. */
export const termsPerDocumentMax = 4_096;

/** Levels below the root. A deeper document is a candidate for every query. */
export const depthIndexedMax = 64;

/** UTF-16 units. A document with a longer field name is a candidate for every query. */
export const fieldNameUnitsMax = 256;

/** UTF-16 units for substring search. A document with more text is always a candidate. */
export const searchTextUnitsMax = 256 * 1024;

export interface DocumentTerms {
  readonly terms: readonly Term[];
  /**
   * The case-folded strings for substring search, joined by newlines. Long ones are kept separate:
   * they are expensive to index and seldom change along with the others. Undefined when the
   * document exceeds a limit, which makes it a candidate for every query.
   */
  readonly searchText: { readonly short: string; readonly long: string } | undefined;
}

export const beyondLimits: DocumentTerms = { terms: [], searchText: undefined };

class BeyondLimitError extends Error {}

/** Opens a state that is stored as a separate object rather than inline. */
export type OpenState = (name: string) => Promise<ObjectStream | undefined>;

/** Extracts the terms of a state and stores any new paths. A bad document never throws. */
export async function stateTerms(
  { location, size }: StoredState,
  open: OpenState,
  { root, paths }: { readonly root: number; readonly paths: StoredPaths },
): Promise<DocumentTerms> {
  if (size > documentBytesIndexedMax) return beyondLimits;
  const bytes = location.kind === "inline" ? location.bytes : await readWhole(location.name, open);
  if (bytes === undefined) return beyondLimits;
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("utf8");
  try {
    const value: unknown = JSON.parse(text);
    // Only the match-all selector lists documents whose root is not an object.
    if (!isJsonObject(value)) return { terms: [], searchText: { short: "", long: "" } };
    const walk = new DocumentWalk(paths);
    walk.object(value, root, 0);
    // The matcher sees both values of a duplicate field, but JSON.parse keeps only the last.
    if (walk.fieldCount !== countFields(text, walk.fieldCount)) return beyondLimits;
    return { terms: walk.terms, searchText: walk.searchText() };
  } catch (error) {
    if (error instanceof BeyondLimitError || error instanceof SyntaxError) return beyondLimits;
    throw error;
  }
}

/** Undefined if the object is gone, in which case a newer record is on its way to the index. */
export async function readWhole(name: string, open: OpenState): Promise<Uint8Array | undefined> {
  try {
    const stream = await open(name);
    return stream && (await readAll(stream.body));
  } catch {
    return undefined;
  }
}

type JsonObject = Readonly<Record<string, unknown>>;

class DocumentWalk {
  readonly terms: Term[] = [];
  fieldCount = 0;
  readonly #paths: StoredPaths;
  readonly #short = new Set<string>();
  readonly #long = new Set<string>();
  #textUnits = 0;
  /** Deduplicates terms: array elements share a path and may repeat a value. */
  readonly #known = new Set<string>();

  constructor(paths: StoredPaths) {
    this.#paths = paths;
  }

  /** The distinct strings; undefined when they exceed `searchTextUnitsMax`. */
  searchText(): DocumentTerms["searchText"] {
    if (this.#textUnits > searchTextUnitsMax) return undefined;
    return { short: [...this.#short].join("\n"), long: [...this.#long].join("\n") };
  }

  object(value: JsonObject, path: number, depth: number): void {
    if (depth > depthIndexedMax) throw new BeyondLimitError();
    for (const name of Object.keys(value)) {
      this.fieldCount += 1;
      if (name.length > fieldNameUnitsMax) throw new BeyondLimitError();
      this.#value(value[name], this.#paths.child(path, fieldStep(name)), depth + 1);
    }
  }

  #array(values: readonly unknown[], path: number, depth: number): void {
    if (depth > depthIndexedMax) throw new BeyondLimitError();
    if (values.length === 0) return;
    const elements = this.#paths.child(path, elementStep);
    for (const value of values) this.#value(value, elements, depth + 1);
  }

  #value(value: unknown, path: number, depth: number): void {
    if (typeof value === "string") this.#string(value, path);
    else if (typeof value === "number") this.#add([path, termKinds.number, roundedNumber(value)]);
    else if (typeof value === "boolean") this.#add([path, termKinds.text, String(value)]);
    else if (value === null) this.#add([path, termKinds.null, 0]);
    else {
      this.#add([path, termKinds.container, 0]);
      if (Array.isArray(value)) this.#array(value, path, depth);
      else this.object(value as JsonObject, path, depth);
    }
  }

  #string(value: string, path: number): void {
    const text = termText(value);
    this.#add([path, termKinds.text, text]);
    const number = numericTextOf(value);
    if (number !== undefined) this.#add([path, termKinds.numericText, number]);
    const time = number === undefined ? parseTemporal(value) : undefined;
    if (time !== undefined) {
      const kind = time.kind === "date" ? termKinds.date : termKinds.instant;
      this.#add([path, kind, termSeconds(time)]);
    }
    if (this.#textUnits > searchTextUnitsMax) return;
    const isLong = mayBeTruncated(text);
    const folded = isLong ? foldText(value) : text;
    const texts = isLong ? this.#long : this.#short;
    if (texts.has(folded)) return;
    texts.add(folded);
    this.#textUnits += folded.length;
  }

  #add(term: Term): void {
    const known = `${term[0]} ${term[1]} ${term[2]}`;
    if (this.#known.has(known)) return;
    if (this.#known.size >= termsPerDocumentMax) throw new BeyondLimitError();
    this.#known.add(known);
    this.terms.push(term);
  }
}

/** Counts the fields in JSON text; scans it fully only if a quick count is not `expected`. */
function countFields(text: string, expected: number): number {
  let quick = 0;
  for (let at = text.indexOf('":'); at !== -1; at = text.indexOf('":', at + 2)) quick += 1;
  if (quick === expected) return quick;
  let count = 0;
  let inString = false;
  for (let at = 0; at < text.length; at += 1) {
    const code = text.charCodeAt(at);
    if (inString && code === 0x5c) at += 1;
    else if (code === 0x22) inString = !inString;
    else if (code === 0x3a && !inString) count += 1;
  }
  return count;
}
