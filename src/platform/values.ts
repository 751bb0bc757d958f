/** Values as users type them: durations, sizes, switches, waits. */
import { UsageError } from "../api/usage-error.ts";

const unitMs: Readonly<Record<string, number>> = {
  ns: 1e-6,
  us: 1e-3,
  µs: 1e-3,
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 604_800_000,
};

const durationPart = /(\d+(?:\.\d+)?)(ns|us|µs|ms|s|m|h|d|w)/y;

/** A hundred years; anything longer is a typo. */
const durationMsMax = 876_000 * 3_600_000;

/** Node.js timers fire at once for longer delays. */
export const timeLimitMsMax = 2 ** 31 - 1;

/**
 * Milliseconds of a duration such as `1m30s` or `250ms`; `0` needs no unit.
 * @throws UsageError naming `what`
 */
export function parseDuration(text: string, what: string): number {
  const trimmed = text.trim();
  if (trimmed === "0") return 0;
  if (/^-[\d.]/.test(trimmed)) {
    throw new UsageError(`${what} "${trimmed}" must not be negative`);
  }
  let total = 0;
  durationPart.lastIndex = 0;
  for (let at = 0; at < trimmed.length; at = durationPart.lastIndex) {
    const match = durationPart.exec(trimmed);
    if (match === null) throw badDuration(trimmed, what);
    total += Number(match[1]) * (unitMs[match[2] ?? ""] ?? Number.NaN);
  }
  if (trimmed === "" || !Number.isFinite(total)) throw badDuration(trimmed, what);
  if (total > durationMsMax) {
    throw new UsageError(`${what} "${trimmed}" is too long; at most 876000h, a hundred years`);
  }
  return total;
}

/** Parses a duration that must fit a timer, in milliseconds. @throws UsageError */
export function parseTimeLimit(text: string, what: string): number {
  const ms = parseDuration(text, what);
  if (ms <= timeLimitMsMax) return ms;
  throw new UsageError(`${what} "${text.trim()}" is too long; at most 596h, about 24 days`);
}

/** A client's timeout; undefined, the default, for 0 and below. @throws UsageError */
export function parseTimeout(text: string, what: string): number | undefined {
  const [, minus, amount = text] = /^\s*(-)(\d.*)/.exec(text) ?? [];
  if (minus !== undefined && /^\d+$/.test(amount)) return undefined;
  const ms = parseTimeLimit(amount, what);
  return minus === undefined && ms > 0 ? ms : undefined;
}

function badDuration(text: string, what: string): UsageError {
  return new UsageError(
    `${what} "${text}" is not a duration; write for example 250ms, 30s, 1h30m or 7d`,
  );
}

/** Whole seconds of a duration that must be positive, rounded up, at least 1. */
export function parseTtlSeconds(text: string, what: string): number {
  const ms = parseDuration(text, what);
  if (ms <= 0) throw new UsageError(`${what} must be more than 0`);
  return Math.max(1, Math.ceil(ms / 1000));
}

const sizeUnits: Readonly<Record<string, number>> = {
  "": 1,
  b: 1,
  kb: 1e3,
  mb: 1e6,
  gb: 1e9,
  tb: 1e12,
  kib: 2 ** 10,
  mib: 2 ** 20,
  gib: 2 ** 30,
  tib: 2 ** 40,
};

/** Bytes of a size such as `100MiB` or `4.2MB`; a bare number is bytes. @throws UsageError */
export function parseSize(text: string, what: string): number {
  const match = /^(\d+(?:\.\d+)?) ?([a-z]*)$/i.exec(text.trim());
  const factor = sizeUnits[match?.[2]?.toLowerCase() ?? "?"];
  if (match === null || factor === undefined) {
    throw new UsageError(`${what} "${text}" is not a size; write for example 64KiB or 100MB`);
  }
  return Math.round(Number(match[1]) * factor);
}

const trueWords = new Set(["1", "t", "true", "y", "yes", "on"]);
const falseWords = new Set(["0", "f", "false", "n", "no", "off"]);

/** @throws UsageError */
export function parseSwitch(text: string, what: string): boolean {
  const word = text.trim().toLowerCase();
  if (trueWords.has(word)) return true;
  if (falseWords.has(word)) return false;
  throw new UsageError(`${what} "${text}" must be true or false`);
}

/** A whole number of at least `min`. @throws UsageError */
export function parseWhole(text: string, what: string, min: number): number {
  const value = /^-?\d+$/.test(text.trim()) ? Number(text) : Number.NaN;
  if (Number.isSafeInteger(value) && value >= min) return value;
  throw new UsageError(`${what} "${text}" must be a whole number of at least ${min}`);
}

/** From silent to talkative. */
export const logLevels = "none off disabled panic fatal error warn warning info debug trace".split(
  " ",
);

/** @throws UsageError */
export function parseLogLevel(text: string): string {
  const level = text.trim().toLowerCase();
  if (logLevels.includes(level)) return level;
  throw new UsageError(`--log-level "${text}" must be trace, debug, info, warn, error or none`);
}

/** The items of texts that may hold several with commas: trimmed, and without blank ones. */
export function listItems(texts: readonly string[] = []): string[] {
  return texts.flatMap((text) => text.split(",").map((item) => item.trim())).filter(Boolean);
}

/** The first value that is not blank, trimmed. */
export function firstGiven(...values: readonly (string | undefined)[]): string | undefined {
  return values.map((value) => value?.trim()).find((value) => value !== undefined && value !== "");
}
