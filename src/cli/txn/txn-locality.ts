/** Whether the transaction of a shell belongs to one island, or reaches over several. */
import { firstGiven } from "../lease/lease-input.ts";

/** Set beside `LOCKD_CLIENT_TXN_ID` when that transaction reaches over islands. */
export const txnIslandsVariable = "LOCKD_CLIENT_TXN_ISLANDS";

/**
 * What a command says as `txnLocal`. Only the environment's id is known to be one or the other; a
 * typed id is taken as the island knows it.
 * @param typed the id as given by argument or flag
 */
export function txnLocalOf(typed: string | undefined, env: NodeJS.ProcessEnv): boolean | undefined {
  if (firstGiven(typed) !== undefined) return undefined;
  if (firstGiven(env.LOCKD_CLIENT_TXN_ID, env.LOCKD_TXN_ID) === undefined) return undefined;
  return /^(|0|false)$/i.test(env[txnIslandsVariable]?.trim() ?? "");
}
