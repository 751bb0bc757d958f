/** Values as they appear in messages: counts, times, shell words, and URLs without secrets. */

import { controlCharacters } from "../api/control-characters.ts";
import { LockdApiError, LockdError } from "../api/errors.ts";
import { neverUnix } from "../api/exact-seconds.ts";
import { withoutKeys } from "../api/secrets.ts";
import { isPostgresUrl, shownPostgresUrl } from "./postgres-url.ts";
import { messageOf } from "./system-errors.ts";

/** Replaces each control character by `?`, for a cell or a field whose width matters. */
export function plainText(text: string): string {
  return text.replace(controlCharacters, "?");
}

/** `1 key`, `3 keys`. */
export function plural(count: number, one: string, many = `${one}s`): string {
  return `${count} ${count === 1 ? one : many}`;
}

export function isoTime(unix: number): string {
  if (unix >= neverUnix) return "never";
  return new Date(unix * 1000).toISOString().replace(".000Z", "Z");
}

/** `2h 05m`, `3m 20s`, `12s`: two units are enough to act on. */
export function spanText(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000));
  const minutes = Math.floor(seconds / 60);
  const two = (value: number): string => String(value % 60).padStart(2, "0");
  if (minutes >= 60) return `${Math.floor(minutes / 60)}h ${two(minutes)}m`;
  return minutes > 0 ? `${minutes}m ${two(seconds)}s` : `${seconds}s`;
}

/** Masks keys, tokens, and the credentials of URLs and flags, in a text that may quote user input. */
export function withoutSecrets(text: string): string {
  return withoutCredentials(withoutKeys(text));
}

/** Masks the credentials of URLs and flags. */
export function withoutCredentials(text: string): string {
  return (
    text
      // PostgreSQL's user is no secret, and its password may contain any character.
      .replace(/\bpostgres(?:ql)?:\/\/\S*/gi, (url) =>
        shownPostgresUrl(url) === url ? url : url.replace(/^(\w+:\/\/[^:]*:).*@/, "$1***@"),
      )
      // A URL whose scheme is missing or mistyped.
      .replace(/^(?!postgres(?:ql)?:\/\/)((?:p\w+:\/\/)?[\w.-]+:)(?!\/\/)\S*@/i, "$1***@")
      // A secret key of S3 may contain a slash.
      .replace(/\b(?:s3|aws|azure):\/\/[^\s?]*/gi, (url) => url.replace(/^(\w+:\/\/).*@/, "$1***@"))
      .replace(/(?<!postgres|postgresql)(:\/\/)[^/@\s,]*@/gi, "$1***@")
      .replace(/([?&]sas=)[^\s"']*?(?=&endpoint=|[\s"']|$)/gi, "$1***")
      .replace(/((?:^|[?&\s"'])(?:ssl)?password=)(?:'[^']*'|[^\s&]+)/gi, "$1***")
      .replace(/(--azure-(?:key|sas-token)=)\S+/g, "$1***")
  );
}

/** Stray words of a command line. A variable without quotes can split a secret into such words. */
export function shownWords(words: string): string {
  const shown = words.replace(/(--[\w-]+)=[^\s,]*$/, "$1");
  const isPlain = shown.split(/,? /).every((word) => /^(?!---)[\p{L}\w./:-]{0,32}$/u.test(word));
  return isPlain ? shown : "*** (not shown; name a file by its path, and put variables in quotes)";
}

/** A store URL without its SAS token or password; it works where the environment has one. */
export function withoutToken(url: string): string {
  if (isPostgresUrl(url)) return shownPostgresUrl(url);
  if (!/^\s*azure:.*[?&]sas=/is.test(url)) return url;
  const endpoint = /[?&](endpoint=[^&]*)/.exec(url)?.[1];
  return url.replace(/\?.*/s, () => (endpoint === undefined ? "" : `?${endpoint}`));
}

/** Matches a text that a shell takes literally without quotes. */
export const plainShellWord = /^[A-Za-z0-9_./:@%+,=-]*$/;

/** Quotes a word for a suggested shell command, only when it has special characters. */
export function shellWord(text: string): string {
  return text !== "" && plainShellWord.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** An error's code, and its message without the code and without secrets. */
export function describeFailure(error: unknown): { code: string; detail: string } {
  const code = error instanceof LockdError ? error.code : "internal";
  const detail = error instanceof LockdApiError ? error.detail || "no detail" : messageOf(error);
  return { code, detail: withoutSecrets(detail) };
}

/** Follows any advice to use another store: whoever takes it may be alone there, unawares. */
export const otherLocks = "another store has other locks, and excludes nobody who uses this one";
