/** Constructs the layers of the transaction code, from the bottom up: apply, decide, route. */

import { DistributedRouter } from "../../features/islands/engine/commit/distributed-router.ts";
import { FanOut } from "../../features/islands/engine/commit/fan-out.ts";
import { Enlister } from "../../features/islands/engine/commit/leader-calls.ts";
import { PaxosDecider } from "../../features/islands/engine/commit/paxos-decider.ts";
import type { Island } from "../../features/islands/engine/consensus/island.ts";
import { VoteRecords } from "../../features/islands/engine/consensus/vote-records.ts";
import type { IslandOptions } from "../../features/islands/ports/peers.ts";
import type { EnginePorts, Publish } from "../../ports/engine-ports.ts";
import type { Meter } from "../../ports/metrics.ts";
import type { KeyRepository } from "../keys/key-repository.ts";
import type { TtlLimits } from "../keys/leases/lease-rules.ts";
import { Finisher } from "./apply/finisher.ts";
import { OutcomeApplier } from "./apply/outcome-applier.ts";
import { ParticipantApplier } from "./apply/participant-applier.ts";
import { DecisionRecorder } from "./decide/decision-recorder.ts";
import { LocalDecider } from "./decide/local-decider.ts";
import {
  type MessageApplier,
  type TxnOptions,
  type TxnServices,
  txnSettings,
} from "./dependencies.ts";
import { Joining } from "./joining.ts";
import { Recovery } from "./recovery.ts";
import { TxnRouter } from "./route/router.ts";
import { TxnLog } from "./txn-log.ts";
import { TxnMeter } from "./txn-meter.ts";
import type { Outcome } from "./txn-record.ts";
import { type LeasedTxns, TxnScope } from "./txn-scope.ts";

interface PortsAndOptions extends EnginePorts, TtlLimits {
  readonly transactions?: TxnOptions | undefined;
  readonly island?: IslandOptions | undefined;
}

/** What the engine provides to its transactions. */
export interface TxnDependencies {
  readonly options: PortsAndOptions;
  readonly keys: KeyRepository;
  readonly queues: () => { readonly participants: MessageApplier };
  /** Loads the leases that were granted before startup into `LeasedTxns`. @throws store errors */
  readonly loadLeases: () => Promise<void> | undefined;
  readonly publish: Publish;
}

export type TxnLayers = ReturnType<typeof assembleLayers>;

/** `island` yields undefined except in a server with `--self`. */
export function assembleLayers(
  deps: TxnDependencies,
  meter: Meter,
  leased: LeasedTxns,
  island: () => Island | undefined,
) {
  const services = servicesOf(deps, meter);
  const scope = new TxnScope({ ...services, leased, island });

  const participants = new ParticipantApplier(services);
  const finisher = new Finisher(services);
  const fanOut = new FanOut({ ...services, island });
  const applier = new OutcomeApplier({ ...services, participants, fanOut, finisher });

  const onDecided = (txnId: string, outcome: Outcome): void => {
    deps.publish(() => ({
      kind: "txn_decided",
      atUnixMs: services.clock.wallMs(),
      txnId,
      outcome,
    }));
  };
  const onOutcomeKnown = (txnId: string): void => {
    enlister.forget(txnId);
    island()?.unlearned.delete(txnId);
  };
  const recorder = new DecisionRecorder({ ...services, scope, applier, onDecided, onOutcomeKnown });
  const local = new LocalDecider({ ...services, recorder, participants });
  const paxos = new PaxosDecider({ ...services, scope, recorder, island });

  const below = { ...services, scope, leased, island, finisher, applier, recorder, paxos };
  const enlister: Enlister = new Enlister(below);
  const distributed = new DistributedRouter({ ...below, enlister });
  const router = new TxnRouter({ ...below, local, distributed });

  const layers = { ...below, participants, enlister, distributed, router };
  const recovery = new Recovery({ ...layers, hasResolver: deps.options.island !== undefined });
  return { ...layers, recovery, joining: new Joining(layers) };
}

function servicesOf({ options, keys, queues }: TxnDependencies, meter: Meter): TxnServices {
  const { store, clock, telemetry, defaultTtlMs, maxTtlMs } = options;
  return {
    store,
    clock,
    settings: { ...txnSettings(options.transactions), defaultTtlMs, maxTtlMs },
    keys,
    messages: () => queues().participants,
    log: new TxnLog(store, keys),
    votes: new VoteRecords(store, keys.records),
    meter: new TxnMeter({ clock, telemetry, meter, node: options.island?.node }),
  };
}
