/**
 * Answers to ack, nack and extend that are kept for a repetition with the same idempotency key. The
 * message cannot tell: whether it is gone or leased anew, another consumer may have done that.
 * Only memory holds them, so after a restart a repetition fails as any stale call does.
 */
import { hash } from "node:crypto";
import { printJson } from "../api/json-text.ts";

/** About 4 MB for each call that has them. */
const answersMax = 10_000;

export class AnsweredOnce<Answer> {
  readonly #answers = new Map<string, Promise<Answer>>();

  /** Calls `run` unless the same request with this key has succeeded, or is about to. */
  answer(key: string | undefined, request: unknown, run: () => Promise<Answer>): Promise<Answer> {
    if (!key) return run();
    const id = hash("sha256", printJson([key, request]), "base64");
    const answer = this.#answers.get(id)?.catch(run) ?? run();
    this.#answers.set(id, answer);
    answer.catch(() => this.#answers.get(id) === answer && this.#answers.delete(id));
    if (this.#answers.size > answersMax)
      this.#answers.delete(this.#answers.keys().next().value ?? "");
    return answer;
  }
}
