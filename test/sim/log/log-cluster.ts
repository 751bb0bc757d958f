/**
 * Puts the engines of another world on a shared log. The true history is mirrored into that world's
 * `StoreTruth`, so its checks see the records as they would on any other store.
 */
import type { Step } from "../../../src/engine/ports/store.ts";
import { type BodyParts, countOfParts, partName } from "../../../src/storage/log/body-parts.ts";
import { ownPrefix } from "../../../src/storage/log/log-bodies.ts";
import type { Faults } from "../faults.ts";
import type { Rng } from "../rng.ts";
import type { Scheduler } from "../scheduler.ts";
import type { StoreTruth } from "../store-truth.ts";
import { Bucket } from "./bucket.ts";
import type { EngineLife } from "./engine-life.ts";
import { type LogCode, product } from "./log-code.ts";
import { LogTruth, type TrueFrame, type Violate } from "./log-truth.ts";
import { textOf } from "./oracle.ts";
import { drawTroubles, type Troubles } from "./troubles.ts";

/** Asks a world to run on a shared log. */
export interface OnLog {
  readonly code?: LogCode;
}

export interface LogClusterParts {
  readonly scheduler: Scheduler;
  readonly rng: Rng;
  readonly truth: StoreTruth;
  readonly faults: Faults;
  readonly healed: Promise<void>;
  readonly violate: Violate;
}

const bodyPrefix = `${ownPrefix}body/`;

export class LogCluster {
  readonly code: LogCode;
  readonly bucket: Bucket;
  readonly troubles: Troubles;
  readonly violate: Violate;
  readonly serverShare: number;
  /** The latest life of each node. */
  readonly lives = new Map<string, EngineLife>();
  isHealed = false;
  readonly #truth: StoreTruth;

  constructor({ code = product }: OnLog, parts: LogClusterParts) {
    const { scheduler, truth, faults, violate } = parts;
    const rng = parts.rng.fork("log");
    this.code = code;
    this.violate = violate;
    this.#truth = truth;
    this.bucket = new Bucket(scheduler, rng, 0);
    this.troubles = drawTroubles(rng);
    // The checks of a run without faults of the store expect that no call fails.
    const isCalm = !faults.isEnabled("store-answer-lost");
    if (isCalm) this.troubles.stop();
    this.serverShare = rng.pick(isCalm && !faults.isEnabled("node-pause") ? [0] : [0, 0.5, 1, 1]);
    new LogTruth(this.bucket, violate).onFrame = (frame) => this.#mirror(frame);
    void parts.healed.then(() => {
      this.isHealed = true;
      this.troubles.stop();
      for (const life of this.lives.values()) life.retire();
    });
  }

  #mirror({ entries }: TrueFrame): void {
    const plan: Step[] = [];
    const when = { kind: "any" } as const;
    for (const { name, bytes } of entries) {
      if (name.startsWith(bodyPrefix)) this.#mirrorBody(name.slice(bodyPrefix.length), bytes);
      if (name.startsWith(ownPrefix)) continue;
      plan.push(bytes ? { kind: "put", name, bytes, when } : { kind: "delete", name, when });
    }
    this.#truth.stage(plan);
    this.#truth.sync();
  }

  #mirrorBody(name: string, record: Uint8Array | undefined): void {
    this.#truth.streams.delete(name);
    if (record === undefined) return;
    const body = JSON.parse(textOf(record)) as BodyParts;
    const parts = Array.from({ length: countOfParts(body) }, (_, part) => {
      return this.bucket.objects.get(partName(body.id, part))?.bytes ?? Buffer.alloc(0);
    });
    this.#truth.streams.set(name, Buffer.concat(parts));
  }
}
