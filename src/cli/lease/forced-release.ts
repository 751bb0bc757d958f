/** Takes a lease from its holder: `lockd release --force`. */
import { failure } from "../../api/errors.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { UsageError } from "../../api/usage-error.ts";
import { plainText } from "../../platform/text.ts";
import { firstGiven } from "../../platform/values.ts";
import type { destructiveFlags, Given } from "../flags.ts";
import { note } from "../output/output.ts";
import { nameOf, namesText } from "../txn/txn-output.ts";
import { forcibleLease } from "./forcible-lease.ts";
import { type LeaseFlags, typedKey } from "./lease-input.ts";
import { wouldRelease } from "./release.ts";

type ForceFlags = LeaseFlags & Given<typeof destructiveFlags> & { readonly output: string };

/**
 * The key's lease, once the user has agreed to end it; undefined if nobody holds the key.
 * @throws UsageError without consent, txn_pending
 */
export async function leaseToForce(
  lockd: Lockd,
  flags: ForceFlags,
  argument: string | undefined,
  call: LockdCall,
) {
  // The shell's own key and lease play no part: its variables must not choose whose lease ends.
  const given = typedKey(flags, argument);
  if (given === undefined) throw new UsageError("--force needs the key: lockd release KEY --force");
  if ((flags.lease ?? flags["fencing-token"] ?? flags["txn-id"]) !== undefined) {
    throw new UsageError("--force ends whichever lease the key has; to end one, use --rollback");
  }
  if (flags.output === "env") throw new UsageError("--force has no variables to unset");
  const status = await lockd.status({ key: given, namespace: firstGiven(flags.namespace) }, call);
  const name = plainText(`${status.namespace}/${status.key}`);
  if (!status.held) {
    note(`nobody holds ${name}`);
    return undefined;
  }
  const lease = forcibleLease(status);
  if (typeof lease === "string") throw failure("txn_pending", lease);
  const { namespace, key, leaseId, txnId, fencingToken, owner } = lease;
  const request = { namespace, key, leaseId, txnId, fencingToken, rollback: true };
  note(`${name} is held by ${plainText(owner)} (token ${fencingToken})`);
  if (flags.yes || flags["dry-run"]) return request;
  const { participants } = await wouldRelease(lockd, request, call);
  const others = participants.filter((one) => nameOf(one) !== nameOf(lease));
  if (others.length > 0) note(`its transaction would be rolled back too: ${namesText(others)}`);
  const { confirm } = await import("../input/prompt.ts");
  await confirm("Release it, and throw away what it staged? Its holder is not stopped.", false);
  return request;
}
