/** `--wait`, `--no-wait` and `--block`: the same three flags on every command that waits. */

import { UsageError } from "../api/usage-error.ts";
import { parseDuration, timeLimitMsMax } from "../platform/values.ts";
import { Flags, type ParsedFlags } from "./flags.ts";

/** For example `waitFlags("for the key", "10s")`; pass the same default to the reader. */
export const waitFlags = (forWhat: string, byDefault: string) => ({
  wait: Flags.string({ description: `how long to wait ${forWhat}; default ${byDefault}` }),
  "no-wait": Flags.boolean({ description: "do not wait; the same as --wait 0" }),
  block: Flags.string({ description: "like --wait, but 0 means forever" }),
});

export type WaitFlags = ParsedFlags<ReturnType<typeof waitFlags>>;

const foreverWords = new Set(["", "forever", "wait-forever", "waitforever", "infinite"]);
const neverWords = new Set(["nowait", "no-wait"]);

/**
 * How long to wait: 0 for not at all, `Infinity` for ever. `--wait 0` gives up at once, as flock
 * does; `--block 0` waits for ever, as the API does.
 * @throws UsageError
 */
export function waitMsOf(flags: WaitFlags, byDefault: string): number {
  const { wait, block, "no-wait": noWait } = flags;
  const provided = Object.entries({ wait, block, "no-wait": noWait || undefined })
    .filter(([, value]) => value !== undefined)
    .map(([name]) => `--${name}`);
  if (provided.length > 1) throw new UsageError(`give only one of ${provided.join(" and ")}`);
  if (noWait) return 0;
  const word = (wait ?? block ?? byDefault).trim().toLowerCase();
  if (foreverWords.has(word)) return Number.POSITIVE_INFINITY;
  if (neverWords.has(word) || /^-\d/.test(word)) return 0;
  const ms = parseDuration(/^\d+(\.\d+)?$/.test(word) ? `${word}s` : word, provided[0] ?? "--wait");
  return ms === 0 && block !== undefined ? Number.POSITIVE_INFINITY : ms;
}

/** The same in the API's whole seconds: -1 for not at all, 0 for ever. @throws UsageError */
export function waitSecondsOf(flags: WaitFlags, byDefault: string): number {
  const ms = waitMsOf(flags, byDefault);
  if (ms === 0) return -1;
  return Number.isFinite(ms) ? Math.ceil(ms / 1000) : 0;
}

/**
 * Converts the wait flags to the value of an equivalent flag, such as `--idle-exit`; undefined for
 * no limit.
 * @throws UsageError if both are passed
 */
export function waitAs(name: string, older: string | undefined, flags: WaitFlags) {
  if (flags.wait === undefined && flags.block === undefined && !flags["no-wait"]) return older;
  if (older !== undefined) throw new UsageError(`give only one of ${name} and --wait`);
  const ms = waitMsOf(flags, "forever");
  if (!Number.isFinite(ms)) return undefined;
  if (ms > timeLimitMsMax) throw new UsageError("--wait is too long; at most 24d, or forever");
  return `${Math.ceil(ms)}ms`;
}
