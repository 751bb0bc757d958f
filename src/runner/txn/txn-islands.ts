/** The islands on which `lockd run` or `lockd work` holds keys for its transactions. */

import assert from "node:assert";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { naming } from "../../features/islands/client/cluster-islands.ts";
import { type ClusterMember, OneCluster } from "../../features/islands/client/one-cluster.ts";
import { RunClock } from "../fencing/deadlines.ts";
import type { IslandAddress } from "./keys-file.ts";

/** A connection to a store that may turn out to be an island. */
export interface StoreConnection {
  readonly lockd: Lockd;
  /** Names the store in errors. */
  readonly label: string;
  readonly address: Omit<IslandAddress, "backendHash">;
}

/** How the runner connects to islands. Its caller closes the connections. */
export interface IslandConnector {
  /** The connection that the command was started with. */
  readonly home: StoreConnection;
  /** @throws UsageError for an unknown name */
  connectByName(name: string): Promise<StoreConnection>;
  connectByAddress(address: IslandAddress): Promise<Lockd>;
  /** The home island with a TC client bundle; undefined without such a bundle. Never rejects. */
  connectAsCoordinator(): Promise<Lockd | undefined>;
}

/** An island that is known to belong to the transaction's cluster. */
export interface TxnIsland {
  readonly lockd: Lockd;
  readonly member: ClusterMember;
  readonly address: IslandAddress;
}

export class TxnIslands {
  readonly #connector: IslandConnector;
  readonly #cluster = new OneCluster(new RunClock());
  /** By backend hash. */
  readonly #clients = new Map<string, Promise<Lockd>>();
  #coordinator: Promise<Lockd | undefined> | undefined;
  #home: TxnIsland | undefined;

  constructor(connector: IslandConnector) {
    this.#connector = connector;
  }

  get home(): TxnIsland {
    assert(this.#home !== undefined, "the home island is admitted before a transaction begins");
    return this.#home;
  }

  /**
   * Checks that the home store and the named ones are islands of one cluster.
   * @returns the named islands @throws UsageError for an unknown name, not_one_cluster
   */
  async admit(names: readonly string[], call: LockdCall): Promise<ReadonlyMap<string, TxnIsland>> {
    const connections = new Map<string, StoreConnection>();
    for (const name of new Set(names)) {
      connections.set(name, await this.#connector.connectByName(name));
    }
    this.#home = await this.#admit(this.#connector.home, call);
    const islands = new Map<string, TxnIsland>();
    for (const [name, store] of connections) {
      islands.set(name, await this.#admit(store, call).catch(naming(name)));
    }
    return islands;
  }

  /** The client of an island that was admitted here, or by a nested command. */
  clientOf(address: IslandAddress): Promise<Lockd> {
    const { backendHash } = address;
    const known = this.#clients.get(backendHash);
    if (known !== undefined) return known;
    const connecting = this.#connector.connectByAddress(address);
    this.#clients.set(backendHash, connecting);
    connecting.catch(() => this.#clients.delete(backendHash));
    return connecting;
  }

  /** A client of the home island that may decide distributed transactions, if there is one. */
  coordinator(): Promise<Lockd | undefined> {
    this.#coordinator ??= this.#connector.connectAsCoordinator();
    return this.#coordinator;
  }

  async #admit({ lockd, label, address }: StoreConnection, call: LockdCall): Promise<TxnIsland> {
    const member = await this.#cluster.admit(lockd, call, label);
    const { backendHash } = member;
    if (!this.#clients.has(backendHash)) this.#clients.set(backendHash, Promise.resolve(lockd));
    return { lockd, member, address: { backendHash, ...address } };
  }
}
