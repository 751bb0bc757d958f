/**
 * The part of the queue workload that concerns schedules, on a cluster of its own with the same
 * faults. Clients add, replace and remove schedules, and take, fail, cancel and purge messages.
 */
import type { ServedLockd } from "../../../src/api/lockd.ts";
import { loadCron } from "../../../src/engine/queues/cron.ts";
import { scheduleCodec, schedulePrefix } from "../../../src/engine/queues/schedule-record.ts";
import { EngineSchedules } from "../../../src/engine/queues/schedules.ts";
import { Cluster } from "../cluster.ts";
import { Faults } from "../faults.ts";
import type { OnLog } from "../log/log-cluster.ts";
import type { Mutant } from "../mutant.ts";
import { replaced } from "../replaced.ts";
import { Rng } from "../rng.ts";
import { Scheduler } from "../scheduler.ts";
import { Trace } from "../trace.ts";
import type { Violation } from "../violation.ts";
import { withApply } from "../with-apply.ts";
import { Occurrences, withoutOverlap } from "./occurrences.ts";
import type { QueueScenario } from "./scenario.ts";
import { callTimeoutMs } from "./worker.ts";

/** Loading a module takes real time, which a run must not depend on. */
const cron = await loadCron();

const queue = "timed";
const minuteMs = 60_000;
const clients = 3;
const roundsEach = 12;

/** `kept` is replaced but never removed, so none of its occurrences may repeat. */
const kept = { name: "kept", cron: "* * * * *", queue, maxAttempts: 1 };

const alone = { ...kept, name: withoutOverlap, noOverlap: true, maxAttempts: 3 };

interface ScheduleOptions {
  readonly mutant?: Mutant;
  readonly trace?: boolean;
  readonly log?: OnLog;
}

interface ScheduleReport {
  readonly violations: readonly Violation[];
  readonly traceHash: string;
  readonly trace: readonly string[];
}

class ScheduleRun {
  readonly #rng: Rng;
  readonly #scheduler: Scheduler;
  readonly #cluster: Cluster;
  readonly #occurrences: Occurrences;

  constructor(scenario: QueueScenario, options: ScheduleOptions) {
    const { seed, exclusive, clockFaults, nodes, rates } = scenario;
    const rng = new Rng(seed, "schedules");
    const scheduler = new Scheduler(rng.fork("ties"));
    const faults = new Faults(rng.fork("faults"), rates);
    const kind = { exclusive, clockFaults, nodes, mutant: options.mutant, log: options.log };
    const trace = new Trace(options.trace ?? false);
    this.#rng = rng;
    this.#scheduler = scheduler;
    this.#cluster = new Cluster({ rng, scheduler, faults, trace, ...kind });
    this.#occurrences = new Occurrences(this.#cluster, kept.name);
  }

