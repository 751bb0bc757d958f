/** The parts of `lockd txn commit` that concern other islands. They are loaded only when needed. */
import { LockdError } from "../../../api/errors.ts";
import type { LockdCall } from "../../../api/lockd.ts";
import type { DecideRequest, TxnParticipant, TxnResult } from "../../../api/transactions.ts";
import type { Connection } from "../../../cli/connection/connect.ts";
import type { TxnConnection } from "../../../cli/txn/txn-cluster.ts";
import { connectPeer } from "./cluster-servers.ts";
import { IslandNames, islandsByName } from "./island-names.ts";

/** Replaces what follows each `@` with a backend hash. @throws UsageError */
export async function withHashes(
  { input, connection: { lockd, mode } }: TxnConnection,
  participants: readonly TxnParticipant[],
): Promise<readonly TxnParticipant[]> {
  // The names are optional here, and the registry is closed to plain clients.
  const status = await lockd.islands.status({}).catch(() => undefined);
  const isIsland = status?.selfEndpoint !== undefined;
  const registry = isIsland ? await lockd.cluster.registry({}).catch(() => undefined) : undefined;
  const queried = mode.kind === "server" ? mode.endpoints : undefined;
  const names =
    status === undefined
      ? new IslandNames(await islandsByName(input), [])
      : await IslandNames.of(input, { status, queried, others: registry?.backends ?? [] });
  const hashes = new Map<string | undefined, string>();
  for (const text of new Set(participants.flatMap(({ backendHash }) => backendHash ?? []))) {
    const hash = await names.find(text, input);
    // A mistyped name would become a participant that no outcome can ever reach.
    const isTypo =
      hash === undefined && (isIsland || names.hasNames) && !/^[\da-f]{64}$/.test(text);
    if (isTypo) throw names.unknown(text);
    hashes.set(text, hash ?? text);
  }
  return participants.map((one) => ({ ...one, backendHash: hashes.get(one.backendHash) }));
}

/**
 * Sends a decision to a leader that the server could not reach.
 * @returns undefined if that fails too; the caller then reports the first server's error
 */
export async function decideAtLeader(
  { input, connection }: TxnConnection,
  leader: string,
  request: DecideRequest,
  call: LockdCall,
): Promise<TxnResult | undefined> {
  let peer: Connection | undefined;
  try {
    // The leader is on another island. So each participant must name its island, and the id must
    // not be taken for one of the leader's local transactions.
    const { backendHash: here } = await connection.lockd.islands.status({}, call);
    const participants = request.participants?.map((one) => {
      return { ...one, backendHash: one.backendHash ?? here };
    });
    peer = await connectPeer(input, connection, leader);
    return await peer.lockd.transactions.decide(
      { ...request, participants, txnLocal: false },
      call,
    );
  } catch (error) {
    const isFinal = /^(interrupted|txn_fanout_failed)$/;
    if (error instanceof LockdError && !isFinal.test(error.code)) return undefined;
    throw error;
  } finally {
    await peer?.lockd.close();
  }
}
