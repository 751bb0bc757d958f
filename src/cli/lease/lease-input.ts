/**
 * Finds the key and lease that a command works on, in its flags or in the variables that `acquire`
 * exported.
 */
import { LeaseLostError } from "../../api/errors.ts";
import type { CasConditions, KeyAddress, LeaseAddress, StatusResult } from "../../api/keys.ts";
import type { Lockd } from "../../api/lockd.ts";
import { sameKey } from "../../api/names.ts";
import { UsageError } from "../../api/usage-error.ts";
import { firstGiven, parseWhole } from "../../platform/values.ts";
import {
  type casFlags,
  globalFlags,
  type keyFlags,
  type leaseFlags,
  type ParsedFlags,
} from "../flags.ts";
import { note } from "../output/output.ts";
import { shellLine } from "../output/suggestions.ts";
import { type IslandFlags, leaseOf, leaseOfIsland, refuseOtherIsland } from "./listed-leases.ts";

type Env = NodeJS.ProcessEnv;

type KeyInput = ParsedFlags<typeof keyFlags>;
export type LeaseFlags = ParsedFlags<typeof leaseFlags> & IslandFlags;

function required(value: string | undefined, flag: string, variable: string, advice = ""): string {
  if (value !== undefined) return value;
  throw new UsageError(`--${flag} is required (or set ${variable})${advice}`);
}

/** The key from the command line. @throws UsageError for two different ones */
export function typedKey(flags: KeyInput, argument: string | undefined): string | undefined {
  const typed = [argument, flags.key].filter((key) => key !== undefined);
  const [first, second = first] = typed;
  if (first !== second)
    throw new UsageError(`the key is given twice: ${first} and --key ${second}`);
  return first?.trim();
}

/** @throws UsageError when no key is given anywhere, or two different ones are */
export function keyInput(
  flags: KeyInput,
  argument: string | undefined,
  env: Env,
  advice?: string,
): KeyAddress {
  const given = typedKey(flags, argument);
  const key = required(firstGiven(given, env.LOCKD_CLIENT_KEY), "key", "LOCKD_CLIENT_KEY", advice);
  return { key, namespace: firstGiven(flags.namespace) };
}

/** As `keyInput`, but naming an island on which exactly one key is held selects that key. */
export function heldKey(
  flags: LeaseFlags,
  argument: string | undefined,
  env: Env,
  advice?: string,
): KeyAddress {
  const only = typedKey(flags, argument) === undefined ? leaseOfIsland(flags, env) : undefined;
  if (only === undefined) return keyInput(flags, argument, env, advice);
  return { namespace: only.namespace, key: only.key };
}

export interface LeaseInputOptions {
  readonly env: Env;
  readonly txn: "required" | "optional";
  /** The command line of a command that changes the key, for the advice if there is no lease. */
  readonly words?: readonly string[];
  readonly isRelease?: boolean;
}

/** How to get a lease: for the one command in `words`, or for the shell. */
export function leaseAdvice(key: string, words: readonly string[] = []): string {
  const flagOf = (word: string) => /^--(?:no-)?([\w-]+)/.exec(word)?.[1] ?? "";
  const isTarget = (word: string) =>
    flagOf(word) === "namespace" || (flagOf(word) !== "json" && flagOf(word) in globalFlags);
  const named = [key.startsWith("-") ? `--key=${key}` : key, ...words.filter(isTarget)];
  const target = shellLine(named) ?? "KEY ...";
  const forShell = `take it first with eval "$(lockd acquire ${target})"`;
  if (words.length === 0) return forShell;
  const rest = words.filter((word) => !isTarget(word) && flagOf(word) !== "key");
  const command = shellLine(rest) ?? `${words[0]} ...`;
  return `${forShell}, or in one step: lockd run ${target} -- lockd ${command}`;
}

