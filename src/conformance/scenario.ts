/**
 * What the cases have in common: one transaction that takes an order from a queue, counts it in a
 * key, holds a second key unchanged, sends a mail, and inserts a row into each database.
 */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import type { Outcome } from "../api/islands.ts";
import { Engine } from "../engine/engine.ts";
import type * as lockd from "../index.ts";
import { createClient } from "../index.ts";
import { SystemClock } from "../platform/clock.ts";
import { systemRandom } from "../platform/random.ts";
import type { Clock } from "../ports/clock.ts";
import { silentTelemetry } from "../ports/telemetry.ts";
import { MemoryBackend, MemoryStore } from "../storage/memory/memory-store.ts";
import type { DeciderFixture, FurtherFixture, StoreFixture } from "./fixture.ts";
import { overriding, Program, type Step } from "./program.ts";

/** No lease ends by itself during a case, however busy the machine is. */
export const leaseMs = 600_000;

type Body = (tx: lockd.DatabaseTransaction<unknown>) => Promise<unknown>;

export type Fixtures = {
  readonly decider: DeciderFixture<unknown>;
  readonly further?: FurtherFixture<unknown> | undefined;
};

/** A program, with a client of one store and the databases that it has opened. */
export type Opened = Awaited<ReturnType<Scenario["open"]>>;

export class Scenario {
  readonly fixtures: Fixtures;
  /** The database whose adapter is tested. */
  readonly subject: DeciderFixture<unknown> | FurtherFixture<unknown>;
  readonly value = randomUUID();
  // `start` sets these. Nothing is injected into them, and they run no recovery.
  store!: StoreFixture;
  client!: lockd.Lockd;
  adapter!: lockd.DatabaseAdapter<unknown>;
  manager: lockd.ResourceManager<unknown> | undefined;
  /** What the last run of `order` has taken. */
  taken!: { txnId: string; key: lockd.TransactionKey; message: lockd.TransactionMessage };
  readonly #programs = new Set<Program>();
  readonly #stores: StoreFixture[] = [];
  readonly #clock: Clock;
  #passedMs = 0;

