import type { AcquireRequest, KeyAddress } from "../../api/lockd.ts";
import { closeTimeoutMsDefault } from "../../host/common-options.ts";
import { keyName } from "../lease/lease-input.ts";
import { splitKey } from "../txn/txn-input.ts";
import { UsageError } from "../usage-error.ts";
import { parseBlockSeconds, parseTimeLimit, parseTtlSeconds } from "../values.ts";
import { leaseTiming, runTtlSecondsMin } from "./leases.ts";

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

interface RunKeys {
  readonly main: KeyAddress;
  /** `[NAMESPACE:]KEY` each. */
  readonly also: readonly string[];
}

/** The acquires, sorted so that two runs cannot deadlock. @throws UsageError for a repeated key */
export function runAcquires(
  { main, also }: RunKeys,
  terms: Omit<AcquireRequest, "key" | "namespace">,
): readonly AcquireRequest[] {
  if (also.length === 0) return [{ ...terms, ...main }];
  const keys = [main, ...also.map((text) => alsoKey(text, main.namespace))];
  const byName = new Map<string, KeyAddress>();
  for (const address of keys) {
    const name = keyName(address);
    if (byName.has(name)) throw new UsageError(`the key ${address.key} is named twice`);
    byName.set(name, address);
  }
  const sorted = [...byName].sort(([a], [b]) => (a < b ? -1 : 1));
  return sorted.map(([, address]) => ({ ...terms, ...address }));
}

function alsoKey(text: string, fallback: string | undefined): KeyAddress {
  const { namespace = fallback, key } = splitKey(text);
  if (key !== "" && namespace !== "") return { namespace, key };
  throw new UsageError(`--also "${text}" must be [NAMESPACE:]KEY`);
}

/** Milliseconds for `--close-timeout`; the default also for 0. */
export function closeTimeoutOf(text: string | undefined): number {
  const ms = text === undefined ? 0 : parseTimeLimit(text, "--close-timeout");
  return ms === 0 ? closeTimeoutMsDefault : ms;
}
