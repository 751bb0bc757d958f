/** One process of the simulation of fairness: its link, its clock, and the calls that it makes. */
import { failure } from "../../../../src/api/errors.ts";
import { type Hold, heldSince, LeaseKeeper } from "../../../../src/client/leases/lease-keeper.ts";
import type { Blobs } from "../../../../src/features/shared-log/storage/blobs/blobs.ts";
import type { LogNode } from "../../../../src/features/shared-log/storage/log/log-handle.ts";
import { logTimes } from "../../../../src/features/shared-log/storage/log/log-ports.ts";
import type { LogStore } from "../../../../src/features/shared-log/storage/log/log-store.ts";
import {
  type Instant,
  type MachineClock,
  type Monotonic,
  within,
} from "../../../../src/ports/clock.ts";
import { LogOwned, type Precondition } from "../../../../src/ports/store.ts";
import { Faults } from "../../faults.ts";
import { SimProcess } from "../../process.ts";
import type { Rng } from "../../rng.ts";
import type { Scheduler } from "../../scheduler.ts";
import { epochMs } from "../../sim-clock.ts";
import { simRandom } from "../../sim-random.ts";
import type { Bucket } from "../bucket.ts";
import type { LogCode } from "../log-code.ts";
import { type LogFault, leaseMs } from "../log-faults.ts";
import type { StoreLink } from "../sim-blobs.ts";
import { simPorts } from "../sim-ports.ts";
import type { Holder, Placed } from "./mix.ts";

export const isHint = (name = ""): boolean => name.endsWith("-wanted");

export interface Stage {
  readonly bucket: Bucket;
  readonly scheduler: Scheduler;
  readonly rng: Rng;
  readonly code: LogCode;
  note(text: string): void;
  violate(property: string, text: string): void;
}

const beforeCreate = async (): Promise<undefined> => undefined;

export class Member {
  readonly name: string;
  readonly process = new SimProcess();
  readonly link: StoreLink;
  /** How long each of its finished calls took; a claim is a write. */
  readonly writesMs: number[] = [];
  readonly renewalsMs: number[] = [];
  requests = 0;
  readonly #stage: Stage;
  readonly #rng: Rng;
  readonly #machine: MachineClock;
  readonly #node: LogNode;
  readonly #isOld: boolean;

