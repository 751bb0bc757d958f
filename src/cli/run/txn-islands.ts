/** The islands on which `lockd run` or `lockd work` holds keys for its transactions. */
import assert from "node:assert";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { type ClusterMember, OneCluster } from "../../client/txn/one-cluster.ts";
import { type ConnectInput, type Connection, connect } from "../connection/connect.ts";
import { connectIsland } from "../connection/named-islands.ts";
import { type IslandPlace, islandPlace, placeText } from "../txn/join-txn.ts";
import { RunClock } from "./leases.ts";
import type { RunKey } from "./run-plan.ts";

export interface TxnIsland extends Pick<Connection, "lockd" | "mode"> {
  readonly member: ClusterMember;
  readonly place: IslandPlace;
}

export class TxnIslands {
  readonly #own: Connection;
  readonly #input: ConnectInput;
  readonly #cluster = new OneCluster(new RunClock());
  /** By backend hash. */
  readonly #reached = new Map<string, Promise<Lockd>>();
  readonly #opened: Connection[] = [];
  #coordinator: Promise<Lockd | undefined> | undefined;
  #home: TxnIsland | undefined;

  /** `own` is the command's connection, which stays its to close. */
  constructor(own: Connection, input: ConnectInput) {
    this.#own = own;
    this.#input = input;
  }

  /** The island of the command's own connection. */
  get home(): TxnIsland {
    assert(this.#home !== undefined, "the own island is admitted before a transaction begins");
    return this.#home;
  }

  /** @throws not_one_cluster when the command's own store is no island */
  async admitHome(call: LockdCall): Promise<TxnIsland> {
    this.#home = await this.#admit(this.#own, call);
    return this.#home;
  }

  /** The keys, each with its island. @throws UsageError for an unknown name, not_one_cluster */
  async placed(keys: readonly RunKey[], call: LockdCall): Promise<readonly RunKey[]> {
    const named = new Map<string, Connection>();
    for (const { islandName: name } of keys) {
      if (name === undefined || named.has(name)) continue;
      const connection = await connectIsland(this.#input, name);
      this.#opened.push(connection);
      named.set(name, connection);
    }
    const islands = new Map<string | undefined, TxnIsland>();
    islands.set(undefined, await this.admitHome(call));
    for (const [name, connection] of named) islands.set(name, await this.#admit(connection, call));
    return keys.map((key) => ({ ...key, on: islands.get(key.islandName) }));
  }

  /** The client of an island that was admitted here, or by a nested command. */
  reach(place: IslandPlace): Promise<Lockd> {
    const reached = this.#reached.get(place.backendHash) ?? this.#connect(place);
    this.#reached.set(place.backendHash, reached);
    return reached;
  }

  /**
   * The own island with a TC client bundle, as `lockd txn commit` would find it; if there is one.
   */
  coordinator(): Promise<Lockd | undefined> {
    this.#coordinator ??= connect({
      ...this.#input,
      takesTcBundle: true,
      needsTcBundle: true,
    }).then(
      (connection) => {
        this.#opened.push(connection);
        return connection.credentials === undefined ? undefined : connection.lockd;
      },
      () => undefined,
    );
    return this.#coordinator;
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.#opened.map(({ lockd }) => lockd.close()));
  }

  async #admit({ lockd, mode }: Connection, call: LockdCall): Promise<TxnIsland> {
    const member = await this.#cluster.admit(lockd, call, placeText(mode));
    const { backendHash } = member;
    if (!this.#reached.has(backendHash)) this.#reached.set(backendHash, Promise.resolve(lockd));
    return { lockd, mode, member, place: islandPlace(mode, backendHash) };
  }

  async #connect({ backendHash, ...named }: IslandPlace): Promise<Lockd> {
    const given = Object.entries(named).filter(([, value]) => value !== undefined);
    const { server, store, bundle, ...others } = this.#input.flags;
    const flags = { ...others, ...Object.fromEntries(given), inline: named.server === undefined };
    const typed = new Set(given.map(([name]) => name));
    try {
      const connection = await connect({ ...this.#input, flags, typed });
      this.#opened.push(connection);
      return connection.lockd;
    } catch (error) {
      this.#reached.delete(backendHash);
      throw error;
    }
  }
}
