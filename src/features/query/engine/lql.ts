/** The part of LQL that the engine uses. It is loaded by the first mutation or query. */
export { compileSelector } from "../lql/match/compile-selector.ts";
export {
  applyMutations,
  applyToBytes,
  synchronousBytesMax,
} from "../lql/mutation/apply-mutations.ts";
export { parseMutations } from "../lql/mutation/parse-mutations.ts";
export { checkSelector } from "../lql/selector/check-selector.ts";
