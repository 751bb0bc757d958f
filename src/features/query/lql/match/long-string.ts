/** Searches a string that is too long to buffer, chunk by chunk. */
import { foldCase } from "../../platform/json/decode-string.ts";
import type { LongTest } from "./clause-test.ts";
import type { Evaluation } from "./evaluation.ts";
import type { NodeTest } from "./path-automaton.ts";

const highSurrogate = /[\uD800-\uDBFF]$/;

export class LongString {
  readonly #evaluation: Evaluation;
  readonly #searches: readonly { readonly node: number; readonly test: LongTest }[];
  readonly #overlap: number;
  readonly #folds: boolean;
  /** A trailing high surrogate, held back until its low surrogate arrives. */
  #half = "";
  /** The end of the text so far: a needle may begin in it. */
  #tail = "";
  #foldedTail = "";
  #started = false;

  constructor(tests: readonly NodeTest[], evaluation: Evaluation) {
    this.#evaluation = evaluation;
    this.#searches = tests.flatMap(({ node, long }) =>
      long !== undefined && evaluation.isOpen(node) ? [{ node, test: long }] : [],
    );
    const needles = this.#searches.flatMap(({ test }) => test.needles);
    this.#overlap = needles.reduce((longest, { length }) => Math.max(longest, length), 1) - 1;
    this.#folds = this.#searches.some(({ test }) => test.ignoreCase);
  }

  /** Searches the next chunk. The first is longer than any needle, so it decides all prefixes. */
  add(piece: string): void {
    const text = this.#half + piece;
    this.#half = highSurrogate.test(text) ? text.slice(-1) : "";
    this.#search(this.#half === "" ? text : text.slice(0, -1));
  }

  /** Ends the string; a held-back surrogate is searched as it is. */
  end(): void {
    if (this.#half !== "") this.#search(this.#half);
  }

  #search(text: string): void {
    const plain = this.#tail + text;
    const folded = this.#folds ? this.#foldedTail + foldCase(text) : "";
    for (const { node, test } of this.#searches) {
      if (this.#evaluation.isOpen(node) && this.#holds(test, test.ignoreCase ? folded : plain)) {
        this.#evaluation.setTrue(node);
      }
    }
    this.#started = true;
    this.#tail = this.#overlap === 0 ? "" : plain.slice(-this.#overlap);
    this.#foldedTail = this.#overlap === 0 ? "" : folded.slice(-this.#overlap);
  }

  #holds({ kind, needles }: LongTest, text: string): boolean {
    if (kind === "any") return true;
    if (kind === "contains") return needles.some((needle) => text.includes(needle));
    return !this.#started && needles.some((needle) => text.startsWith(needle));
  }
}
