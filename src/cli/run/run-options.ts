/** The flags of `lockd run`, and the runner's options that they stand for. */
import { existsSync } from "node:fs";
import type { KeyAddress } from "../../api/keys.ts";
import { slotsMax } from "../../api/keys.ts";
import { keyName } from "../../api/names.ts";
import { UsageError } from "../../api/usage-error.ts";
import { closeTimeoutMsDefault } from "../../client/calls/common-options.ts";
import { plainShellWord, plainText } from "../../platform/text.ts";
import { parseDuration, parseTimeLimit, parseTtlSeconds } from "../../platform/values.ts";
import { leaseTiming, runTtlSecondsMin, termGraceMsMax } from "../../runner/fencing/deadlines.ts";
import { type Linger, lingerMsDefault } from "../../runner/process/linger.ts";
import type { RunKey } from "../../runner/run/acquire-keys.ts";
import { Flags, keyFlags, type ParsedFlags, postgresFlag } from "../flags.ts";
import { shellLine } from "../output/suggestions.ts";
import { parseKey } from "../txn/txn-input.ts";
import { waitFlags, waitSecondsOf } from "../wait-flags.ts";

export const lingerFlag = Flags.string({
  description:
    "wait this long, or forever, for processes that the command leaves running, then fail as at " +
    "--limit; 0 kills them at once; default: kill them after 5s and keep the exit code",
});

export const runFlags = {
  ...keyFlags,
  ...waitFlags("for the keys", "forever"),
  "conflict-exit-code": Flags.string({
    char: "E",
    description: "exit code when busy (default 5) or skipped (default 0)",
  }),
  slots: Flags.string({ description: "at most N at a time: hold one of KEY/1 to KEY/N" }),
  limit: Flags.string({ description: "stop the command after this time; exit code 124" }),
  linger: lingerFlag,
  "at-most-once-per": Flags.string({
    description: "skip if a run started within this time, such as 1d",
  }),
  also: Flags.string({
    multiple: true,
    description: "hold [NAMESPACE:]KEY[@ISLAND] too; \\ escapes : and @; repeatable",
  }),
  islands: Flags.boolean({
    description: "one transaction over islands; implied by KEY@ISLAND",
  }),
  postgres: postgresFlag("commit with lockd sql in this database; or none"),
  ttl: Flags.string({ description: "lease time; renewed while the command runs", default: "30s" }),
  owner: Flags.string({ description: "holder's name; default <hostname>-<pid>" }),
  "commit-on": Flags.string({
    description: "exit codes that commit, such as 0,3; or any, or never",
    default: "0",
  }),
  "term-grace": Flags.string({
    description: "time between SIGTERM and SIGKILL; default ttl/4, 5s at most",
  }),
  quiet: Flags.boolean({ char: "q", description: "suppress lockd's own messages on stderr" }),
};

interface RunFlags extends ParsedFlags<typeof runFlags> {
  readonly ttl: string;
  readonly "commit-on": string;
  readonly "close-timeout"?: string | undefined;
}

/** @throws UsageError */
export function runOptionsOf(flags: RunFlags) {
  const ttlSeconds = parseTtlSeconds(flags.ttl, "--ttl");
  if (ttlSeconds < runTtlSecondsMin) {
    throw new UsageError(
      `--ttl ${flags.ttl} leaves no room to renew and to stop the command; use ` +
        `${runTtlSecondsMin}s or more`,
    );
  }
  const { "term-grace": grace, "conflict-exit-code": busy } = flags;
  const graceMs = grace === undefined ? undefined : parseTimeLimit(grace, "--term-grace");
  const limit = positiveTime(flags.limit, "--limit", parseTimeLimit);
  // Where the lease is renewed during the grace, the lease time does not shorten it.
  const renewedGraceMs = graceMs ?? termGraceMsMax;
  return {
    acquire: { ttlSeconds, blockSeconds: waitSecondsOf(flags, "forever") },
    timing: leaseTiming(ttlSeconds, graceMs),
    commits: parseCommitOn(flags["commit-on"]),
    closeTimeoutMs: closeTimeoutOf(flags["close-timeout"]),
    limit: limit && { ...limit, graceMs: renewedGraceMs },
    linger: lingerOf(flags.linger, renewedGraceMs),
    period: positiveTime(flags["at-most-once-per"], "--at-most-once-per", parseDuration),
    busyExitCode: busy === undefined ? undefined : wholeWithin(busy, "-E", 0, 255),
  };
}