  async run(): Promise<ScheduleReport> {
    const cluster = this.#cluster;
    cluster.startFaults();
    const all = Array.from({ length: clients }, (_, at) => this.#rng.fork(`client ${at}`));
    const running = all.map((rng) => ({ run: () => this.#client(rng) }));
    await cluster.runAll(running, 60 * minuteMs);
    await cluster.stopFaults(90_000);
    this.#occurrences.checkStore();
    await this.#checkProgress();
    cluster.checkOutcomes();
    return { violations: cluster.violations, ...cluster.summary() };
  }

  async #client(rng: Rng): Promise<void> {
    for (let round = 0; round < roundsEach; round += 1) {
      const weights = { take: 8, add: 3, other: 2, drop: 3, run: 3 };
      const what = round === 0 ? "add" : rng.weighted(weights);
      const options = rng.pick([{}, { group: "g" }, { ttlMs: 20_000 }, { noOverlap: true }]);
      const isFirst = rng.chance(0.5);
      const payload = rng.pick(["a", "b"]);
      await this.#call(rng, async ({ schedules, queues }) => {
        if (what === "add") return schedules.add({ ...kept, ...options, payload });
        if (what === "run")
          return schedules.add({ ...alone, payload }).then(() => schedules.run(alone));
        if (what === "other") {
          const other = { ...kept, ...options, name: "other", payload };
          return isFirst ? schedules.add(other) : schedules.remove(other);
        }
        if (what === "take") {
          const [one] = await queues.dequeue({ queue, owner: "w", waitSeconds: -1 });
          return one && (isFirst ? queues.ack(one) : queues.nack(one));
        }
        if (isFirst) return queues.purgeMessages({ queue });
        const [one] = (await schedules.list({})).schedules;
        return one && queues.cancel({ queue, messageId: one.nextMessageId });
      });
      this.#occurrences.checkStore();
      // The clients wake together, so that they race for what has fallen due.
      await this.#scheduler.sleep(30_000 - (this.#scheduler.now % 30_000) + rng.between(0, 5));
    }
  }

  #call(rng: Rng, run: (lockd: ServedLockd) => Promise<unknown>) {
    const { network, nodes } = this.#cluster;
    return network.call(
      rng.pick(nodes),
      { verb: "schedule", about: {}, run: (_queues, _signal, lockd) => run(lockd) },
      callTimeoutMs,
    );
  }

  /** Without faults, a consumer that comes every half minute gets every occurrence. */
  async #checkProgress(): Promise<void> {
    const cluster = this.#cluster;
    const call = (run: (lockd: ServedLockd) => Promise<unknown>) =>
      cluster.settled(this.#call(this.#rng, run));
    await call(({ schedules }) => schedules.add({ ...kept, payload: "last" }));
    const times: number[] = [];
    for (let round = 0; round < 10; round += 1) {
      await cluster.pass(minuteMs / 2);
      await call(async ({ queues }) => {
        // Ends with `waiting`. A single dequeue may return only what its node knew before.
        for (;;) {
          const [one] = await queues.dequeue({ queue, owner: "w", waitSeconds: -1 });
          if (one === undefined) return;
          await queues.ack(one);
          if (Buffer.from(one.payload as Uint8Array).toString() !== "last") continue;
          times.push(Date.parse(one.attributes.lockd_scheduled_at as string));
        }
      });
    }
    const isRegular = times.every((ms, at) => ms === (times[0] ?? 0) + at * minuteMs);
    if (times.length < 4 || !isRegular) this.#violate(`five minutes gave [${times}]`);
  }

  #violate(text: string): void {
    this.#cluster.violate("schedules", text);
  }
}

export async function runSchedules(
  scenario: QueueScenario,
  options: ScheduleOptions,
): Promise<ScheduleReport> {
  return await withCron(() => new ScheduleRun(scenario, options).run());
}

/** Every run with schedules goes through this. */
export async function withCron<Result>(run: () => Promise<Result>): Promise<Result> {
  const restore = replaced(EngineSchedules.prototype, "cron", () => async () => cron);
  return await run().finally(restore);
}

export const scheduleMutants: readonly Mutant[] = [
  {
    name: "no successor",
    bug: "a delivery or a cancel does not create the next occurrence",
    install: () =>
      replaced(EngineSchedules.prototype, "advance", () => (_view, _seen, taken) => taken),
  },
  {
    name: "last job forgotten",
    bug: "a schedule's record is stored without its last job, so the next one overlaps it",
    install: () =>
      replaced(
        scheduleCodec,
        "encode",
        (encode) => (record, writeId) => encode({ ...record, last: undefined }, writeId),
      ),
  },
  {
    name: "schedule without a condition",
    bug: "a batch that writes a schedule does not check that it is unchanged",
    store: (store) =>
      withApply(store, (batch) => {
        const isSchedule = batch.some(({ name }) => name.startsWith(schedulePrefix));
        const blind = batch.map((step) => ({ ...step, when: { kind: "any" } as const }));
        return store.apply(isSchedule ? blind : batch);
      }),
  },
];
