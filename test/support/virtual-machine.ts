import { Engine } from "../../src/engine/engine.ts";
import { StoreClock } from "../../src/engine/store-clock/store-clock.ts";
import type { Clock, Instant, MachineClock, MachineTime } from "../../src/ports/clock.ts";
import { silentTelemetry } from "../../src/ports/telemetry.ts";
import { ManualClock } from "./manual-clock.ts";
import { ScriptedStore } from "./scripted-store.ts";
import { countingRandom } from "./test-engine.ts";

/** A machine with one store, whose wall clock can be set and which can be rebooted. */
export class VirtualMachine extends ManualClock implements MachineClock {
  readonly store: ScriptedStore;
  readonly #random = countingRandom();
  #wallAheadMs = 0;
  #boots = 0;
  #startedAtMs = super.wallMs() - 3_600_000;

  constructor(store = new ScriptedStore()) {
    super();
    this.store = store;
  }

  /** What time it really is. */
  get trueMs(): number {
    return super.wallMs();
  }

  /** What the wall clock shows. */
  override wallMs(): Instant {
    return (super.wallMs() + this.#wallAheadMs) as Instant;
  }

  read(): MachineTime {
    const upMs = super.wallMs() - this.#startedAtMs;
    return { boot: `boot ${this.#boots}`, upMs, wallMs: this.wallMs() };
  }

  /** Sets the wall clock; 0 is right. */
  setWall(aheadMs: number): void {
    this.#wallAheadMs = aheadMs;
  }

  /** Powers off for `offMs` and boots again, with the wall clock off by `wallAheadMs`. */
  async reboot(offMs: number, wallAheadMs = 0): Promise<void> {
    this.forgetAll();
    await this.advance(offMs);
    this.#startedAtMs = super.wallMs();
    this.#boots += 1;
    this.setWall(wallAheadMs);
  }

  /** A new process; the one before may have been killed. */
  async start(clock?: Clock): Promise<Engine> {
    return new Engine({
      store: this.store,
      clock: clock ?? (await StoreClock.open({ store: this.store, machine: this })),
      random: this.#random,
      telemetry: silentTelemetry,
      defaultNamespace: "default",
      jsonBytesMax: 1024 * 1024,
      defaultTtlSeconds: 30,
      maxTtlSeconds: 1800,
      acquireBlockSeconds: 60,
    });
  }
}
