/** The programs of a run, and the transactions that they write. */
import { rowOf } from "../../../src/features/sql/client/outbox/outbox-rows.ts";
import { storeNames } from "../databases/stage.ts";
import type { MemoryOutbox } from "./memory-outbox.ts";
import { dedupeWindowMs } from "./oracle.ts";
import { badPrefix, Program, type Role } from "./program.ts";
import type { Stage } from "./stage.ts";

export const namespaces = ["default", "billing"] as const;
export const queues = ["mails", "jobs"] as const;

/** Makes a payload too large for a batch. */
const padding = "|".repeat(9_000);

export class Fleet {
  /** The current life of each program. */
  readonly programs: Program[] = [];
  readonly #stage: Stage;
  #lives = 0;
  #marks = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  /** For each store in use: one program with all rights, and up to `more` others. */
  add(table: MemoryOutbox, more: number): void {
    const { rng } = this.#stage;
    for (const store of storeNames.slice(0, rng.pick([1, 1, 2]))) {
      const full: Role = { table, store, address: `http://${store}.invalid`, forbidden: undefined };
      const restricted = { ...full, forbidden: "billing" };
      const others = Array.from({ length: rng.below(more + 1) }, () =>
        rng.pick([full, full, restricted]),
      );
      for (const role of [full, ...others]) this.#start(this.programs.length, role);
    }
  }

  #start(slot: number, role: Role): void {
    const { scheduler, rng, oracle } = this.#stage;
    const program = new Program(this.#stage, `p${slot + 1}.${++this.#lives}`, role);
    this.programs[slot] = program;
    this.#stage.note(`${program.name} opens ${role.table.name} and ${role.address}`);
    program.process.onDeath(() => {
      scheduler.after(rng.between(0, 4_000), () => this.#start(slot, role));
    });
    this.#work(program).catch((error: unknown) => oracle.crashed(error));
  }

  async #work(program: Program): Promise<void> {
    const { forwarder, rng } = program;
    const ignore = (error: unknown): void => this.#stage.oracle.onError(error);
    await forwarder.start();
    while (!this.#stage.isHealed) {
      const step = rng.weighted({ transact: 30, overlap: 8, settle: 1, close: 1 });
      if (step === "transact") await this.#transact(program).catch(ignore);
      if (step === "overlap") this.#transact(program).catch(ignore);
      if (step === "settle") forwarder.forwardAll().catch(ignore);
      if (step === "close") {
        if (rng.chance(0.5)) await this.#transact(program).catch(ignore);
        await program.close({ limitMs: rng.pick([Infinity, Infinity, 3, 2_000]) });
        return program.process.kill();
      }
      await program.sleep(rng.between(0, rng.pick([10, 500, 6_000])));
    }
  }

  /** Without faults: each program commits a batch, perhaps late and from afar, and closes at once. */
  async finish(): Promise<void> {
    for (const program of this.programs) {
      const { rng } = program;
      await this.#transact(program, rng.pick([1, 20]), rng.pick([0, 0, 70_000]));
      program.distanceMs = rng.pick([0, 600]);
      await program.close({ mustForward: true });
    }
  }

  async #transact(program: Program, rows?: number, openMs = 0): Promise<void> {
    const { oracle } = this.#stage;
    const { rng, role, process } = program;
    const { table, store, forbidden } = role;
    const { committed } = oracle;
    const transaction = table.begin();
    const rollBack = (): void => table.end(transaction, "rolled back");
    const forget = process.onDeath(rollBack);
    try {
      for (let left = rows ?? rng.pick([1, 1, 2, 5]); left > 0; left -= 1) {
        const isBad = rng.chance(0.04);
        const mark = `${isBad ? badPrefix : ""}m${++this.#marks}`;
        const [namespace, queue] = rng.chance(0.7)
          ? ["default", "mails"]
          : [rng.pick(namespaces), rng.pick(queues)];
        const group = rng.chance(0.8) ? rng.pick(["a", "a", "b"]) : undefined;
        const dedupeKey = rng.chance(0.3) ? rng.pick(["shared", mark]) : undefined;
        const options = { namespace, group, ...(dedupeKey && { dedupeKey, dedupeWindowMs }) };
        const row = await rowOf(queue, rng.chance(0.1) ? mark + padding : mark, options);
        const place = `${store}/${namespace}/${queue}`;
        const isRefusable = isBad || namespace === forbidden;
        oracle.write({ mark, table, transaction, place, group, dedupeKey, isRefusable }, committed);
        program.marks.add(mark);
        await program.forwarder.write(transaction, row);
      }
      if (rng.chance(0.1)) await program.sleep(rng.between(0, 2_000));
      if (openMs > 0) await program.sleep(openMs);
      if (rng.chance(0.15)) return;
      await program.sql("commit", () => table.end(transaction, "committed"));
    } finally {
      rollBack();
      forget();
    }
  }
}
