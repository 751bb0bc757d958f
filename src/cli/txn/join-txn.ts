/** The checks of a command that adds a key or a message to a transaction that began elsewhere. */
import { LockdConfigError } from "../../api/errors.ts";
import type { LockdCall } from "../../api/lockd.ts";
import { UsageError } from "../../api/usage-error.ts";
import { isPostgresUrl } from "../../platform/postgres-url.ts";
import { withoutSecrets, withoutToken } from "../../platform/text.ts";
import { firstGiven } from "../../platform/values.ts";
import type { IslandAddress } from "../../runner/txn/keys-file.ts";
import { holderOf, workerClusterVariable, workerTxnId } from "../../runner/txn/nested-commands.ts";
import type { Connection } from "../connection/connect.ts";
import type { Mode } from "../connection/mode.ts";
import { orUnknown } from "../lease/earlier-store.ts";
import { note } from "../output/output.ts";
import { Shell } from "../shell/shell.ts";
import { openBegunTxn, txnLocation } from "../shell/shell-rules.ts";
import { txnClusterVariable, txnLocalOf } from "./txn-locality.ts";

type Env = NodeJS.ProcessEnv;

/** The values of the flags with which another process connects to this store. */
export function islandAddressOf(mode: Mode): Omit<IslandAddress, "backendHash"> {
  const bundle = mode.variables?.LOCKD_CLIENT_BUNDLE;
  if (mode.kind === "server") return { server: mode.endpoints, bundle };
  return { store: withoutToken(mode.storeUrl), bundle };
}

export interface JoinResult {
  /** Undefined for an id of which the environment knows nothing. */
  readonly txnLocal: boolean | undefined;
  /** `island` and `clusterId` are set in a distributed transaction. */
  readonly island?: IslandAddress;
  readonly clusterId?: string;
}

/**
 * Checks that this store can take part in the transaction; any other would treat the id as a
 * separate transaction of its own.
 * - A distributed transaction refuses a store outside its cluster.
 * - A local transaction warns of another store. Inside `lockd run` or `lockd work`, and after
 *   `txn begin`, it refuses another island of the cluster.
 *
 * `mayExport` says that the command exports the cluster's id to the shell.
 * @throws not_one_cluster, UsageError
 */
export async function joinTxn(
  { lockd, mode, clusterMember }: Pick<Connection, "lockd" | "mode" | "clusterMember">,
  txnId: string | undefined,
  env: Env,
  { mayExport = false, ...call }: LockdCall & { readonly mayExport?: boolean } = {},
): Promise<JoinResult> {
  if (txnId === undefined) return { txnLocal: undefined };
  const { txnLocal, begunIn } = kindOf(txnId, env);
  if (txnLocal === true) await checkSameStore({ lockd, mode }, txnId, env, call);
  if (txnLocal === undefined) await checkNamedStore({ lockd, mode }, txnId, env, call);
  if (txnLocal !== false) return { txnLocal };
  const { clusterId, backendHash } = await clusterMember(call, labelOf(mode));
  if (begunIn === undefined && !mayExport) {
    throw new UsageError(
      `it is not known in which cluster transaction ${txnId} began; acquire or dequeue in it ` +
        'first, or begin with eval "$(lockd txn begin --islands --island NAME)"',
    );
  }
  if (begunIn !== undefined && begunIn !== clusterId) {
    const text =
      `no transaction over islands: ${labelOf(mode)} is not of the cluster in which ${txnId} ` +
      "began; see `lockd tc list` on each";
    throw new LockdConfigError("not_one_cluster", text);
  }
  return { txnLocal, clusterId, island: { backendHash, ...islandAddressOf(mode) } };
}

/**
 * The worker's transaction has variables of its own, because a nested `lockd run` replaces the
 * shell's.
 */
function kindOf(txnId: string, env: Env) {
  if (txnId !== workerTxnId(env)) {
    return { txnLocal: txnLocalOf(txnId, env), begunIn: firstGiven(env[txnClusterVariable]) };
  }
  const begunIn = firstGiven(env[workerClusterVariable]);
  return { txnLocal: begunIn === undefined, begunIn };
}

async function checkSameStore(
  { lockd, mode }: Pick<Connection, "lockd" | "mode">,
  txnId: string,
  env: Env,
  call: LockdCall,
): Promise<void> {
  const shell = new Shell(env);
  const holder = holderOf(txnId, env);
  const isBegun = holder === undefined && txnId === openBegunTxn(shell);
  // The environment's server may be a leftover of a lease from before the transaction.
  const begunAt = isBegun ? txnLocation(shell, txnId) : undefined;
  const isExported = mode.source.startsWith("LOCKD_CLIENT_");
  const usual = begunAt ?? firstGiven(env.LOCKD_CLIENT_SERVER, env.LOCKD_CLIENT_STORE);
  if (usual === undefined || (begunAt === undefined ? isExported : usual === labelOf(mode))) return;
  // The commas in a URL of PostgreSQL separate the hosts of one store.
  const addresses = (text: string): string[] =>
    (isPostgresUrl(text) ? [text] : text.split(",")).map((one) =>
      withoutToken(one.trim()).replace(/^https?:\/\/|\/+$/g, ""),
    );
  const own = addresses(mode.kind === "server" ? mode.endpoints : mode.storeUrl);
  if (addresses(usual).some((address) => own.includes(address))) return;
  // A server that does not report its islands counts as unrelated.
  const mayRefuse = (holder ?? begunAt) !== undefined;
  const status = mayRefuse
    ? await lockd.islands.status({}, call).catch(() => undefined)
    : undefined;
  const home = status?.islands.find(({ endpoint }) =>
    addresses(endpoint ?? "").some(
      (address) => address !== "" && addresses(usual).includes(address),
    ),
  );
  if (home !== undefined && home.backendHash !== status?.backendHash) {
    const txn = holder
      ? `the transaction of the ${holder} around this command`
      : `transaction ${txnId}`;
    const cure = holder
      ? `add --islands to that ${holder}`
      : "begin it with lockd txn begin --islands";
    const cause = `${txn} is local to ${withoutSecrets(usual)}`;
    throw new UsageError(`${labelOf(mode)} is another island, and ${cause}; ${cure}`);
  }
  warnOfOtherStore(txnId, usual, mode);
}

/** An id that only a flag names may span the islands of a cluster, but no stores outside one. */
async function checkNamedStore(
  { lockd, mode }: Pick<Connection, "lockd" | "mode">,
  txnId: string,
  env: Env,
  call: LockdCall,
): Promise<void> {
  const { start, staged, heldAt } = new Shell(env).history(txnId);
  const usual = staged[0]?.location ?? [...heldAt.values()][0];
  if (start?.command !== "begin" || usual === undefined || usual === labelOf(mode)) return;
  const status = await orUnknown(lockd.islands.status({}, call));
  if (status?.selfEndpoint === undefined) warnOfOtherStore(txnId, usual, mode);
}

function warnOfOtherStore(txnId: string, usual: string, mode: Mode): void {
  note(
    `warning: transaction ${txnId} is local to ${withoutSecrets(usual)}; if ${labelOf(mode)} ` +
      "is another island, what is done there is committed apart from it; for one outcome use " +
      "lockd txn begin --islands, or --islands of lockd run and lockd work",
  );
}

/** Names the store or server in messages. */
export function labelOf(mode: Mode): string {
  return withoutSecrets(mode.kind === "server" ? mode.endpoints : mode.storeUrl);
}
