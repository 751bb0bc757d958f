/** The processes of the sample application in examples/postgresql-orders, for a test to kill. */
import { type ChildProcess, fork } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { connect } from "node:net";
import path from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import type { PostgresServer } from "../support/postgres.ts";
import { until } from "../support/until.ts";
import type { ProbeCommand, ProbeEvent } from "./order-probe.ts";
import { startServer } from "./server-process.ts";

const sample = path.join(import.meta.dirname, "../../examples/postgresql-orders");
const probe = path.join(import.meta.dirname, "order-probe.ts");

/** The numbers of the checkout programs; 0 and 1 are the workers. */
export const checkouts = [2, 3] as const;

/** A number is one of the sample's programs. */
export type Victim = number | "server" | "postgres";

export interface ShopOptions {
  readonly directory: string;
  readonly port: number;
  /** One for each checkout program. */
  readonly checkoutPorts: readonly number[];
  readonly postgres: PostgresServer;
  readonly databaseUrl: string;
  readonly separateCommits: boolean;
}

/** Who has looked up a transaction's outcome, and what it was. */
export interface Lookup {
  readonly state: string;
  /** True if the worker that began the transaction had been killed. */
  readonly isOrphan: boolean;
}

export class OrderShop extends EventEmitter<{ probe: [event: ProbeEvent, at: number] }> {
  /** The first lookup of each transaction. Only a prepared one is ever looked up. */
  readonly lookups = new Map<string, Lookup>();
  /** How often the programs have printed each line, with ids and numbers left out. */
  readonly complaints = new Map<string, number>();
  /** Rejects when a program ends by itself with a failure. */
  readonly failed: Promise<never>;
  readonly #fail: (error: Error) => void;
  readonly #options: ShopOptions;
  readonly #processes = new Map<Victim, ChildProcess>();
  readonly #authors = new Map<string, ChildProcess>();

  constructor(options: ShopOptions) {
    super();
    this.#options = options;
    const { promise, reject } = Promise.withResolvers<never>();
    this.failed = promise;
    this.#fail = reject;
  }

  get checkoutPorts(): readonly number[] {
    return this.#options.checkoutPorts;
  }

  /** Waits for the server and for PostgreSQL, but not for a program. */
  async start(victim: Victim): Promise<void> {
    const { directory, port, postgres } = this.#options;
    if (victim === "postgres") return await postgres.restart();
    if (victim !== "server") return this.#startProgram(victim);
    this.#processes.set(victim, startServer(directory, port));
    await until(async () => {
      await sleep(50);
      const socket = connect(port, "127.0.0.1");
      await once(socket, "connect");
      socket.destroy();
    });
  }

  async kill(victim: Victim, signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    if (victim === "postgres") return await this.#options.postgres.kill();
    const child = this.#processes.get(victim);
    if (child?.kill(signal) === true) await once(child, "exit");
  }

  async close(): Promise<void> {
    await Promise.all([...this.#processes.keys()].map((victim) => this.kill(victim)));
  }

  command(at: number, command: ProbeCommand): void {
    const child = this.#processes.get(at);
    if (child?.killed === false) child.send(command);
  }

  /** The next event of a program that is wanted. */
  next(at: number, isWanted: (event: ProbeEvent) => boolean): Promise<ProbeEvent> {
    return new Promise((resolve) => {
      const listener = (event: ProbeEvent, from: number): void => {
        if (from !== at || !isWanted(event)) return;
        this.off("probe", listener);
        resolve(event);
      };
      this.on("probe", listener);
    });
  }

  #startProgram(at: number): void {
    const { port, checkoutPorts, databaseUrl, separateCommits } = this.#options;
    const ownPort = checkoutPorts[at - checkouts[0]];
    const [file, ...rest] = ownPort === undefined ? ["worker.ts"] : ["checkout.ts", `${ownPort}`];
    const child = fork(`${sample}/${file}`, [`http://127.0.0.1:${port}`, databaseUrl, ...rest], {
      execArgv: ["--import", probe],
      env: { ...process.env, SEPARATE_COMMITS: separateCommits ? "1" : "" },
      stdio: ["ignore", "inherit", "pipe", "ipc"],
    });
    this.#processes.set(at, child);
    const lines: string[] = [];
    createInterface(child.stderr ?? process.stdin).on("line", (line) => {
      lines.push(line);
      const kind = line.replace(/[\w-]*\d[\w-]*/g, "N");
      this.complaints.set(kind, (this.complaints.get(kind) ?? 0) + 1);
    });
    child.on("close", (code) => {
      if (code) this.#fail(new Error(`${file} has failed:\n${lines.slice(-40).join("\n")}`));
    });
    child.on("message", (event: ProbeEvent) => {
      const { txnId } = event;
      if (event.kind === "step" && event.step === "row") this.#authors.set(txnId, child);
      if (event.kind === "lookup" && !this.lookups.has(txnId)) {
        const isOrphan = this.#authors.get(txnId)?.killed === true;
        this.lookups.set(txnId, { state: event.state, isOrphan });
      }
      if (!child.killed) this.emit("probe", event, at);
    });
  }
}
