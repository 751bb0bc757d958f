/** The port through which the `txn` commands reach the other islands of a transaction. */
import type { LockdCall } from "../../api/lockd.ts";
import type { DecideRequest, TxnParticipant, TxnResult } from "../../api/transactions.ts";
import type { Connection } from "../connection/connect.ts";
import type { ConnectInput } from "../connection/mode.ts";

/** The connection of a `txn` command, and the flags that chose it. */
export interface TxnConnection {
  readonly input: ConnectInput;
  readonly connection: Connection;
}

export interface TxnTarget extends TxnConnection {
  readonly cluster: TxnCluster;
}

/** A transaction on a single store calls none of these. */
export interface TxnCluster {
  /** Replaces what follows each `@` with a backend hash. @throws UsageError */
  withHashes(
    from: TxnConnection,
    participants: readonly TxnParticipant[],
  ): Promise<readonly TxnParticipant[]>;
  /** Sends a decision to a leader that the server could not reach; undefined if that fails too. */
  decideAtLeader(
    from: TxnConnection,
    leader: string,
    request: DecideRequest,
    call: LockdCall,
  ): Promise<TxnResult | undefined>;
  /** Undefined if the server does not tell them. Never rejects. */
  names(from: TxnConnection): Promise<IslandLabels | undefined>;
}

/** The names by which the user knows the islands. */
export interface IslandLabels {
  /** The name, or else the beginning of the hash. */
  label(backendHash: string): string;
  /** Replaces the hashes and endpoints in a server's message by names. */
  inText(text: string): string;
}
