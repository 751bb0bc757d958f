/**
 * Puts the engines of another simulation on a shared log. The true history is mirrored into that
 * simulation's `StoreTruth`, so its checks see the records as they would on any other store.
 */

import { partsOfStoredName } from "../../../src/features/encryption/storage/encrypted-bodies.ts";
import { ValueCipher } from "../../../src/features/encryption/storage/value-cipher.ts";
import {
  type BodyParts,
  partCountOf,
  partName,
} from "../../../src/features/shared-log/storage/log/body-parts.ts";
import { internalPrefix } from "../../../src/features/shared-log/storage/log/log-bodies.ts";
import type { BatchStep, Store } from "../../../src/ports/store.ts";
import { decryptedBody, encrypted, storageKeys } from "../encryption.ts";
import type { Faults } from "../faults.ts";
import { wholeBody } from "../response.ts";
import type { Rng } from "../rng.ts";
import type { Scheduler } from "../scheduler.ts";
import type { StoreTruth } from "../store-truth.ts";
import { Bucket } from "./bucket.ts";
import type { EngineLife } from "./engine-life.ts";
import { type LogCode, product } from "./log-code.ts";
import { drawLogFaults, type LogFaults } from "./log-faults.ts";
import { LogTruth, type TrueFrame, type Violate } from "./log-truth.ts";
import { textOf } from "./oracle.ts";
import { SimChannels, unreliably } from "./sim-channels.ts";

/** Asks a simulation to run on a shared log. */
export interface OnLog {
  readonly code?: LogCode;
}

export interface LogClusterDependencies {
  readonly scheduler: Scheduler;
  readonly rng: Rng;
  readonly truth: StoreTruth;
  readonly faults: Faults;
  readonly healed: Promise<void>;
  readonly violate: Violate;
}

const bodyPrefix = `${internalPrefix}body/`;

export class LogCluster {
  readonly code: LogCode;
  readonly bucket: Bucket;
  /** Half of the runs have a database, with notifications and turns. */
  readonly channels: SimChannels | undefined;
  readonly faults: LogFaults;
  readonly violate: Violate;
  readonly serverShare: number;
  /** The latest life of each node. */
  readonly lives = new Map<string, EngineLife>();
  /** Only commands, with the usual times. */
  isAtRest: boolean;
  readonly #truth: StoreTruth;
  readonly #isEncrypted: boolean;
  readonly #values = new ValueCipher(storageKeys, {});

  constructor({ code = product }: OnLog, parts: LogClusterDependencies) {
    const { scheduler, truth, faults, violate } = parts;
    const rng = parts.rng.fork("log");
    this.code = code;
    this.violate = violate;
    this.#truth = truth;
    this.bucket = new Bucket(scheduler, rng, 0);
    this.faults = drawLogFaults(rng);
    // The checks of a run without faults of the store expect that no call fails.
    const isFaultFree = !faults.isEnabled("store-answer-lost");
    if (isFaultFree) this.faults.stop();
    // Nor, if nodes have no faults either, that an engine is closed.
    this.isAtRest = isFaultFree && !faults.isEnabled("node-pause");
    this.serverShare = rng.pick(this.isAtRest ? [0] : [0, 0.5, 1, 1]);
    this.#isEncrypted = rng.chance(0.25);
    const ofChannels = parts.rng.fork("channels");
    if (ofChannels.chance(0.5)) this.channels = new SimChannels(scheduler, unreliably(ofChannels));
    this.bucket.isDatabase = this.channels !== undefined;
    // Mirroring waits for nothing outside, so it is over before the next event.
    let mirrored = Promise.resolve();
    new LogTruth(this.bucket, violate).onFrame = (frame) => {
      mirrored = mirrored.then(() => this.#mirror(frame));
    };
    void parts.healed.then(() => {
      if (this.isAtRest) return;
      this.isAtRest = true;
      this.faults.stop();
      for (const life of this.lives.values()) life.retire();
    });
  }

  /** The store as an engine gets it. */
  withEncryption(store: Store): Store {
    return this.#isEncrypted ? encrypted(store) : store;
  }

  async #mirror({ entries }: TrueFrame): Promise<void> {
    const batch: BatchStep[] = [];
    const when = { kind: "any" } as const;
    for (const { name, bytes: stored } of entries) {
      if (name.startsWith(bodyPrefix))
        await this.#mirrorBody(name.slice(bodyPrefix.length), stored);
      if (name.startsWith(internalPrefix)) continue;
      const bytes = stored && this.#isEncrypted ? this.#values.decrypt(name, stored) : stored;
      batch.push(bytes ? { kind: "put", name, bytes, when } : { kind: "delete", name, when });
    }
    this.#truth.stage(batch);
    this.#truth.sync();
  }

  async #mirrorBody(storedName: string, record: Uint8Array | undefined): Promise<void> {
    const { name } = partsOfStoredName(storedName);
    this.#truth.streams.delete(name);
    if (record === undefined) return;
    const parts = JSON.parse(textOf(record)) as BodyParts;
    const { objects } = this.bucket;
    async function* chunks(): AsyncGenerator<Uint8Array> {
      for (let part = 0; part < partCountOf(parts); part += 1) {
        yield objects.get(partName(parts.id, part))?.bytes ?? Buffer.alloc(0);
      }
    }
    const stored = await wholeBody(chunks());
    this.#truth.streams.set(name, this.#isEncrypted ? await decryptedBody(name, stored) : stored);
  }
}
