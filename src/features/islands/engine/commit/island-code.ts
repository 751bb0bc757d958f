/**
 * The code that only a server with `--self` runs. That server imports this file and hands
 * `islandCode` to its engine, so that a command, which starts an engine for one call, loads none of
 * it. Other files must import only types from here.
 */

import type { VoterConfig } from "../../../../api/islands.ts";
import type { TxnExplanation } from "../../../../api/transactions.ts";
import type { TxnServices } from "../../../../engine/transactions/dependencies.ts";
import type { LeasedTxns } from "../../../../engine/transactions/txn-scope.ts";
import type { Random } from "../../../../ports/random.ts";
import type { Telemetry } from "../../../../ports/telemetry.ts";
import type { IslandOptions } from "../../ports/peers.ts";
import { Island } from "../consensus/island.ts";
import type { VoteRecords } from "../consensus/vote-records.ts";
import { InDoubtResolver, type ResolverDependencies } from "./in-doubt-resolver.ts";
import { type ClusterReport, pollCluster } from "./poll-cluster.ts";

interface Dependencies extends ResolverDependencies {
  readonly votes: VoteRecords;
  readonly leased: LeasedTxns;
  readonly random: Random;
  readonly telemetry: Telemetry;
}

/** An island's part in consensus, and its in-doubt resolver, under one life cycle. */
class ServedIsland {
  readonly island: Island;
  readonly #meter: TxnServices["meter"];
  readonly #resolver: InDoubtResolver;
  #resolving: Promise<void> | undefined;

  constructor(deps: Dependencies, options: IslandOptions) {
    this.#meter = deps.meter;
    this.#resolver = new InDoubtResolver(deps);
    this.island = new Island({ ...deps, ...deps.settings, transactions: this.#resolver }, options);
  }

  /** @throws store errors */
  async start(): Promise<void> {
    let countedTerm = 0;
    const onClusterChange = (): void => {
      const { term = 0 } = this.island.options.node.liveLeader() ?? {};
      if (term > countedTerm) this.#meter.count("tc.elections");
      countedTerm = Math.max(countedTerm, term);
      this.#resolver.wake();
    };
    await this.island.start(onClusterChange);
    onClusterChange();
    this.#resolving = this.#resolver.run(this.island);
  }

  async stop(): Promise<void> {
    await this.island.stop();
    await this.#resolving;
  }

  pollCluster(config: VoterConfig, txnId: string, own?: TxnExplanation): Promise<ClusterReport> {
    return pollCluster(this.island, config, txnId, own);
  }
}

export const islandCode = { ServedIsland };

export type IslandCode = typeof islandCode;
export type { ServedIsland };