/** Key, lease id and token; the transaction id when `txn` says it is needed. */
export function leaseInput(
  flags: LeaseFlags,
  argument: string | undefined,
  options: LeaseInputOptions,
): LeaseAddress {
  const { env, words } = options;
  const address = heldKey(flags, argument, env, words && `: ${leaseAdvice("KEY", words)}`);
  const known = leaseOf(address, env, flags);
  if (known !== undefined && flags.lease === undefined) refuseOtherIsland(known, flags, env);
  const leaseId = firstGiven(
    flags.lease,
    known?.leaseId,
    env.LOCKD_CLIENT_LEASE,
    env.LOCKD_CLIENT_LEASE_ID,
  );
  if (leaseId === undefined) {
    const forced = options.isRelease ? "; to free the key of a dead holder, add --force" : "";
    const advice = leaseAdvice(address.key ?? "KEY", words) + forced;
    throw new UsageError(`--lease is required (or set LOCKD_CLIENT_LEASE): ${advice}`);
  }
  const token = required(
    firstGiven(flags["fencing-token"], known?.token, env.LOCKD_CLIENT_FENCING_TOKEN),
    "fencing-token",
    "LOCKD_CLIENT_FENCING_TOKEN",
  );
  const txnId = firstGiven(flags["txn-id"], env.LOCKD_CLIENT_TXN_ID, env.LOCKD_TXN_ID);
  return {
    ...address,
    leaseId,
    fencingToken: parseWhole(token, "--fencing-token", 1),
    txnId: options.txn === "required" ? required(txnId, "txn-id", "LOCKD_CLIENT_TXN_ID") : txnId,
  };
}

/** The conditions of `--if-version` and `--if-etag`. */
export function casInput(flags: ParsedFlags<typeof casFlags>): CasConditions {
  const version = firstGiven(flags["if-version"]);
  return {
    ifVersion: version === undefined ? undefined : parseWhole(version, "--if-version", 0),
    ifStateEtag: firstGiven(flags["if-etag"]),
  };
}

export type ReadAddress = LeaseAddress & { readonly public?: boolean };

export type ReadFlags = LeaseFlags & Partial<Record<"public" | "quiet", boolean | undefined>>;

/**
 * Calls `read` with the lease if there is one, to see staged changes; otherwise reads the committed
 * state.
 */
type Reader = <T>(lockd: Lockd, read: (address: ReadAddress) => Promise<T>) => Promise<T>;

/** @throws UsageError without a key, or with half of a lease */
export function readerOf(
  flags: ReadFlags,
  argument: string | undefined,
  options: Parameters<typeof leaseInput>[2],
): Reader {
  const { env } = options;
  const address = heldKey(flags, argument, env);
  const committed = { ...address, public: true };
  const listed = leaseOf(address, env, flags)?.leaseId;
  const isNamed = (flags.lease ?? flags["fencing-token"] ?? listed) !== undefined;
  const hasLease = isNamed || firstGiven(env.LOCKD_CLIENT_LEASE, env.LOCKD_CLIENT_LEASE_ID);
  if (flags.public === true || !hasLease) return (_lockd, read) => read(committed);
  const held = leaseInput(flags, argument, options);
  const key = firstGiven(env.LOCKD_CLIENT_KEY) ?? address.key;
  const isSameKey = sameKey(address, { key, namespace: firstGiven(env.LOCKD_CLIENT_NAMESPACE) });
  return async (lockd, read) => {
    try {
      // Try the lease even if the key seems to differ: a script may set the lease's variables
      // without its key.
      return await read(held);
    } catch (error) {
      if (!(error instanceof LeaseLostError) || isNamed) throw error;
      const namesKey = (argument ?? flags.key) !== undefined;
      if (isSameKey && (!namesKey || error.code !== "lease_required")) throw error;
      const status = await lockd.status(held).catch(() => undefined);
      if (isSameKey && !wasReleased(status, held, env)) throw error;
      // The shell has the key without knowing its lease, as after a child's acquire.
      if (status?.held && held.txnId !== undefined && status.txnId === held.txnId) throw error;
      // Warn even with --quiet: somebody else may have released the lease while the script goes on.
      if (isSameKey) note("the lease was released; this is what is committed");
      else if (flags.quiet !== true)
        note(`no lease of ${address.key} is at hand; this is what is committed`);
      return await read(committed);
    }
  };
}

/**
 * True if the lease was released, which leaves its variables in the shell. A lease that expired or
 * was taken over does not count, because its holder must get an error.
 */
function wasReleased(
  status: StatusResult | undefined,
  lease: LeaseAddress,
  env: NodeJS.ProcessEnv,
) {
  if (status?.held !== false || status.fencingToken !== lease.fencingToken) return false;
  return (status.updatedAtUnix ?? Infinity) < Number(env.LOCKD_CLIENT_EXPIRES_UNIX);
}
