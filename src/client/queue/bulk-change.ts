/** The sum of a redrive, retry or purge that takes several calls. */
import { failure, type LockdApiError } from "../../api/errors.ts";
import type { DamagedLetter, DeadLetterChange, SkippedLetter } from "../../api/queues.ts";
import { plural } from "../../platform/text.ts";
import { damagedLetters } from "./message-fields.ts";

/** Letters listed by id; the rest are only counted. */
const namedMax = 20;

/** What one call leaves unchanged does not stop the later calls. It is reported at the end. */
export class BulkChange {
  /** The messages or dead letters changed so far. */
  count = 0;
  readonly #queue: string;
  readonly #what: "letters" | "messages";
  readonly #damaged: DamagedLetter[] = [];
  readonly #skipped: SkippedLetter[] = [];

  constructor(queue: string, what: "letters" | "messages") {
    this.#queue = queue;
    this.#what = what;
  }

  add(count: number, { damaged, skipped = [] }: Pick<DeadLetterChange, "damaged" | "skipped">) {
    this.count += count;
    this.#damaged.push(...damaged);
    this.#skipped.push(...skipped);
  }

  /** Names what could not be read, and the dead letters whose unique keys are taken. */
  error(): LockdApiError | undefined {
    const damage = damagedLetters(this.#queue, this.#damaged, this.#what);
    const skipped = this.#skipped;
    if (skipped.length === 0) return damage;
    const named = skipped.slice(0, namedMax).map(({ messageId, unique, heldBy }) => {
      return `${messageId} (unique key ${JSON.stringify(unique)} is taken by message ${heldBy})`;
    });
    if (skipped.length > namedMax) named.push(`${skipped.length - namedMax} more`);
    const some = plural(skipped.length, "dead letter");
    const detail = `skipped ${some} of ${this.#queue}: ${named.join("; ")}`;
    if (damage === undefined) return failure("unique_key_taken", detail);
    return failure("store_corrupt", `${damage.detail}; ${detail}`);
  }

  /** The count, if nothing was left unchanged. @throws store_corrupt, unique_key_taken */
  finish(): number {
    const error = this.error();
    if (error !== undefined) throw error;
    return this.count;
  }
}
