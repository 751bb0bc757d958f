import type { AcquireResult } from "../../api/lockd.ts";
import { reasonOf } from "../../api/usage-error.ts";
import type { OnIsland } from "../../runner/txn/keys-file.ts";
import { recordKey } from "../../runner/txn/nested-commands.ts";
import { note } from "../output/output.ts";

export { txnState } from "../../client/txn/by-id.ts";
export type { OnIsland } from "../../runner/txn/keys-file.ts";
export {
  noteIsland,
  noteReleased,
  noteRollback,
  ownLease,
  ownTxnId,
  refuseOwnKeys,
  refuseToDecide,
} from "../../runner/txn/nested-commands.ts";

/** Records a lease of the enclosing transaction, so that it is renewed while the command runs. */
export async function noteOwnKey(
  lease: AcquireResult & OnIsland,
  ttlSeconds: number,
  env: NodeJS.ProcessEnv,
): Promise<void> {
  await recordKey(lease, ttlSeconds, env).catch((error: unknown) => {
    note(`the lease of ${lease.key} is not renewed for this command: ${reasonOf(error)}`);
  });
}
