/** Suggests the known option that an unknown one was probably meant to be. */
import { nearest } from "../../api/nearest.ts";

/** Without case, separators and unit: `ttl_seconds` and `ttlMs` are both `ttl`. */
function stem(name: string): string {
  const unit =
    /(?<=[a-z])(In)?(Ms|MS|Millis|Milliseconds|Secs?|Seconds|Minutes|Hours)$|_(ms|seconds)$/;
  return name.replace(unit, "").toLowerCase().replace(/[_-]/g, "");
}

/**
 * The `known` options with the stem of `name`, or else those that end in it, as `maxAttempts` does
 * in `attempts`, or else the one that it misspells.
 */
export function suggestOptions(name: string, known: readonly string[]): readonly string[] {
  const word = stem(name);
  const same = known.filter((option) => stem(option) === word);
  if (same.length > 0) return same;
  const longer = known.filter((option) => word.length > 2 && stem(option).endsWith(word));
  if (longer.length > 0) return longer;
  const spellings = known.map((option) => option.toLowerCase());
  const near = nearest(name.toLowerCase(), spellings, name.length < 8 ? 1 : 2);
  return known.filter((option) => option.toLowerCase() === near);
}
