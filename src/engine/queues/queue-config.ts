/**
 * A queue's pause and rate. They share one record, which exists only while either is set.
 *
 * Every batch that leases a message depends on that record, so a pause or a rate holds for all
 * processes from the moment it is written. Under a rate the batch writes the record. Otherwise it
 * requires that there is none. The copy in memory only tells which of the two to try.
 */
import { failure } from "../../api/errors.ts";
import { shown } from "../../api/names.ts";
import type * as api from "../../api/queues.ts";
import type { EnginePorts } from "../../ports/engine-ports.ts";
import { type View, type Write, whileAbsent } from "../records/decision.ts";
import { jsonCodec } from "../records/envelope.ts";
import { type Codec, RecordKind, type Ref, readRecord } from "../records/record-kind.ts";
import type { Records } from "../records/records.ts";
import { unlessDamaged } from "../store-failure.ts";
import { topics } from "../topics.ts";
import { nameOf, type QueueId } from "./message.ts";

export const queueConfigPrefix = "qs/";

/**
 * Milliseconds by which a delivery may be late without delaying the next ones, because timers and
 * writes take time. The period is longer by as much, so that no period has a delivery too many.
 */
const rateSlackMs = 20;

/** The field names are part of the stored format. */
interface ConfigRecord {
  readonly paused?: true | undefined;
  readonly rate?: Rate | undefined;
  /** When the last delivery under the rate was due. */
  readonly lastMs?: number | undefined;
}

interface Rate {
  readonly text: string;
  /** Between two deliveries. */
  readonly intervalMs: number;
}

export const queueConfigCodec: Codec<ConfigRecord> = {
  ...jsonCodec<ConfigRecord>({ letter: "O", noun: "queue configuration" }),
  shiftTimes(config, shift) {
    if (config.lastMs === undefined) return config;
    const period = { writtenMs: config.lastMs, endsMs: nextDeliveryMs(config) };
    return { ...config, lastMs: shift({ ...period, countsDowntime: true }).writtenMs };
  },
};

/** An unreadable record may hold a pause, and a delivery cannot be undone. */
const whenDamaged: ConfigRecord = { paused: true };

function nextDeliveryMs({ paused, rate, lastMs }: ConfigRecord): number {
  if (paused === true) return Number.POSITIVE_INFINITY;
  return rate === undefined || lastMs === undefined ? 0 : lastMs + rate.intervalMs;
}

const unitMs: Readonly<Record<string, number>> = { s: 1e3, m: 60e3, h: 3_600e3, d: 86_400e3 };

/** Undefined for `none`. @throws invalid_queue_option */
function parseRate(raw: string): Rate | undefined {
  const text = raw.trim();
  if (text === "none") return undefined;
  const wrong = (part: string, rule: string): Error => {
    const examples = "write for example 100/m, 5/10s or none";
    return failure("invalid_queue_option", `rate ${shown(text)}: ${part} ${rule}; ${examples}`);
  };
  const [count = "", ...rest] = text.split("/");
  if (!/^[1-9]\d{0,8}$/.test(count)) throw wrong(shown(count), "is no number from 1 to 999999999");
  if (rest.length === 0) throw wrong("the period", "is missing");
  const period = rest.join("/");
  const [, units = "1", unit = ""] = /^([1-9]\d{0,3})?([smhd])$/.exec(period) ?? [];
  const ms = unitMs[unit];
  if (ms === undefined) throw wrong(shown(period), "is no period in s, m, h or d");
  return { text, intervalMs: (Number(units) * ms + rateSlackMs) / Number(count) };
}

/** One queue's record, and the copy of it in memory. */
export class LiveConfig {
  /** Belongs in every batch that leases messages without `admit`. */
  readonly whileUnrestricted: Write;
  readonly #ports: Pick<EnginePorts, "store" | "clock" | "telemetry">;
  readonly #ref: Ref<ConfigRecord>;
  readonly #target: QueueId;
  readonly #onChange: () => void;
  #copy: ConfigRecord = {};
  /** A write has found a record that the copy does not show. */
  #isOutdated = false;
  /** Counts reads and writes as they begin, so that a slow read cannot replace a newer copy. */
  #accesses = 0;
  #copyAccess = 0;

