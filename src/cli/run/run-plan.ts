import type { AcquireRequest, KeyAddress } from "../../api/lockd.ts";
import { closeTimeoutMsDefault } from "../../host/common-options.ts";
import { keyName } from "../lease/lease-input.ts";
import { splitKey } from "../txn/txn-input.ts";
import { UsageError } from "../usage-error.ts";
import { parseBlockSeconds, parseTimeLimit, parseTtlSeconds } from "../values.ts";
import { leaseTiming, runTtlSecondsMin } from "./leases.ts";
import type { TxnIsland } from "./txn-islands.ts";

interface RunFlags {
  readonly wait?: string | undefined;
  readonly noWait: boolean;
  readonly ttl: string;
  readonly "commit-on": string;
  readonly "term-grace"?: string | undefined;
  readonly "close-timeout"?: string | undefined;
}

/** @throws UsageError */
export function runPlan(flags: RunFlags) {
  const ttlSeconds = parseTtlSeconds(flags.ttl, "--ttl");
  if (ttlSeconds < runTtlSecondsMin) {
    throw new UsageError(
      `--ttl ${flags.ttl} leaves no room to renew and to stop the command; use ` +
        `${runTtlSecondsMin}s or more`,
    );
  }
  const grace = flags["term-grace"];
  const graceMs = grace === undefined ? undefined : parseTimeLimit(grace, "--term-grace");
  return {
    acquire: { ttlSeconds, blockSeconds: blockSeconds(flags) },
    timing: leaseTiming(ttlSeconds, graceMs),
    commits: parseCommitOn(flags["commit-on"]),
    closeTimeoutMs: closeTimeoutOf(flags["close-timeout"]),
  };
}

/** `--wait 0` means "do not wait", unlike `--block 0`, which existing scripts use for "forever". */
function blockSeconds(flags: RunFlags): number {
  if (flags.noWait) return -1;
  if (flags.wait === undefined) return 0;
  if (/^0\D*$/.test(flags.wait.trim())) return -1;
  try {
    return parseBlockSeconds(flags.wait);
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    throw new UsageError(`--wait "${flags.wait}" must be a duration such as 30s, or forever`);
  }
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
  const [command_, place] = verb.split(" ");
  const given = name === "" || name.startsWith("-") ? place : name;
  const example = `${command_} ${given} -- ${plain ? rest.join(" ") : "./backup.sh --all"}`;
  throw new UsageError(
    `there is no command to run; write lockd ${verb} -- COMMAND [ARGUMENTS], for example ` +
      `lockd ${example}`,
  );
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

/** A key of a run. */
export interface RunKey extends KeyAddress {
  /** What stood behind its `@`. */
  readonly islandName?: string | undefined;
  /** Set for all keys of a run over islands. */
  readonly on?: TxnIsland | undefined;
}

/** The main key, then those of `--also`. @throws UsageError */
export function runKeys(main: KeyAddress, also: readonly string[]): readonly RunKey[] {
  return [main, ...also.map((text) => alsoKey(text, main.namespace))];
}

export type RunAcquire = AcquireRequest & RunKey & { readonly isMain: boolean };

/**
 * The acquires, sorted so that two runs cannot deadlock: by the island's hash, which is the same
 * whatever a client calls it, then by key. @throws UsageError for a repeated key
 */
export function runAcquires(
  keys: readonly RunKey[],
  terms: Omit<AcquireRequest, "key" | "namespace">,
): readonly RunAcquire[] {
  const byName = new Map<string, RunAcquire>();
  for (const [index, key] of keys.entries()) {
    const name = keys.length === 1 ? "" : `${key.on?.member.backendHash}\n${keyName(key)}`;
    if (byName.has(name)) throw new UsageError(`the key ${key.key} is named twice`);
    byName.set(name, { ...terms, ...key, isMain: index === 0 });
  }
  return [...byName].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, acquire]) => acquire);
}

/** No key has an `@` in it, so the first one begins the name of an island. */
function alsoKey(text: string, fallback: string | undefined): RunKey {
  const [, name = "", island] = /^([^@]*)(?:@(.*))?$/s.exec(text) ?? [];
  const { namespace = fallback, key } = splitKey(name);
  const islandName = island?.trim();
  if (key !== "" && namespace !== "" && islandName !== "") return { namespace, key, islandName };
  throw new UsageError(`--also "${text}" must be [NAMESPACE:]KEY[@ISLAND]`);
}

/** Milliseconds for `--close-timeout`; the default also for 0. */
export function closeTimeoutOf(text: string | undefined): number {
  const ms = text === undefined ? 0 : parseTimeLimit(text, "--close-timeout");
  return ms === 0 ? closeTimeoutMsDefault : ms;
}
