/** The error for the dead letters that a redrive or purge has left as they are. */
import { failure, type LockdApiError } from "../../api/errors.ts";
import type { SkippedLetter } from "../../api/queues.ts";
import { plural } from "../../platform/text.ts";

/** Letters listed by id; the rest are only counted. */
const namedMax = 20;

/** Adds the letters whose unique keys are taken to `damage`, the error for the unreadable ones. */
export function withSkippedLetters(
  damage: LockdApiError | undefined,
  queue: string,
  skipped: readonly SkippedLetter[],
): LockdApiError | undefined {
  if (skipped.length === 0) return damage;
  const named = skipped.slice(0, namedMax).map(({ messageId, unique, heldBy }) => {
    return `${messageId} (unique key ${JSON.stringify(unique)} is taken by message ${heldBy})`;
  });
  if (skipped.length > namedMax) named.push(`${skipped.length - namedMax} more`);
  const some = plural(skipped.length, "dead letter");
  const detail = `skipped ${some} of ${queue}: ${named.join("; ")}`;
  if (damage === undefined) return failure("unique_key_taken", detail);
  return failure("store_corrupt", `${damage.detail}; ${detail}`);
}
