/** Groups the failed messages of a queue by their error. */
import { errorPlace } from "../../api/error-lines.ts";
import { beginningOf, causeText } from "../../api/last-error.ts";
import type { FailureGroup, ListedMessage } from "./dashboard-source.ts";

/** How much of an error tells it from others: words and what is between them, and characters. */
const comparedMax = { pieces: 80, length: 1_000 };

/** Stands for the ids, numbers and addresses that differ within a group. */
const wildcard = "#";

/** A job's own value, as the errors of PostgreSQL, Java, MySQL and Python quote it. */
const quotedValue =
  /(?<=for (?:type|enum|input) [\w ]{1,40}: )"[^"]*"|(?<=Duplicate entry |base 10: |to float: )'[^']*'/;

const word = new RegExp(String.raw`(${quotedValue.source}|[\w@#]+(?:[.+-][\w@]+)*)`);

/** A few values that recur, such as HTTP statuses, are different causes rather than ids. */
const variantsMax = 4;

/** False if it was deferred or delivered since. After its pause, only the error tells. */
export function hasFailed(message: ListedMessage): boolean {
  return "diedAtUnix" in message || message.retrying === true || message.lastError !== undefined;
}

export function failureText({ lastError }: ListedMessage): string {
  return lastError === undefined ? "no error was given" : causeText(lastError);
}

/** The beginning of the error, split at its words, and its file and line. */
function causeOf(message: ListedMessage): { readonly pieces: string[]; readonly place: string } {
  const text = beginningOf(failureText(message), comparedMax.length);
  const found = errorPlace(message.lastError);
  const file = found?.place.split(/[/\\]/).slice(-2).join("/");
  const place = file ? `, ${found?.isConsumerStart ? "in the worker at" : "at"} ${file}` : "";
  return { pieces: text.split(word, comparedMax.pieces), place };
}

export function exactCause(message: ListedMessage): string {
  const { pieces, place } = causeOf(message);
  return pieces.join("") + place;
}

function masked(piece: string): string {
  return /[\d@]|^["'].*\p{L}.*["']$/u.test(piece) ? wildcard : piece;
}

/** True if the message belongs to the group that has this `cause`. */
export function hasCause(message: ListedMessage, cause: string): boolean {
  const wanted = cause.split(word);
  const own = exactCause(message).split(word);
  const fits = (piece: string, at: number) => [piece, masked(piece)].includes(wanted[at] ?? "");
  return hasFailed(message) && own.length === wanted.length && own.every(fits);
}

/** What similar errors have in common; an address that is in all of them stays. */
function commonCause(causes: readonly string[]): string {
  const [first = [], ...others] = causes.map((cause) => cause.split(word));
  return first
    .map((piece, at) => (others.every((other) => other[at] === piece) ? piece : wildcard))
    .join("");
}

/** The largest group comes first. */
export function groupFailures(failed: readonly ListedMessage[]): readonly FailureGroup[] {
  const similar = Map.groupBy(failed, (message) => {
    const { pieces, place } = causeOf(message);
    return pieces.map(masked).join("") + place;
  });
  const groups = [...similar.values()].flatMap((messages) => {
    const variants = Map.groupBy(messages, exactCause);
    const doRecur = variants.size <= variantsMax && messages.length >= 2 * variants.size;
    return doRecur ? [...variants] : [[commonCause([...variants.keys()]), messages] as const];
  });
  return groups
    .sort(([, one], [, other]) => other.length - one.length)
    .map(([cause, messages]) => {
      const dead = messages.filter((message) => "diedAtUnix" in message).length;
      return { cause, dead, retrying: messages.length - dead };
    });
}
