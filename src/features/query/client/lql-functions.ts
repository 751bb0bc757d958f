/** LQL as functions of the library, which check their options. */
import { checkOptions } from "../../../client/arguments/argument-checks.ts";
import { compileSelector } from "../lql/match/compile-selector.ts";
import {
  type ApplyOptions,
  applyMutations as apply,
  type DocumentSource,
} from "../lql/mutation/apply-mutations.ts";
import type { Mutation } from "../lql/mutation/mutation.ts";
import { type ParseMutationsOptions, parseAsWritten } from "../lql/mutation/parse-mutations.ts";
import { checkSelector } from "../lql/selector/check-selector.ts";
import { type ParseOptions, parseSelector as parse } from "../lql/selector/parse-selector.ts";
import type { Selector } from "../lql/selector/selector.ts";

/**
 * Parses selector text into its JSON form; `{}` matches everything.
 *
 * @throws LqlSyntaxError with the position of the error and the expected syntax
 * @example parseSelector("/status=open, /n>=10")
 */
export function parseSelector(text: string, options: ParseOptions = {}): Selector {
  checkOptions("parseSelector", { mode: "text" }, { ...options });
  return parse(text, options);
}

/**
 * Tests whether a document matches a selector, with the same result as a query. The document is an
 * object, or JSON as text or bytes; the JSON forms preserve all digits of numbers.
 *
 * @param now Unix time in milliseconds for `now`, `today` and `yesterday`; default: `Date.now()`
 * @throws LockdApiError invalid_selector
 * @example matchSelector(parseSelector("/n>=10"), { n: 12 }) // true
 */
export function matchSelector(
  selector: Selector,
  document: object | Uint8Array | string,
  options: { readonly now?: number } = {},
): boolean {
  checkOptions("matchSelector", { now: "ms" }, options);
  const matcher = compileSelector(checkSelector(selector), { nowMs: options.now ?? Date.now() });
  if (document instanceof Uint8Array) return matcher.matches(document);
  const json = typeof document === "string" ? document : JSON.stringify(document);
  return matcher.matches(Buffer.from(json));
}

/**
 * Parses mutation expressions, in the order in which they apply. A string may hold several,
 * separated by commas or newlines outside quotes and braces; in an array, each element is one
 * expression. Blank expressions are ignored.
 *
 * @example parseMutations("/count++, /owner{/name=\"Ada\",rm:/old}", { now, files: "refuse" })
 * @throws LqlSyntaxError with the position of the error and the expected syntax
 */
export function parseMutations(
  source: string | readonly string[],
  options: ParseMutationsOptions,
): Mutation[] {
  checkOptions("parseMutations", { now: "object", files: "text" }, { ...options });
  return parseAsWritten(source, options).mutations;
}

/**
 * Applies mutations and streams the result as compact JSON. Untouched parts are copied byte for
 * byte, minus white space outside strings. Memory use does not depend on the document's size.
 *
 * @throws invalid_body if the document is not one JSON object or a mutation does not fit it;
 * document_too_large if the result exceeds `bytesMax`
 */
export async function* applyMutations(
  source: DocumentSource,
  mutations: readonly Mutation[],
  options: ApplyOptions = {},
): AsyncGenerator<Uint8Array> {
  const kinds = { openFile: "function", compact: "flag", bytesMax: "number" } as const;
  checkOptions("applyMutations", kinds, { ...options });
  yield* apply(source, mutations, options);
}
