/** What a command checks before it adds a key or a message to another's transaction. */
import { LockdConfigError } from "../../api/errors.ts";
import type { LockdCall } from "../../api/lockd.ts";
import type { Connection, Mode } from "../connection/connect.ts";
import { firstGiven } from "../lease/lease-input.ts";
import { note } from "../output/output.ts";
import { withoutSecrets, withoutToken } from "../../platform/text.ts";
import { holderOf, ownClusterVariable, ownTxnId } from "../run/own-transaction.ts";
import { UsageError } from "../../api/usage-error.ts";
import { txnClusterVariable, txnLocalOf } from "./txn-locality.ts";

type Env = NodeJS.ProcessEnv;

/** An island, and how another process connects to it. */
export interface IslandPlace {
  readonly backendHash: string;
  /** The values of these flags. */
  readonly server?: string | undefined;
  readonly store?: string | undefined;
  readonly bundle?: string | undefined;
}

export function islandPlace(mode: Mode, backendHash: string): IslandPlace {
  const bundle = mode.variables?.LOCKD_CLIENT_BUNDLE;
  if (mode.kind === "server") return { backendHash, server: mode.endpoints, bundle };
  return { backendHash, store: withoutToken(mode.storeUrl), bundle };
}

export interface Joining {
  /** Undefined for an id of which the environment knows nothing. */
  readonly txnLocal: boolean | undefined;
  /** These two are set in a transaction over islands. */
  readonly island?: IslandPlace;
  readonly clusterId?: string;
}

/**
 * Refuses a store that would take an id over islands for a transaction of its own, and warns of
 * the same for a local id, or refuses it under a run or worker on another island of the cluster.
 * `mayExport` says that the command tells the shell which cluster it met.
 * @throws not_one_cluster, UsageError
 */
export async function joinTxn(
  { lockd, mode }: Pick<Connection, "lockd" | "mode">,
  txnId: string | undefined,
  env: Env,
  { mayExport = false, ...call }: LockdCall & { readonly mayExport?: boolean } = {},
): Promise<Joining> {
  if (txnId === undefined) return { txnLocal: undefined };
  const { txnLocal, begunIn } = kindOf(txnId, env);
  if (txnLocal === true) await checkPlace({ lockd, mode }, txnId, env, call);
  if (txnLocal !== false) return { txnLocal };
  const { OneCluster } = await import("../../client/txn/one-cluster.ts");
  const { RunClock } = await import("../run/leases.ts");
  const member = await new OneCluster(new RunClock()).admit(lockd, call, placeText(mode));
  const { clusterId, backendHash } = member;
  if (begunIn === undefined && !mayExport) {
    throw new UsageError(
      `it is not known in which cluster transaction ${txnId} began; acquire or dequeue in it ` +
        'first, or begin with eval "$(lockd txn begin --islands --island NAME)"',
    );
  }
  if (begunIn !== undefined && begunIn !== clusterId) {
    const text =
      `no transaction over islands: ${placeText(mode)} is not of the cluster in which ${txnId} ` +
      "began; see `lockd tc list` on each";
    throw new LockdConfigError("not_one_cluster", text);
  }
  return { txnLocal, clusterId, island: islandPlace(mode, backendHash) };
}

/** The worker's transaction is known apart from the shell's, which a `lockd run` in it replaces. */
function kindOf(txnId: string, env: Env) {
  if (txnId !== ownTxnId(env)) {
    return { txnLocal: txnLocalOf(txnId, env), begunIn: firstGiven(env[txnClusterVariable]) };
  }
  const begunIn = firstGiven(env[ownClusterVariable]);
  return { txnLocal: begunIn === undefined, begunIn };
}

async function checkPlace(
  { lockd, mode }: Pick<Connection, "lockd" | "mode">,
  txnId: string,
  env: Env,
  call: LockdCall,
): Promise<void> {
  const usual = firstGiven(env.LOCKD_CLIENT_SERVER, env.LOCKD_CLIENT_STORE);
  if (usual === undefined || mode.source.startsWith("LOCKD_CLIENT_")) return;
  const places = (text: string): string[] =>
    text.split(",").map((one) => withoutToken(one.trim()).replace(/^https?:\/\/|\/+$/g, ""));
  const own = places(mode.kind === "server" ? mode.endpoints : mode.storeUrl);
  if (places(usual).some((place) => own.includes(place))) return;
  const holder = holderOf(txnId, env);
  // A server that does not tell is taken for an unrelated one.
  const status = holder && (await lockd.islands.status({}, call).catch(() => undefined));
  const home = status?.islands.find(({ endpoint }) =>
    places(endpoint ?? "").some((place) => place !== "" && places(usual).includes(place)),
  );
  if (home !== undefined && home.backendHash !== status?.backendHash) {
    throw new UsageError(
      `${placeText(mode)} is another island, and the transaction of the ${holder} around this ` +
        `command is local to ${withoutSecrets(usual)}; add --islands to that ${holder}`,
    );
  }
  note(
    `warning: transaction ${txnId} is local to ${withoutSecrets(usual)}; if ${placeText(mode)} ` +
      "is another island, what is done there is committed apart from it; for one outcome use " +
      "lockd txn begin --islands, or --islands of lockd run and lockd work",
  );
}

export function placeText(mode: Mode): string {
  return withoutSecrets(mode.kind === "server" ? mode.endpoints : mode.storeUrl);
}
