/**
 * The leases that a shell or a command holds besides that of `LOCKD_CLIENT_LEASE`.
 * `LOCKD_CLIENT_LEASES` lists them as `NAMESPACE:KEY:LEASE:TOKEN`, separated by spaces. In a
 * distributed transaction `:TXN:ENDPOINTS:ISLAND` follows. Key, endpoints and island are
 * percent-encoded.
 */

import type { AcquireResult, KeyAddress } from "../../api/keys.ts";
import { acquiredKey, normalizeKey } from "../../api/names.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { UsageError } from "../../api/usage-error.ts";
import { shellWord } from "../../platform/text.ts";
import type { Mode } from "../connection/mode.ts";

type Env = NodeJS.ProcessEnv;

export const leasesVariable = "LOCKD_CLIENT_LEASES";

export interface ListedLease {
  readonly namespace: string;
  readonly key: string;
  readonly leaseId: string | undefined;
  readonly token: string | undefined;
  /** The endpoints and the name of its island; empty where they are not known or do not matter. */
  readonly server: string;
  readonly name: string;
  readonly entry: string;
}

/** The flags that choose an island, as parsed: with the environment's values. */
export type IslandFlags = Partial<Record<"server" | "island" | "context", string | undefined>>;

/** One entry of the list. `mode` is passed in a distributed transaction. */
export function leaseEntry(lease: AcquireResult, mode?: Mode, name?: string): string {
  const key = encodeURIComponent(lease.key).replaceAll("%2F", "/");
  const fields = [lease.namespace, key, lease.leaseId, lease.fencingToken];
  if (mode === undefined) return fields.join(":");
  const target = mode.kind === "server" ? [mode.endpoints, name ?? mode.island ?? ""] : ["", name];
  return [...fields, lease.txnId, ...target.map((text = "") => encodeURIComponent(text))].join(":");
}

/**
 * Parses the list, skipping the leases of an earlier transaction, which a shell may still export.
 */
export function listedLeases(env: Env): readonly ListedLease[] {
  const decoded = (text = ""): string => orUndefined(() => decodeURIComponent(text)) ?? "";
  return (env[leasesVariable] ?? "").split(" ").flatMap((entry) => {
    const [namespace = "", key, leaseId, token, txnId, server, name] = entry.split(":");
    if (key === undefined || (txnId !== undefined && txnId !== env.LOCKD_CLIENT_TXN_ID)) return [];
    const target = { server: decoded(server), name: decoded(name) };
    return [{ namespace, key: decoded(key), leaseId, token, ...target, entry }];
  });
}

/** Whether a lease is on the island that the command line names; undefined if it names none. */
function isNamed(lease: ListedLease, flags: IslandFlags, env: Env): boolean | undefined {
  const { server, island, context } = flags;
  if (server !== undefined && server !== env.LOCKD_CLIENT_SERVER) return lease.server === server;
  if (island !== undefined && island !== env.LOCKD_CLIENT_ISLAND) return lease.name === island;
  if (context !== undefined && context !== env.LOCKD_CONTEXT) return lease.name === context;
  return undefined;
}

/**
 * The one lease on the island that the command line names, which then needs no `--key`.
 * @throws UsageError when there are several, and the environment's key is none of them
 */
export function leaseOfIsland(flags: IslandFlags, env: Env): ListedLease | undefined {
  const there = listedLeases(env).filter((one) => one.server !== "" && isNamed(one, flags, env));
  if (there.length <= 1) return there[0];
  if (there.some(({ leaseId }) => leaseId === env.LOCKD_CLIENT_LEASE)) return undefined;
  const keys = there.map(({ key }) => key).join(", ");
  throw new UsageError(`several keys are held on that island (${keys}); name one with --key`);
}

/** The leases of a key, in any spelling that may mean it. */
export function leasesOfKey<Lease extends Pick<ListedLease, "namespace" | "key">>(
  leases: readonly Lease[],
  { namespace = "default", key = "" }: KeyAddress,
): readonly Lease[] {
  const listed = leases.filter((one) => one.namespace === namespace.toLowerCase());
  // An invalid key matches none, and is left for the store to refuse.
  const wanted = orUndefined(() => [key, acquiredKey({ namespace, key })]) ?? [];
  const named = (text: string, keepsCase: boolean): readonly Lease[] => {
    const name = orUndefined(() => normalizeKey(text, keepsCase));
    return listed.filter(
      (one) => name && orUndefined(() => normalizeKey(one.key, keepsCase)) === name,
    );
  };
  // Only the store knows whether the namespace folds keys. It refuses the lease of another key.
  const tried = [true, false].flatMap((keepsCase) => wanted.map((text) => named(text, keepsCase)));
  return tried.find((found) => found.length > 0) ?? [];
}

/** This key's lease: on the island that the command uses, or else on any. */
export function leaseOf(
  address: KeyAddress,
  env: Env,
  flags: IslandFlags = {},
): ListedLease | undefined {
  const all = leasesOfKey(listedLeases(env), address);
  const isHere = (one: ListedLease): boolean =>
    isNamed(one, flags, env) ?? one.server === (env.LOCKD_CLIENT_SERVER ?? "");
  // A lease whose island was reached by endpoint has no name, and may be on the island that is
  // named now.
  return all.find(isHere) ?? all.find(({ name }) => name === "") ?? all[0];
}

/** @throws UsageError when the command is about to use the lease on another island than its own */
export function refuseOtherIsland(lease: ListedLease, flags: IslandFlags, env: Env): void {
  const { key, server, name } = lease;
  if (server === "" || server === env.LOCKD_CLIENT_SERVER) return;
  if (isNamed(lease, flags, env) !== undefined) return;
  const flag = name === "" ? `--server ${shellWord(server)}` : `--island ${shellWord(name)}`;
  throw new UsageError(`${key} is held on another island; add ${flag}`);
}