  constructor(fixtures: Fixtures) {
    const system = new SystemClock();
    this.fixtures = fixtures;
    this.subject = fixtures.further ?? fixtures.decider;
    this.#clock = overriding<Clock>(() => system, {
      wallMs: () => (system.wallMs() + this.#passedMs) as ReturnType<Clock["wallMs"]>,
    });
  }

  async start(): Promise<void> {
    this.adapter = await this.fixtures.decider.connect();
    this.manager = await this.fixtures.further?.connect();
    this.store = await this.newStore();
    this.client = this.#clientOf(this.store);
    await this.client.enqueue("orders", this.value);
  }

  /** Leaves nothing open or prepared for the next case, even after a failure. */
  async end(): Promise<void> {
    for (const program of this.#programs) await program.kill();
    for (const store of this.#stores) await store.close();
    for (const id of await this.prepared()) await this.manager?.rollback(this.adapter.decider, id);
  }

  /** Moves the stores' clock. */
  pass(ms: number): void {
    this.#passedMs += ms;
  }

  async newStore(): Promise<StoreFixture> {
    const store = await (this.fixtures.decider.openStore?.(this.#clock) ?? inMemory(this.#clock));
    this.#stores.push(store);
    return store;
  }

  #clientOf(store: StoreFixture, program = new Program(this.#clock.wallMs)): lockd.Lockd {
    this.#programs.add(program);
    const transport = program.transport(() => store.transport);
    return createClient({ transport, clock: program.clock });
  }

  /** Starts a program, which settles what waits for the database. */
  async open(store = this.store, program = new Program(this.#clock.wallMs)) {
    const adapter = program.adapter(await this.fixtures.decider.connect());
    const database = await this.#clientOf(store, program).database(adapter);
    const manager = await this.fixtures.further?.connect();
    const further = manager && (await database.with(program.manager(manager)));
    await program.idle();
    return { program, database, further };
  }

  /** Runs all of recovery in a new program. */
  async recover(store = this.store): Promise<void> {
    await (await this.open(store)).database.settle();
  }

  /** Runs the transaction, with `more` at the end of its body. */
  async order({ database, further }: Opened, more?: Body): Promise<void> {
    const body: Body = async (tx) => {
      const message = await tx.dequeue("orders", { waitMs: "none", visibilityMs: leaseMs });
      assert(message !== null, "the order is in its queue");
      const key = await tx.acquire("count");
      this.taken = { txnId: tx.txnId, key, message };
      await key.save({ orders: 1 });
      await tx.acquire("lock");
      await tx.enqueue("mails", this.value);
      await tx.sql((db) => this.fixtures.decider.insert(db, this.value));
      if (further) await tx.on(further).sql((db) => this.subject.insert(db, this.value));
      await more?.(tx);
    };
    await database.transaction(body, { ttlMs: leaseMs, waitMs: "none" });
  }

  /** Runs a transaction until its `nth` such step. `resume` settles as the transaction does. */
  async pauseAt(
    step: Step,
    options: { nth?: number; by?: Opened; run?: (by: Opened) => Promise<unknown> } = {},
  ) {
    const { nth = 1, by = await this.open(), run = () => this.order(by) } = options;
    const paused = by.program.pauseAt(step, nth);
    const running = run(by);
    const resume = await Promise.race([paused, running.then(() => undefined)]);
    assert(resume !== undefined, `the transaction has ended before its ${step}`);
    return {
      kill: () => by.program.kill(),
      resume: () => Promise.resolve(resume()).then(() => running),
    };
  }

  async killAt(...where: Parameters<Scenario["pauseAt"]>): Promise<void> {
    await (await this.pauseAt(...where)).kill();
  }

  async during(member: "whileDown" | "withAnother" | "withStandby", work: () => Promise<void>) {
    let isDone = false;
    await this.subject[member]?.(async () => {
      await work();
      isDone = true;
    });
    assert(isDone, `${member} must await work, and fail with it`);
  }

  /** Sends the store a decision, as the program or its recovery would. */
  async decide(state: string, decider: string | undefined): Promise<string> {
    const { txnId } = this.taken;
    const participants = [{ namespace: "default", key: "count" }];
    const request = { txnId, state, decider, participants, txnLocal: true };
    return (await this.store.transport.transactions.decide(request)).state;
  }

  /** The ids that are prepared in the further database. */
  async prepared(decider = this.adapter?.decider): Promise<readonly string[]> {
    return (await this.manager?.prepared(decider)) ?? [];
  }

  /** The states of the outcome rows whose ids follow `after`. */
  async rows(after?: string): Promise<Map<string, Outcome>> {
    const all = new Map<string, Outcome>();
    for (let last = after; ;) {
      const page = await this.adapter.rows(last);
      if (page.length === 0) return all;
      for (const { txnId, state } of page) {
        assert(txnId > (last ?? ""), `rows has returned ${txnId} after ${last}`);
        all.set(txnId, state);
        last = txnId;
      }
    }
  }

  /** Commits outcome rows by themselves. */
  async writeRows(ids: readonly string[]): Promise<void> {
    const open = await this.adapter.begin();
    await open.prepare(ids).catch(async (error: unknown) => {
      await open.rollback();
      throw error;
    });
    await open.commit();
  }

  async isHeld(key: string): Promise<boolean> {
    const tried = await this.client.tryAcquire(key);
    if (tried.acquired) await tried.lease.release();
    return !tried.acquired;
  }

  /** How many messages a consumer gets now, and how many others the queue has. */
  async messages(queue: string, store = this.store): Promise<[ready: number, held: number]> {
    const options = { owner: "test", waitMs: "none", pageSize: 9 } as const;
    const ready = await this.#clientOf(store).dequeueBatch(queue, options);
    const [all] = (await store.transport.queues.list({ queue })).queues;
    const held = all ? all.ready + all.delayed + all.inFlight - ready.length : 0;
    for (const message of ready) await message.defer();
    return [ready.length, held];
  }

  /** Asserts all that others see of the transaction. `rows` are the deciding database's. */
  async expect(
    state: Outcome | "prepared",
    { rows = Number(state === "commit"), further = state } = {},
  ): Promise<void> {
    const seen = {
      rows: await this.fixtures.decider.count(this.value),
      furtherRows: await this.fixtures.further?.count(this.value),
      furtherPrepared: this.manager && (await this.prepared()).length,
      held: [await this.isHeld("count"), await this.isHeld("lock")],
      version: (await this.client.describe("count")).version,
      orders: await this.messages("orders"),
      mails: (await this.messages("mails"))[0],
    };
    assert.deepEqual(seen, {
      rows,
      furtherRows: this.manager && Number(further === "commit"),
      furtherPrepared: this.manager && Number(further === "prepared"),
      held: [state === "prepared", state === "prepared"],
      version: Number(state === "commit"),
      orders: [Number(state === "rollback"), Number(state === "prepared")],
      mails: Number(state === "commit"),
    });
  }
}

function inMemory(clock: Clock): StoreFixture {
  let backend = new MemoryBackend();
  const start = (): Engine =>
    new Engine({
      store: new MemoryStore({ backend }),
      clock,
      random: systemRandom(),
      telemetry: silentTelemetry,
      transactions: { backendHash: "conformance" },
      defaultNamespace: "default",
      jsonBytesMax: 1024,
      defaultTtlSeconds: 30,
      maxTtlSeconds: 1800,
      acquireBlockSeconds: 60,
    });
  const store = {
    transport: start(),
    close: () => store.transport.close(),
    async restart(): Promise<void> {
      // The new engine gets a copy, and so nothing that the old one writes as it closes.
      backend = new MemoryBackend(backend);
      await store.close();
      store.transport = start();
    },
  };
  return store;
}
