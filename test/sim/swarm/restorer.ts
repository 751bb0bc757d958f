/**
 * Moves the cluster to a restored store: kills all nodes in the middle of their work, takes a
 * backup, restores it a little later, and starts them again. So no confirmed call is undone, and
 * the checks hold across the restore.
 */

import { oneChunk } from "../../../src/engine/keys/state/body-intake.ts";
import { EngineBackups } from "../../../src/features/backup/engine/engine-backups.ts";
import { restoreBackup } from "../../../src/features/backup/engine/restore-backup.ts";
import { hasOtherIslands } from "../../../src/features/islands/engine/consensus/vote-records.ts";
import { ScanScheduler } from "../../../src/ports/scan-scheduler.ts";
import type { Store } from "../../../src/ports/store.ts";
import { encrypted } from "../encryption.ts";
import { Faults } from "../faults.ts";
import { SimProcess } from "../process.ts";
import { backupAgeMsMax } from "../queue/delivery-checks.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { wholeBody } from "../response.ts";
import { HardwareClock, SimClock } from "../sim-clock.ts";
import { simRandom } from "../sim-random.ts";
import { SimStore } from "../sim-store.ts";
import { StoreTruth } from "../store-truth.ts";
import { Trace } from "../trace.ts";

export class Restorer implements Actor {
  readonly #deps: ActorDependencies;
  readonly #process = new SimProcess();

  constructor(deps: ActorDependencies) {
    this.#deps = deps;
  }

  async run(): Promise<void> {
    const { cluster, scheduler, scenario, rng } = this.#deps;
    await scheduler.sleep(rng.between(0, scenario.pauseMs * 12));
    await cluster.outage(() =>
      this.#move().catch((error: unknown) => cluster.violate("restore", String(error))),
    );
  }

  async #move(): Promise<void> {
    const { cluster, scheduler, network, rng, name } = this.#deps;
    const { stored } = cluster;
    const operation = network.begin(name, { verb: "restore", about: {} });
    stored.generation += 1;
    const hardware = new HardwareClock(scheduler, { originMs: 0, offsetMs: 0, rate: 1 });
    const clock = new SimClock({ scheduler, hardware, process: this.#process });
    const store = this.#open(stored);
    const source = {
      store,
      clock,
      scans: new ScanScheduler(clock),
      defaultNamespace: "default",
      backendHash: "",
      hasOtherIslands: () => hasOtherIslands(store),
    };
    const backup = await wholeBody(await new EngineBackups(source).save({}));
    await scheduler.sleep(rng.between(0, backupAgeMsMax - 500));
    const restored = new StoreTruth();
    const ports = { store: this.#open(restored), clock, random: simRandom(rng, 0) };
    const response = await restoreBackup(ports, oneChunk(backup));
    stored.replaceWith(restored);
    network.end(operation, { kind: "ok", response });
  }

  /** Without faults. */
  #open(truth: StoreTruth): Store {
    const { scheduler, scenario, rng, name } = this.#deps;
    const store = new SimStore({
      truth,
      scheduler,
      rng,
      process: this.#process,
      user: name,
      exclusive: false,
      faults: new Faults(rng, new Map()),
      trace: new Trace(false),
      inOrder: true,
      onPoint: () => {},
      healed: Promise.resolve(),
    });
    return scenario.isEncrypted ? encrypted(store) : store;
  }
}