  constructor(target: QueueId, ports: EnginePorts, onChange: () => void) {
    const kind = new RecordKind(queueConfigCodec, { bytesMax: 0, isPermanent: true });
    this.#ref = { kind, name: nameOf(queueConfigPrefix, target) };
    this.#ports = ports;
    this.#target = target;
    this.#onChange = onChange;
    this.whileUnrestricted = whileAbsent(this.#ref, () => {
      this.#isOutdated = true;
    });
  }

  get fields(): api.QueueConfig {
    return { paused: this.#copy.paused, rate: this.#copy.rate?.text };
  }

  get hasRate(): boolean {
    return this.#copy.rate !== undefined;
  }

  /** True under a pause or a rate, also one that has yet to be read. */
  get isRestricted(): boolean {
    return this.hasRate || this.#copy.paused === true || this.#isOutdated;
  }

  /** No message is delivered before this time; infinite during a pause. */
  get nextDeliveryMs(): number {
    return nextDeliveryMs(this.#copy);
  }

  /** Reads the record. @throws store errors */
  async refresh(): Promise<void> {
    const access = ++this.#accesses;
    const { value, damage } = await readRecord(this.#ports, this.#ref);
    if (access < this.#copyAccess) return;
    const config = this.#ref.kind.afterClockSteps(value, this.#ports.clock) ?? {};
    this.#adopt(damage === undefined ? config : this.#damaged(damage), access);
  }

  /** The writes that hold a delivery to pause and rate; undefined if there may be none now. */
  admit(view: View): readonly Write[] | undefined {
    if (!this.isRestricted) return [this.whileUnrestricted];
    const config = this.#readIn(view);
    const dueMs = nextDeliveryMs(config);
    if (dueMs <= view.nowMs) {
      const lastMs = config.rate && Math.max(dueMs, view.nowMs - rateSlackMs);
      return [this.#write({ ...config, lastMs })];
    }
    // The copy was out of date. A refusal makes the consumer ask it again.
    this.#adopt(config, ++this.#accesses);
    return undefined;
  }

  /** Changes what the request names, in one batch with `others`. @throws invalid_queue_option */
  async change(
    records: Pick<Records, "change">,
    request: api.ConfigureRequest,
    others: readonly Write[] = [],
  ) {
    const newRate = request.rate === undefined ? undefined : parseRate(request.rate);
    const result = await records.change((view) => {
      const old = this.#readIn(view);
      const paused = (request.paused ?? old.paused) || undefined;
      const rate = request.rate === undefined ? old.rate : newRate;
      const write = this.#write({ paused, rate, lastMs: rate && old.lastMs });
      return { kind: "write", writes: [write, ...others], result: { paused, rate: rate?.text } };
    });
    this.#ports.store.log?.notifications?.notify(topics.queue(this.#target));
    return result;
  }

  #readIn(view: View): ConfigRecord {
    const read = unlessDamaged(() => view.read(this.#ref));
    return "value" in read ? (read.value ?? {}) : this.#damaged(read.damage);
  }

  #damaged(damage: unknown): ConfigRecord {
    if (this.#copy !== whenDamaged) {
      const fields = { error: String(damage) };
      this.#ports.telemetry.error("queue.dispatcher.core", "queue.config_damaged", fields);
    }
    return whenDamaged;
  }

  #write(config: ConfigRecord): Write {
    return {
      ref: this.#ref,
      next: config.paused === undefined && config.rate === undefined ? undefined : config,
      done: () => this.#adopt(config, ++this.#accesses),
    };
  }

  #adopt(config: ConfigRecord, access: number): void {
    this.#copy = config;
    this.#copyAccess = access;
    this.#isOutdated = false;
    this.#onChange();
  }
}
