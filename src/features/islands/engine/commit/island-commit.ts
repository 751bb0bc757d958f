import type { Islands } from "../../../../api/islands.ts";
import type * as port from "../../../../engine/transactions/distributed-commit.ts";
import type { Recovery } from "../../../../engine/transactions/recovery.ts";
import type { EnginePorts } from "../../../../ports/engine-ports.ts";
import type { IslandOptions } from "../../ports/peers.ts";
import type { Island } from "../consensus/island.ts";
import { noIslands } from "../consensus/no-island.ts";
import { VoteRecords } from "../consensus/vote-records.ts";
import { ClusterViews } from "./cluster-views.ts";
import { DistributedRecorder } from "./distributed-recorder.ts";
import { DistributedRouter } from "./distributed-router.ts";
import { FanOut } from "./fan-out.ts";
import type { IslandCode, ServedIsland } from "./island-code.ts";
import { JoinRules } from "./join-rules.ts";
import { Enlister } from "./leader-calls.ts";
import { PaxosDecider } from "./paxos-decider.ts";
import { Resolutions } from "./resolutions.ts";

export interface IslandCommitOptions extends Pick<EnginePorts, "random" | "telemetry"> {
  readonly island?: IslandOptions | undefined;
}

export class IslandCommit implements port.DistributedCommit {
  readonly joins: port.DistributedJoins;
  readonly outcomes: port.DistributedOutcomes;
  readonly recovery: port.DistributedRecovery;
  readonly views: ClusterViews;
  readonly #options: IslandCommitOptions;
  readonly parts: ReturnType<typeof assembleParts>;
  /** In a server with `--self`, from `start` on. */
  #served: ServedIsland | undefined;

  constructor(layers: port.LocalLayers, options: IslandCommitOptions) {
    this.#options = options;
    this.parts = assembleParts(layers, () => this.#served?.island);
    const { votes, joinRules, enlister, paxos, recorder, distributed, resolutions } = this.parts;
    const fanOut = new FanOut(this.parts);
    this.joins = {
      roleOfStore: (view) => joinRules.roleOfStore(view),
      refuseForeignId: (view, txnId) => joinRules.refuseForeignId(view, txnId),
      closedError: (view, txnId) => joinRules.closedError(view, txnId),
      checkTakesPart: (view, txnId, stored) => joinRules.checkTakesPart(view, txnId, stored),
      enlisted: (txnId) => paxos.enlisted(txnId),
      withEnlistment: (change) => enlister.run(change),
      requireEnlisted: (record) => enlister.requireEnlisted(record),
      extendLater: (record) => enlister.extendLater(record),
    };
    this.outcomes = {
      decide: (request) => distributed.decide(request),
      resolve: (request) => resolutions.resolve(request),
      expire: (request, apply) => resolutions.expire(request, apply),
      notify: (outcome, remote, trigger) => fanOut.send(outcome, remote, trigger),
    };
    this.recovery = {
      hasResolver: options.island !== undefined,
      catchUp: (txnId, caller) => distributed.catchUp(txnId, caller),
      removedIslands: () =>
        votes.records.change((view) => {
          return { kind: "keep", result: votes.acceptorState(view)?.removed ?? [] };
        }),
      recordForced: (request) => recorder.recordForced(request),
    };
    const islands = (): Islands => this.islands;
    this.views = new ClusterViews({ ...this.parts, islands, served: () => this.#served });
  }

  /** Undefined except in a server with `--self`. */
  get island(): Island | undefined {
    return this.#served?.island;
  }

  get islands(): Islands {
    return this.island ?? noIslands(this.parts.settings.backendHash, this.parts.votes);
  }

  /** Does nothing unless the engine has island options. @throws store errors */
  async start(code: IslandCode, recovery: Recovery): Promise<void> {
    const { island: options, random, telemetry } = this.#options;
    if (options === undefined) return;
    this.#served = new code.ServedIsland({ ...this.parts, recovery, random, telemetry }, options);
    await this.#served.start();
  }

  async stop(): Promise<void> {
    await this.#served?.stop();
  }

  term(): number | undefined {
    const node = this.#options.island?.node;
    return node && (node.liveLeader()?.term ?? 0);
  }
}

/** Constructs the parts from the bottom up. `island` is undefined except with `--self`. */
function assembleParts(layers: port.LocalLayers, island: () => Island | undefined) {
  const votes = new VoteRecords(layers.store, layers.keys.records);
  const joinRules = new JoinRules({ ...layers, votes, island });
  const onOutcomeKnown = (txnId: string): void => {
    enlister.forget(txnId);
    island()?.unlearned.delete(txnId);
  };
  const recorder = new DistributedRecorder({ ...layers, votes, joinRules, onOutcomeKnown });
  const below = { ...layers, votes, island, joinRules, recorder };
  const paxos = new PaxosDecider(below);
  const enlister: Enlister = new Enlister({ ...below, paxos });
  const distributed = new DistributedRouter({ ...below, paxos, enlister });
  const resolutions = new Resolutions({ ...below, distributed });
  return { ...below, paxos, enlister, distributed, resolutions };
}
