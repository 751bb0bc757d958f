/** The variables that say whether a shell's transaction is local or distributed. */
import { firstGiven } from "../../platform/values.ts";

/** Set beside `LOCKD_CLIENT_TXN_ID` when that transaction is distributed. */
export const txnIslandsVariable = "LOCKD_CLIENT_TXN_ISLANDS";

/** The cluster in which that transaction began. */
export const txnClusterVariable = "LOCKD_CLIENT_TXN_CLUSTER";

/**
 * The value of `txnIslandsVariable` for an id from elsewhere, which may be local or distributed.
 */
export const eitherKind = "auto";

/**
 * The `txnLocal` of a command's requests. It is known only for the environment's id; for any other
 * id it is undefined, and the island decides.
 * @param typed the id from an argument or flag
 */
export function txnLocalOf(typed: string | undefined, env: NodeJS.ProcessEnv): boolean | undefined {
  const ofShell = firstGiven(env.LOCKD_CLIENT_TXN_ID, env.LOCKD_TXN_ID);
  if (ofShell === undefined || firstGiven(typed, ofShell) !== ofShell) return undefined;
  const kind = env[txnIslandsVariable]?.trim() ?? "";
  return kind === eitherKind ? undefined : /^(|0|false)$/i.test(kind);
}
