/** Compiles a selector into a matcher that tests documents without parsing them. */
import { ChunkedInput } from "../../platform/json/chunked-input.ts";
import type { CheckedSelector, Clause } from "../selector/selector.ts";
import { compileClause } from "./clause-test.ts";
import { DocumentScan, type ScanSetup } from "./document-scan.ts";
import { Evaluation, SelectorTree } from "./evaluation.ts";
import { PathStateCache, PathTree } from "./path-automaton.ts";

/**
 * Longer numbers have no comparison text; longer strings are searched in chunks and equal nothing.
 * A selector with long texts raises the threshold, so results for strings never depend on it.
 */
const longTokenBytesMin = 64 * 1024;

/** Bytes that one character may take in a JSON string, with headroom for case folding. */
const bytesPerCharacterMax = 8;

/** The work between two yields to the event loop: bytes, times the tests for each value. */
const stepWork = 1024 * 1024;

/**
 * Matches one selector against many documents, given as JSON bytes. Invalid JSON never throws: it
 * does not match, unless the result was decided before the error. Both values of a duplicate member
 * count.
 */
export class Matcher {
  /** How many bytes to match between two yields: a few milliseconds of work at worst. */
  readonly stepBytes: number;
  readonly #matchesAll: boolean;
  readonly #setup: () => ScanSetup;
  #scan: DocumentScan | undefined;

  constructor({ root }: CheckedSelector, nowMs: number) {
    this.#matchesAll = root.kind === "all";
    const tree = new SelectorTree(root);
    const paths = new PathTree();
    const constants = [...tree.constants];
    let textLengthMax = 0;
    let tests = 1;
    for (const { node, clause } of tree.clauses) {
      textLengthMax = Math.max(textLengthMax, longestText(clause));
      tests += clause.kind === "contains" ? (clause.any?.length ?? 1) : 1;
      if (holdsOfObjects(clause)) constants.push(node);
      else paths.add(clause.path, { node, ...compileClause(clause, nowMs) });
    }
    this.stepBytes = Math.ceil(stepWork / tests);
    const pathStates = new PathStateCache(paths);
    const longTokenBytes = Math.max(longTokenBytesMin, textLengthMax * bytesPerCharacterMax);
    this.#setup = () => ({
      root: pathStates.root,
      evaluation: new Evaluation(tree),
      constants,
      longTokenBytes,
    });
  }

  matches(bytes: Uint8Array): boolean {
    if (this.#matchesAll) return true;
    this.#scan ??= new DocumentScan(this.#setup());
    this.#scan.reset();
    this.#scan.run(bytes, true);
    return this.#scan.result();
  }

  /** Starts matching one document that arrives in chunks; several may run at once. */
  start(): StreamedMatch {
    return new StreamedMatch(this.#matchesAll ? undefined : new DocumentScan(this.#setup()));
  }
}

/**
 * A matcher of a checked selector; `nowMs` is what `now`, `today` and `yesterday` mean.
 * @example compileSelector(checkSelector(parseSelector("/n>9")), { nowMs }).matches(bytes)
 */
export function compileSelector(
  selector: CheckedSelector,
  { nowMs }: { readonly nowMs: number },
): Matcher {
  return new Matcher(selector, nowMs);
}

/** True for text clauses that only test for presence, on a path that holds for any object. */
function holdsOfObjects(clause: Clause): boolean {
  if (clause.kind !== "contains" && clause.kind !== "prefix") return false;
  if (clause.any !== undefined || (clause.value ?? "") !== "") return false;
  const [segment, more] = clause.path;
  if (segment === undefined) return true;
  return more === undefined && segment.kind !== "name" && segment.kind !== "elements";
}

function longestText(clause: Clause): number {
  const texts = clause.path.map((segment) => (segment.kind === "name" ? segment.name : ""));
  if ("value" in clause && clause.value !== undefined) texts.push(clause.value);
  const listed = ("any" in clause && clause.any) || [];
  return texts.concat(listed).reduce((longest, { length }) => Math.max(longest, length), 0);
}

/** Matches a document that arrives in chunks, in bounded memory. */
export class StreamedMatch {
  readonly #scan: DocumentScan | undefined;
  readonly #input = new ChunkedInput(
    (bytes) => this.#scan?.run(bytes, this.#isOver) ?? bytes.length,
  );
  #isOver = false;

  /** @param scan undefined when everything matches */
  constructor(scan: DocumentScan | undefined) {
    this.#scan = scan;
  }

  /** Consumes a chunk; returns true when the result is decided and no more input is needed. */
  push(chunk: Uint8Array): boolean {
    if (this.#scan === undefined || this.#scan.settled) return true;
    this.#input.push(chunk);
    return this.#scan.settled;
  }

  /** The result; call after the last chunk. */
  end(): boolean {
    if (this.#scan === undefined) return true;
    this.#isOver = true;
    if (!this.#scan.settled) this.#input.flush();
    return this.#scan.result();
  }
}
