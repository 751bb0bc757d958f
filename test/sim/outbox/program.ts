/** One life of a program: the product's forwarder on a simulated clock, network and database. */
import { failure, LockdTransportError } from "../../../src/api/errors.ts";
import type { LockdCall, ServedLockd } from "../../../src/api/lockd.ts";
import { asUnknown } from "../../../src/client/calls/outcome.ts";
import type { Producer } from "../../../src/client/queue/enqueue-batches.ts";
import type { Forwarder } from "../../../src/features/sql/client/outbox/forwarder.ts";
import type { OutboxTable } from "../../../src/features/sql/client/outbox/outbox-table.ts";
import { untilAborted } from "../../../src/platform/pause.ts";
import type { Reply, StoreName } from "../databases/stage.ts";
import { SimProcess } from "../process.ts";
import { payloadText } from "../queue/delivery.ts";
import type { Rng } from "../rng.ts";
import { HardwareClock, SimClock } from "../sim-clock.ts";
import type { MemoryOutbox, OutboxTransaction } from "./memory-outbox.ts";
import type { Stage } from "./stage.ts";

export interface Role {
  readonly table: MemoryOutbox;
  readonly store: StoreName;
  /** The URL under which it knows that store; nothing connects to it. */
  readonly address: string;
  /** The namespace to which it has no right. */
  readonly forbidden: string | undefined;
}

/** The stores refuse the messages whose payloads begin with this. */
export const badPrefix = "bad-";

/** Most of these outlast a claim, and all the window of a user's dedupe key. */
const outagesMs = [3_000, 12_000, 25_000];

export class Program {
  readonly name: string;
  readonly role: Role;
  readonly rng: Rng;
  readonly process = new SimProcess();
  readonly clock: SimClock;
  readonly forwarder: Forwarder;
  /** The payloads of the rows that it has written. */
  readonly marks = new Set<string>();
  /** Milliseconds that each request to the database takes, beyond the usual. */
  distanceMs = 0;
  readonly #stage: Stage;

