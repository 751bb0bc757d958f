/** Whose view a read gets: the holder's where a lease of the key is at hand, else everybody's. */
import { LeaseLostError } from "../../api/errors.ts";
import type { LeaseAddress, StatusResult } from "../../api/keys.ts";
import type { Lockd } from "../../api/lockd.ts";
import { sameKey } from "../../api/names.ts";
import { firstGiven } from "../../platform/values.ts";
import { note } from "../output/output.ts";
import { heldKey, type LeaseFlags, leaseInput } from "./lease-input.ts";
import { leaseOf } from "./listed-leases.ts";

type ReadFlags = LeaseFlags & Partial<Record<"public" | "quiet", boolean | undefined>>;

/** Calls `read` with the address of that view. */
type Reader = <T>(
  lockd: Lockd,
  read: (address: LeaseAddress & { readonly public?: boolean }) => Promise<T>,
) => Promise<T>;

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
      // Also for what seems another key: a script may set a lease's variables and not its key.
      return await read(held);
    } catch (error) {
      if (!(error instanceof LeaseLostError) || isNamed) throw error;
      const namesKey = (argument ?? flags.key) !== undefined;
      if (isSameKey && (!namesKey || error.code !== "lease_required")) throw error;
      const status = await lockd.status(held).catch(() => undefined);
      if (isSameKey && !wasReleased(status, held, env)) throw error;
      // The shell holds the key, and a later acquire has replaced the variables of its lease.
      if (status?.held && held.txnId !== undefined && status.txnId === held.txnId) throw error;
      // Also with --quiet: somebody else may have released it, while the script goes on.
      if (isSameKey) note("the lease was released; this is what is committed");
      else if (flags.quiet !== true)
        note(`no lease of ${address.key} is at hand; this is what is committed`);
      return await read(committed);
    }
  };
}

/**
 * A shell goes on exporting a lease that it has released. One that expired or was taken over is
 * another matter: its holder has to learn of that.
 */
function wasReleased(
  status: StatusResult | undefined,
  lease: LeaseAddress,
  env: NodeJS.ProcessEnv,
) {
  if (status?.held !== false || status.fencingToken !== lease.fencingToken) return false;
  return (status.updatedAtUnix ?? Infinity) < Number(env.LOCKD_CLIENT_EXPIRES_UNIX);
}