/** @throws UsageError */
export function lingerOf(typed: string | undefined, graceMs: number): Linger {
  if (typed === undefined) return { ms: lingerMsDefault, graceMs };
  const text = typed.trim();
  const ms = text.toLowerCase() === "forever" ? Infinity : parseDuration(text, "--linger");
  return { ms, text, graceMs };
}

export function positiveTime(text: string | undefined, flag: string, parse: typeof parseDuration) {
  if (text === undefined) return undefined;
  const ms = parse(text, flag);
  if (ms <= 0) throw new UsageError(`${flag} must be more than 0`);
  return { ms, text: text.trim() };
}

function wholeWithin(text: string, flag: string, min: number, max: number): number {
  const value = /^\d+$/.test(text.trim()) ? Number(text) : Number.NaN;
  if (value >= min && value <= max) return value;
  throw new UsageError(`${flag} "${text}" must be a whole number from ${min} to ${max}`);
}

/**
 * The words before and after `--`.
 * @throws UsageError when there is no command
 */
export function splitCommand(
  words: readonly string[],
  verb = "run KEY",
): { readonly own: string[]; readonly command: string[] } {
  const end = words.indexOf("--");
  const command = end === -1 ? [] : words.slice(end + 1);
  if (command.length > 0) return { own: words.slice(0, end), command };
  const [name = "", ...rest] = words;
  const plain = rest.length > 0 && !words.some((word) => word.startsWith("-"));
  const [commandName, placeholder] = verb.split(" ");
  const subject = name === "" || name.startsWith("-") ? undefined : shellLine([name]);
  const line = plain ? (shellLine(runnable(rest)) ?? "COMMAND") : "./backup.sh --all";
  const example = `${commandName} ${subject ?? placeholder} -- ${line}`;
  throw new UsageError(
    `there is no command to run; write lockd ${verb} -- COMMAND [ARGUMENTS], for example ` +
      `lockd ${example}`,
  );
}

/** A single word such as `build && upload` is a line for a shell, unless it names a file. */
function runnable(command: readonly string[]): readonly string[] {
  const [first = ""] = command;
  const isShellLine = command.length === 1 && !plainShellWord.test(first) && !existsSync(first);
  return isShellLine ? ["sh", "-c", first] : command;
}

/** Parses which exit codes commit the staged changes: a list, `any` or `never`. */
export function parseCommitOn(text: string): (exitCode: number) => boolean {
  const word = text.trim().toLowerCase();
  if (word === "any") return () => true;
  if (word === "never") return () => false;
  const codes = word.split(",").map((part) => (/^\d{1,3}$/.test(part.trim()) ? Number(part) : -1));
  if (codes.some((code) => code < 0 || code > 255)) {
    throw new UsageError(`--commit-on "${text}" must be exit codes such as 0,3, or any, or never`);
  }
  return (exitCode) => codes.includes(exitCode);
}

/** The main key, then those of `--also`. @throws UsageError */
export function runKeys(
  main: KeyAddress,
  also: readonly string[],
  slotsText?: string,
): readonly RunKey[] {
  const others = also.map((text): RunKey => {
    const { namespace = main.namespace, key, island } = parseKey(text, "--also");
    return { namespace, key, islandName: island };
  });
  if (slotsText === undefined) return [main, ...others];
  const slots = wholeWithin(slotsText, "--slots", 1, slotsMax);
  const prefix = keyName({ ...main, key: `${main.key}/1` }).slice(0, -2);
  for (const other of others) {
    const [, name, slot] = /^(.*)\/([1-9]\d*)$/s.exec(keyName(other)) ?? [];
    if (other.islandName !== undefined || name !== prefix || Number(slot) > slots) continue;
    throw new UsageError(`--also ${other.key} is one of the slots of ${main.key}`);
  }
  return [{ ...main, slots }, ...others];
}

/** Warns if the main key has a colon, and one in `--also` may be meant as part of its key too. */
export function warnOfColon(
  [main, ...others]: readonly RunKey[],
  say: (text: string) => void,
): void {
  if (main?.key?.includes(":") !== true) return;
  const own = main.namespace ?? "default";
  const found = others.find(({ namespace = own, key }) => namespace !== own && !key?.includes(":"));
  if (found === undefined) return;
  const holds = `--also holds the key "${found.key}" in namespace ${found.namespace}`;
  say(plainText(`warning: ${holds}; write \\: for a colon that is part of the key`));
}

/** Milliseconds for `--close-timeout`; the default also for 0. */
export function closeTimeoutOf(text: string | undefined): number {
  const ms = text === undefined ? 0 : parseTimeLimit(text, "--close-timeout");
  return ms === 0 ? closeTimeoutMsDefault : ms;
}