  constructor(stage: Stage, name: string, role: Role) {
    const { scheduler, oracle } = stage;
    this.#stage = stage;
    this.name = name;
    this.role = role;
    this.rng = stage.rng.fork(name);
    const offsetMs = this.rng.between(-60_000, 60_000);
    const hardware = new HardwareClock(scheduler, { originMs: 1e6, offsetMs, rate: 1 });
    const clock = new SimClock({ scheduler, hardware, process: this.process });
    const warn = (event: string, fields?: object): void => {
      stage.note(`${name} warns ${event} ${JSON.stringify(fields)}`);
      oracle.warnings.set(event, (oracle.warnings.get(event) ?? 0) + 1);
      oracle.onError(Object(fields).error);
    };
    const storeId: ServedLockd["storeId"] = (request, call = {}) =>
      this.#call("storeId", call, (lockd, signal) => lockd.storeId(request, { signal }));
    const lockd = { storeId, queues: this.#queues() };
    const deps = { lockd, place: { endpoints: role.address }, clock, logger: { warn } };
    this.clock = clock;
    this.forwarder = new stage.code.Forwarder(deps, this.#table());
  }

  /** Closes, and checks that each row that was committed before is sent or reported. */
  async close({ limitMs = Infinity, mustForward = false } = {}): Promise<void> {
    const { oracle } = this.#stage;
    const { table } = this.role;
    const own = () => table.waiting.filter(({ payload }) => this.marks.has(payloadText(payload)));
    const committed = new Set(own());
    const left = await this.forwarder.close(limitMs);
    this.#stage.note(`${this.name} has closed, and left ${JSON.stringify(left)}`);
    const staying = own().filter((row) => committed.has(row)).length;
    const report = `${staying} rows stay, and it reports ${JSON.stringify(left)}`;
    if (staying > (left?.count ?? 0)) oracle.violate("close reports", this.name, report);
    if (mustForward && (staying > 0 || left !== undefined))
      oracle.violate("close forwards", this.name, report);
    if (/abort/i.test(left?.cause ?? "")) oracle.violate("close's cause", this.name, report);
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.clock.schedule(ms, resolve));
  }

  /** One round trip to the database, which runs `statement` at most once. */
  sql<T>(text: string, statement: () => T): Promise<T> {
    const { scheduler, troubles } = this.#stage;
    const { table } = this.role;
    const travel = () =>
      scheduler.sleep(
        this.distanceMs / 2 + this.rng.between(0.1, troubles.strikes("sql-slow") ? 8e3 : 2),
      );
    const lost = () => failure("database_unavailable", `no response to ${text}`);
    const run = (): T => {
      if (scheduler.now < table.downUntilMs) throw lost();
      const result = statement();
      const marks = Object(result).rows?.map(({ payload }: never) => payloadText(payload));
      this.#stage.note(`${this.name} at ${table.name}: ${text}${marks ? ` -> ${marks}` : ""}`);
      return result;
    };
    const trip = async (): Promise<T> => {
      await travel();
      if (troubles.strikes("sql-request-lost")) throw lost();
      if (troubles.strikes("sql-request-late")) {
        const late = scheduler.sleep(this.rng.between(0, 8_000));
        late.then(run).catch((error: unknown) => this.#stage.oracle.onError(error));
        throw lost();
      }
      const result = run();
      await travel();
      if (troubles.strikes("sql-response-lost")) throw lost();
      return result;
    };
    return this.#receive(trip);
  }

  #table(): OutboxTable {
    const { table } = this.role;
    const marks = (rows: readonly { payload: Uint8Array }[]) =>
      rows.map(({ payload }) => payloadText(payload));
    return {
      insert: (db, row) =>
        this.sql(`insert ${marks([row])} for ${row.store}`, () =>
          table.insert(db as OutboxTransaction, row),
        ),
      claim: (request) => this.sql("claim", () => table.claim(request)),
      finish: (forwarder, outcome) => {
        const text = `delete [${marks(outcome.forwarded)}], set aside [${marks(outcome.refused)}]`;
        return this.sql(text, () => table.finish(forwarder, outcome));
      },
      attend: (stores) => this.sql("attend", () => table.attend(stores)),
      countOwn: (forwarder) => this.sql("count", () => table.countOwn(forwarder)),
      whyUnreadable: async () => undefined,
      groups: () => this.sql("groups", () => table.groups()),
      takeOver: () => Promise.reject(new TypeError("a forwarder takes no copy over")),
    };
  }

  #queues(): Producer["queues"] {
    return {
      enqueue: (request, payload, call = {}) =>
        this.#enqueue(request, [payload as Uint8Array], call, (lockd, signal) =>
          lockd.queues.enqueue(request, payload, { signal }),
        ),
      enqueueMany: (request, call = {}) => {
        const payloads = request.messages.map(({ payload }) => payload as Uint8Array);
        return this.#enqueue(request, payloads, call, (lockd, signal) =>
          lockd.queues.enqueueMany(request, { signal }),
        );
      },
    };
  }

  /** Refuses what a server would refuse before its engine sees it. */
  #enqueue<T>(
    { namespace }: { readonly namespace?: string | undefined },
    payloads: readonly Uint8Array[],
    call: LockdCall,
    enqueue: (lockd: ServedLockd, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const { oracle, scheduler } = this.#stage;
    const marks = payloads.map(payloadText);
    return this.#call(`enqueue ${marks}`, call, async (lockd, signal) => {
      if (namespace === this.role.forbidden) throw failure("namespace_forbidden", "no right");
      if (marks.some((mark) => mark.startsWith(badPrefix))) throw failure("invalid_body", "bad");
      const attempt = oracle.attempt(marks, this.role.table);
      return await enqueue(lockd, signal).finally(() => (attempt.toMs = scheduler.now));
    });
  }

  /** One attempt for each call, so that every failure reaches the forwarder. */
  async #call<T>(
    text: string,
    call: LockdCall,
    perform: (lockd: ServedLockd, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const { links, stores, oracle } = this.#stage;
    call.signal?.throwIfAborted();
    const node = this.rng.pick(stores[this.role.store].nodes);
    let executions = 0;
    const reply = async (signal: AbortSignal): Promise<Reply> => {
      executions += 1;
      try {
        const value = await perform(node.lockd, signal);
        this.#stage.note(`${this.name} at ${node.name}: ${text} -> ok`);
        return { kind: "result", value };
      } catch (error) {
        this.#stage.note(`${this.name} at ${node.name}: ${text} -> ${Object(error).code}`);
        oracle.onError(error);
        if (signal.aborted) return { kind: "lost" };
        const isRefusal = Object(error).status < 500;
        return { kind: "error", error: executions > 1 && !isRefusal ? asUnknown(error) : error };
      }
    };
    const execute = (signal: AbortSignal) => ({ outcome: reply(signal), answered() {} });
    const replying = this.#receive(() => links.call(node, execute, call.timeoutMs ?? 15_000));
    const replied = await untilAborted(replying, call.signal);
    if (replied.kind === "result") return replied.value as T;
    if (replied.kind === "error") throw replied.error;
    const details = { operation: text, outcomeUnknown: true };
    throw new LockdTransportError("transport", `no response to ${text}`, details);
  }

  /** Settles when the program runs, and never if it is dead. Faults strike between its steps. */
  #receive<T>(request: () => Promise<T>): Promise<T> {
    return new Promise((resolve) => {
      if (!this.process.up) return;
      const response = request();
      const arrive = (): void => {
        if (this.process.up && !this.process.frozen) this.#strike();
        this.process.deliver(1, () => resolve(response));
      };
      response.then(arrive, arrive);
    });
  }

  #strike(): void {
    const { troubles, scheduler, stores } = this.#stage;
    const { rng, role, process } = this;
    const forMs = Math.round(rng.between(0.5, 1) * rng.pick(outagesMs));
    if (troubles.strikes("program-killed")) {
      this.#stage.note(`! ${this.name} is killed`);
      process.kill();
    } else if (troubles.strikes("program-frozen")) {
      this.#stage.note(`! ${this.name} freezes for ${forMs} ms`);
      process.freeze();
      scheduler.after(forMs, () => process.thaw().map((run) => scheduler.after(0, run)));
    } else if (troubles.strikes("server-crashed")) {
      const node = rng.pick(stores[role.store].nodes);
      if (node.process.up) node.crash();
      scheduler.after(forMs, () => node.process.up || node.restart());
    } else if (troubles.strikes("database-crashed")) {
      this.#stage.note(`! ${role.table.name} is down for ${forMs / 2} ms`);
      role.table.crash(scheduler.now + forMs / 2);
    }
  }
}
