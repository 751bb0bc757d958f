/**
 * Only the leader is told who takes part in a transaction. An island that coordinates by itself
 * asks the other islands instead.
 */
import { txnCalls } from "../../../../api/operations/transactions.ts";
import type { DecisionRequest } from "../../../../engine/transactions/decide/decision-recorder.ts";
import type { Participant, TxnRecord } from "../../../../engine/transactions/txn-record.ts";
import { requireRights, rightsFor } from "../../../../engine/transactions/txn-rights.ts";
import type { Island } from "../consensus/island.ts";

type RemoteParts = Pick<TxnRecord, "participants" | "expiresAtMs">;

/**
 * The participants on the other islands that respond, and their latest deadline. An island that is
 * missed gets the outcome with the next votes, or asks for it.
 * @throws namespace_forbidden unless the caller has rights for all of these participants
 */
export async function remoteParts(
  island: Pick<Island, "backendHash" | "config" | "directory" | "detector">,
  { txnId, caller }: Pick<DecisionRequest, "txnId" | "caller">,
): Promise<RemoteParts> {
  const { directory, detector } = island;
  const { clusterId, islands = [] } = island.config ?? {};
  const ask = async (backendHash: string): Promise<readonly RemoteParts[]> => {
    const [endpoint] = directory.endpointsOf(backendHash);
    if (backendHash === island.backendHash || endpoint === undefined) return [];
    detector.monitor(endpoint);
    if (detector.isSilent(endpoint)) return [];
    const call = directory.callIsland(backendHash, txnCalls.explain, { txnId, clusterId });
    const found = await detector.waitFor(endpoint, call).catch(() => undefined);
    if (found?.state !== "pending") return [];
    const participants = found.participants
      .filter(({ now }) => now !== "elsewhere")
      .map(({ namespace, key, now }): Participant => {
        const staged = now === "staged" ? { staged: true as const } : {};
        return { backendHash, namespace, key, applied: false, ...staged };
      });
    return [{ participants, expiresAtMs: found.expiresAtUnix * 1000 }];
  };
  const parts = (await Promise.all(islands.map(ask))).flat();
  const participants = parts.flatMap((part) => part.participants);
  if (caller !== undefined) requireRights(caller, txnId, rightsFor(participants));
  return { participants, expiresAtMs: Math.max(0, ...parts.map((part) => part.expiresAtMs)) };
}
