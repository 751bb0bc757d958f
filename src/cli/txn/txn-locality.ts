/** Whether the transaction of a shell belongs to one island, or reaches over several. */
import { firstGiven } from "../../platform/values.ts";

/** Set beside `LOCKD_CLIENT_TXN_ID` when that transaction reaches over islands. */
export const txnIslandsVariable = "LOCKD_CLIENT_TXN_ISLANDS";

/** The cluster in which that transaction began. */
export const txnClusterVariable = "LOCKD_CLIENT_TXN_CLUSTER";

/** The value of `txnIslandsVariable` beside an id that came from elsewhere, and may be either. */
export const eitherKind = "auto";

/**
 * What a command says as `txnLocal`. Only the environment's id is known to be one or the other; any
 * other is taken as the island knows it.
 * @param typed the id as given by argument or flag
 */
export function txnLocalOf(typed: string | undefined, env: NodeJS.ProcessEnv): boolean | undefined {
  const ofShell = firstGiven(env.LOCKD_CLIENT_TXN_ID, env.LOCKD_TXN_ID);
  if (ofShell === undefined || firstGiven(typed, ofShell) !== ofShell) return undefined;
  const kind = env[txnIslandsVariable]?.trim() ?? "";
  return kind === eitherKind ? undefined : /^(|0|false)$/i.test(kind);
}
