/** One life of a program: the product's client on a simulated clock, network and pool. */

import type { QueueCalls } from "../../../src/client/queue/queue-calls.ts";
import type { Database, LockdClient } from "../../../src/client/types.ts";
import type { ResourceManager } from "../../../src/features/sql/client/ports.ts";
import {
  type Fault,
  type MemoryHandle,
  MemoryPool,
  type Statement,
} from "../../support/memory-database-pool.ts";
import type { Rng } from "../rng.ts";
import { SimProgram } from "../sim-program.ts";
import type { DatabaseName, FurtherName, Role, Stage, StoreName } from "./stage.ts";
import { type Caller, transportTo } from "./transport.ts";

/** The statements behind the methods of the two ports, where the names differ. */
const deciderSteps = { prepare: "write rows", insert: "sql" };
const furtherSteps = { commit: "commit prepared", prepared: "list prepared", insert: "sql" };

export class Program extends SimProgram implements Caller {
  readonly name: string;
  readonly role: Role;
  readonly rng: Rng;
  readonly clients = new Map<StoreName, LockdClient>();
  readonly opened = new Map<StoreName, Database<MemoryHandle>>();
  readonly further = new Map<FurtherName, ResourceManager<MemoryHandle>>();
  readonly pools = new Map<DatabaseName, MemoryPool>();
  /** Called just before a response reaches the program. */
  onStep: (step: string, hasFailed: boolean) => void = () => {};
  readonly #stage: Stage;

  constructor(stage: Stage, name: string, role: Role) {
    const { scheduler, hasWrongClocks, isHealed } = stage;
    const rng = stage.rng.fork(name);
    super(scheduler, hasWrongClocks && !isHealed ? rng.between(-5_000, 5_000) : 0);
    this.#stage = stage;
    this.name = name;
    this.role = role;
    this.rng = rng;
  }

  /** Opens everything, as a program does at its start. */
  async open(): Promise<void> {
    const stage = this.#stage;
    const { decider, stores, further } = this.role;
    stage.note(`${this.name} opens ${[decider, ...stores, ...further].join(" ")}`);
    const adapter = this.#gated(decider, this.#pool(decider).adapter, deciderSteps);
    const warn = (event: string, fields?: object): void => {
      stage.note(`${this.name} warns ${event} ${JSON.stringify(fields)}`);
      stage.oracle.onWarning(event, Object(fields).error);
    };
    const options = { clock: this.clock, random: this.rng, logger: { debug() {}, warn } };
    for (const store of stores) {
      const client = stage.code.clientOver(() => transportTo(stage, store, this), options);
      this.clients.set(store, client);
      // `client.database` imports this function, which takes real time.
      this.opened.set(store, await stage.code.openDatabase(client as never as QueueCalls, adapter));
    }
    for (const name of further) {
      const manager = this.#gated(name, this.#pool(name).resourceManager, furtherSteps);
      for (const database of this.opened.values()) await database.with(manager);
      this.further.set(name, manager);
    }
  }

  async close(): Promise<void> {
    // Its consumer may be finishing a transaction that uses the other clients.
    await this.clients.get("east")?.close();
    await Promise.all([...this.clients.values()].map((client) => client.close()));
  }

  kill(): void {
    this.process.kill();
    for (const pool of this.pools.values()) pool.kill();
  }

  receive<T>(step: string, response: Promise<T>): Promise<T> {
    return new Promise((resolve) => {
      const arrive = (hasFailed: boolean): void => {
        if (this.isAlive && !this.process.frozen) this.onStep(step, hasFailed);
        this.process.deliver(1, () => resolve(response));
      };
      response.then(
        () => arrive(false),
        () => arrive(true),
      );
    });
  }

  /** The same object, whose results reach this program only while it runs. */
  #gated<T extends object>(at: DatabaseName, port: T, steps: Record<string, string>): T {
    const entries = Object.entries(port).map(([name, member]) => {
      if (name === "db") return [name, this.#gated(at, member, steps)];
      const isLocal =
        /^is(Transient|Conflict)$/.test(name) || (name === "fingerprint" && "db" in port);
      if (typeof member !== "function" || isLocal) return [name, member];
      const call = async (...args: unknown[]): Promise<unknown> => {
        const note = (text: unknown) =>
          this.#stage.note(`${this.name} at ${at}: ${name} ${args.join(" ")} -> ${text ?? "ok"}`);
        const response: Promise<unknown> = member(...args);
        response.then(
          (value) => note(name === "begin" ? undefined : JSON.stringify(value)),
          (error) => note(error.code),
        );
        const value = await this.receive(steps[name] ?? name, response);
        return name === "begin" ? this.#gated(at, Object(value), steps) : value;
      };
      return [name, call];
    });
    return Object.fromEntries(entries);
  }

  #pool(name: DatabaseName): MemoryPool {
    const { databases, scheduler, troubles, code } = this.#stage;
    const database = databases[name];
    const travel = async (): Promise<void> => {
      const msMax = troubles.strikes("sql-slow") ? this.rng.pick([1_000, 12_000]) : 2;
      await scheduler.sleep(this.rng.between(0.1, msMax));
      const frozenMs = database.frozenUntilMs - scheduler.now;
      if (frozenMs > 0) await scheduler.sleep(frozenMs);
    };
    const fault = (statement: Statement) => this.#fault(statement);
    const duty = code.neglect?.[name === this.role.decider ? "decider" : "further"];
    const pool = new MemoryPool(database, {
      without: duty ? [duty] : [],
      travel,
      fault,
      pageRows: 5,
    });
    this.pools.set(name, pool);
    return pool;
  }

  #fault(statement: Statement): Fault | undefined {
    const { troubles, plan } = this.#stage;
    for (let draws = plan.focus.includes(statement) ? 15 : 1; draws > 0; draws -= 1) {
      if (troubles.strikes("sql-request-lost")) return "lost request";
      if (troubles.strikes("sql-response-lost")) return "lost response";
      if (!troubles.strikes("sql-request-late")) continue;
      return { lateMs: this.rng.between(0, this.rng.pick([50, 3_000, 25_000])) };
    }
    return undefined;
  }
}