  constructor(stage: Stage, number: number, { roundTripMs, isOld = false }: Placed) {
    const { bucket, scheduler, code } = stage;
    this.name = `n${number} (${Math.round(roundTripMs)} ms${isOld ? ", 0.4.0" : ""})`;
    this.link = { state: "works", roundTripMs, syncMs: 2, onRequest: () => (this.requests += 1) };
    this.#stage = stage;
    this.#isOld = isOld;
    const rng = stage.rng.fork("member");
    this.#rng = rng;
    this.#machine = clockOf(scheduler, this.process);
    const faults = new Faults<LogFault>(rng, new Map());
    const note = (text: string): void => stage.note(`${this.name} ${text}`);
    const random = simRandom(rng, number);
    const ports = simPorts(
      { bucket, scheduler, faults, rng, note, process: this.process, link: this.link },
      { machine: this.#machine, random, times: logTimes },
    );
    const requests = new code.LogRequests(isOld ? { ...ports, blobs: asOld(ports.blobs) } : ports);
    this.#node = { requests, replica: new code.MemoryReplica(), writer: random.uuid() };
  }

  async open(): Promise<LogStore> {
    const { CommandWriter, LogStore, openHandle } = this.#stage.code;
    const handle = await openHandle(this.#node, { beforeCreate });
    if (this.#isOld) handle.skipAhead = undefined;
    return new LogStore(new CommandWriter(handle, true), { onClosed: async () => {} });
  }

  /** Ends when a server owns the log. */
  async keepWriting(store: LogStore, thinkMs: number): Promise<void> {
    const { pause } = this.#node.requests.ports;
    try {
      await pause(this.#rng.between(0, 100));
      for (;;) {
        const fromMs = this.#stage.scheduler.now;
        await this.#change(store, "job", () => false);
        this.writesMs.push(this.#stage.scheduler.now - fromMs);
        if (thinkMs > 0) await pause(this.#rng.between(0, 2 * thinkMs));
      }
    } catch (error) {
      if (!(error instanceof LogOwned)) this.#fail("F02 progress", error);
    }
  }

  /**
   * Keeps a lease with the library's own timers. The lease is so old that its first renewal is due
   * within a few seconds, which keeps a run short.
   */
  keepLease(store: LogStore, { ttlMs }: Holder, key: string): LeaseKeeper {
    const { scheduler } = this.#stage;
    let dueMs: number | undefined;
    const renew = async (limitMs: number): Promise<Hold> => {
      const sentAt = scheduler.now;
      dueMs ??= sentAt;
      let isRenewed = false;
      const endRenewal = this.#isOld ? undefined : store.log.beginRenewal();
      const renewing = this.#change(store, key, () => scheduler.now > sentAt + limitMs).then(
        (isChanged) => (isRenewed = isChanged),
      );
      await within(this.#machine, limitMs, renewing);
      endRenewal?.(!isRenewed);
      if (!isRenewed) throw failure("timeout", "the renewal took too long");
      this.renewalsMs.push(scheduler.now - dueMs);
      this.#stage.note(`${this.name} has renewed in ${Math.round(scheduler.now - dueMs)} ms`);
      dueMs = undefined;
      return heldSince(sentAt, ttlMs);
    };
    const keeper = new LeaseKeeper({
      clock: this.#machine,
      hold: heldSince(
        scheduler.now - Math.max(0, ttlMs / 2 - this.#rng.between(500, 3_000)),
        ttlMs,
      ),
      what: `a lease of ${ttlMs / 1000} s`,
      renew,
      lost: (error) => this.#fail("F01 renewal", error),
    });
    keeper.start();
    return keeper;
  }

  async claim(): Promise<void> {
    const fromMs = this.#stage.scheduler.now;
    const standby = new this.#stage.code.LogStandby(this.#node, beforeCreate);
    await standby.take({ node: this.name, endpoints: [], leaseMs });
    this.writesMs.push(this.#stage.scheduler.now - fromMs);
  }

  /** One call of an embedded engine. Its batch stays queued when the caller gives up. */
  async #change(store: LogStore, key: string, isGivenUp: () => boolean): Promise<boolean> {
    const name = `${key} of ${this.name}`;
    await store.log.catchUp();
    while (!isGivenUp()) {
      const [found] = await store.getMany([name]);
      const when: Precondition = found ? { kind: "tag", tag: found.tag } : { kind: "absent" };
      const { kind } = await store.apply([{ kind: "put", name, bytes: Buffer.from("x"), when }]);
      if (kind === "applied") return true;
    }
    return false;
  }

  #fail(property: string, error: unknown): void {
    this.#stage.violate(property, `${this.name}: ${String(error)}`);
  }
}

function clockOf(scheduler: Scheduler, process: SimProcess): MachineClock {
  const { life } = process;
  const wallMs = (): Instant => Math.floor(epochMs + scheduler.now) as Instant;
  return {
    wallMs,
    monotonicMs: () => scheduler.now as Monotonic,
    read: () => ({ boot: "", upMs: scheduler.now, wallMs: wallMs() }),
    schedule(delayMs, run) {
      // As with real timers, a millisecond is the least.
      const event = scheduler.after(Math.max(1, delayMs), () =>
        process.deliver(life, () => event.cancelled || run()),
      );
      return { cancel: () => Object.assign(event, { cancelled: true }) };
    },
  };
}

/** Without turns and the hint, today's writer backs off exactly as that of 0.4.0 does. */
function asOld(blobs: Blobs): Blobs {
  const unknown = (): Promise<never> => Promise.reject(new Error("0.4.0 knows no hint"));
  return {
    label: blobs.label,
    create: (name, ...rest) => (isHint(name) ? unknown() : blobs.create(name, ...rest)),
    get: (name, ...rest) => (isHint(name) ? unknown() : blobs.get(name, ...rest)),
    list: (...args) => blobs.list(...args),
    delete: (names, signal) => (isHint(names[0]) ? unknown() : blobs.delete(names, signal)),
    close: () => blobs.close(),
    ...(blobs.confirm && { confirm: blobs.confirm }),
  };
}
