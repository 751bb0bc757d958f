/** Constructs the layers of the transaction code, from the bottom up: apply, decide, route. */

import type { EnginePorts, Publish } from "../../ports/engine-ports.ts";
import type { Meter } from "../../ports/metrics.ts";
import type { ScanScheduler } from "../../ports/scan-scheduler.ts";
import type { KeyRepository } from "../keys/key-repository.ts";
import type { LoadLeases } from "../keys/key-transactions.ts";
import type { TtlLimits } from "../keys/leases/lease-rules.ts";
import { Finisher } from "./apply/finisher.ts";
import { type Notify, OutcomeApplier } from "./apply/outcome-applier.ts";
import { ParticipantApplier } from "./apply/participant-applier.ts";
import { DecisionRecorder } from "./decide/decision-recorder.ts";
import { LocalDecider } from "./decide/local-decider.ts";
import {
  type MessageApplier,
  type TxnOptions,
  type TxnServices,
  txnSettings,
} from "./dependencies.ts";
import type { DistributedCommit, DistributedJoins, LocalLayers } from "./distributed-commit.ts";
import { Joining } from "./joining.ts";
import { Recovery } from "./recovery.ts";
import { TxnRouter } from "./route/router.ts";
import { TxnLog } from "./txn-log.ts";
import { TxnMeter } from "./txn-meter.ts";
import type { Outcome } from "./txn-record.ts";
import { type LeasedTxns, TxnScope } from "./txn-scope.ts";

interface PortsAndOptions extends EnginePorts, TtlLimits {
  readonly scans: ScanScheduler;
  readonly transactions?: TxnOptions | undefined;
}

/** What the engine provides to its transactions. */
export interface TxnDependencies {
  readonly options: PortsAndOptions;
  readonly keys: KeyRepository;
  readonly queues: () => { readonly participants: MessageApplier };
  /** Loads the leases that were granted before startup into `LeasedTxns`. @throws store errors */
  readonly loadLeases: LoadLeases;
  readonly publish: Publish;
  readonly meter: Meter;
  readonly leased: LeasedTxns;
}

export type TxnLayers<Distributed extends DistributedCommit> = ReturnType<
  typeof assembleLayers<Distributed>
>;

export function assembleLayers<Distributed extends DistributedCommit>(
  deps: TxnDependencies,
  distributedOver: (below: LocalLayers) => Distributed,
) {
  const { leased } = deps;
  // `distributed` is built on the lower layers, so these reach it only when they are called.
  const services = servicesOf(deps, () => distributed.term());
  const roleOfStore: DistributedJoins["roleOfStore"] = (view) =>
    distributed.joins.roleOfStore(view);
  const notify: Notify = (...sent) => distributed.outcomes.notify(...sent);
  const scope = new TxnScope({ ...services, leased, roleOfStore });

  const participants = new ParticipantApplier(services);
  const finisher = new Finisher(services);
  const applier = new OutcomeApplier({ ...services, participants, notify, finisher });

  const onDecided = (txnId: string, outcome: Outcome): void => {
    deps.publish(() => ({
      kind: "txn_decided",
      atUnixMs: services.clock.wallMs(),
      txnId,
      outcome,
    }));
  };
  const recorder = new DecisionRecorder({ ...services, applier, onDecided });
  const local = new LocalDecider({ ...services, recorder, participants });
  const below = { ...services, scope, leased, applier, recorder };
  const distributed: Distributed = distributedOver(below);

  const router = new TxnRouter({ ...below, local, distributed: distributed.outcomes });
  const recovery = new Recovery({ ...below, router, finisher, distributed: distributed.recovery });
  const joining = new Joining({ ...below, joins: distributed.joins });
  return { ...below, participants, finisher, distributed, router, recovery, joining };
}

function servicesOf(
  { options, keys, queues, meter }: TxnDependencies,
  term: DistributedCommit["term"],
): TxnServices {
  const { store, clock, telemetry, defaultTtlMs, maxTtlMs } = options;
  return {
    store,
    clock,
    settings: { ...txnSettings(options.transactions), defaultTtlMs, maxTtlMs },
    keys,
    messages: () => queues().participants,
    log: new TxnLog(store, keys),
    meter: new TxnMeter({ clock, telemetry, meter, term }),
  };
}
