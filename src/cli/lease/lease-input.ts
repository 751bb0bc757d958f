import type { CasConditions, KeyAddress, LeaseAddress } from "../../api/keys.ts";
import { UsageError } from "../../api/usage-error.ts";
import { firstGiven, parseWhole } from "../../platform/values.ts";
import type { casFlags, Given, keyFlags, leaseFlags } from "../flags.ts";
import { type IslandFlags, leaseOf, leaseOfIsland, refuseElsewhere } from "./listed-leases.ts";

type Env = NodeJS.ProcessEnv;

type KeyInput = Given<typeof keyFlags>;
export type LeaseFlags = Given<typeof leaseFlags> & IslandFlags;

function required(value: string | undefined, flag: string, variable: string): string {
  if (value !== undefined) return value;
  throw new UsageError(`--${flag} is required (or set ${variable})`);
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
export function keyInput(flags: KeyInput, argument: string | undefined, env: Env): KeyAddress {
  const given = typedKey(flags, argument);
  const key = required(firstGiven(given, env.LOCKD_CLIENT_KEY), "key", "LOCKD_CLIENT_KEY");
  return { key, namespace: firstGiven(flags.namespace) };
}

/** As `keyInput`; an island on which one key is held stands for that key. */
export function heldKey(flags: LeaseFlags, argument: string | undefined, env: Env): KeyAddress {
  const only = typedKey(flags, argument) === undefined ? leaseOfIsland(flags, env) : undefined;
  if (only === undefined) return keyInput(flags, argument, env);
  return { namespace: only.namespace, key: only.key };
}

interface LeaseInputOptions {
  readonly env: Env;
  readonly txn: "required" | "optional";
}

/** Key, lease id and token; the transaction id when `txn` says it is needed. */
export function leaseInput(
  flags: LeaseFlags,
  argument: string | undefined,
  options: LeaseInputOptions,
): LeaseAddress {
  const { env } = options;
  const address = heldKey(flags, argument, env);
  const known = leaseOf(address, env, flags);
  if (known !== undefined && flags.lease === undefined) refuseElsewhere(known, flags, env);
  const leaseId = firstGiven(
    flags.lease,
    known?.leaseId,
    env.LOCKD_CLIENT_LEASE,
    env.LOCKD_CLIENT_LEASE_ID,
  );
  if (leaseId === undefined) {
    const first = "--lease is required (or set LOCKD_CLIENT_LEASE): take it first with ";
    throw new UsageError(`${first}eval "$(lockd acquire ${address.key})"`);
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
export function casInput(flags: Given<typeof casFlags>): CasConditions {
  const version = firstGiven(flags["if-version"]);
  return {
    ifVersion: version === undefined ? undefined : parseWhole(version, "--if-version", 0),
    ifStateEtag: firstGiven(flags["if-etag"]),
  };
}

// Forwarding

export { keyName, sameKey } from "../../api/names.ts";
export { firstGiven } from "../../platform/values.ts";
