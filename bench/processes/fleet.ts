/** The processes of one measurement, on a new database behind the delaying proxy. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { Client } from "pg";
import { delayed } from "../peers/services.ts";
import {
  type Measured,
  measured,
  owned,
  scratchDirectory,
  startLockd,
} from "../support/children.ts";
import { sum } from "../support/median.ts";
import { createLeases, type Target } from "./applications.ts";
import type { Orders } from "./instance.ts";

export interface Contender {
  readonly title: string;
  /** The built checkout of lockd; undefined for the peers. */
  readonly checkout: string | undefined;
  readonly hasServer: boolean;
}

/** What has been spent so far. The CPU is that of the instances, the server and PostgreSQL. */
export interface Spent {
  readonly statements: number;
  readonly cpuMs: number;
}

type ResultOf<Name extends keyof Orders> = Awaited<ReturnType<Orders[Name]>>;

const delayMs = 1;
const responseMsMax = 300_000;

const instanceProgram = path.join(import.meta.dirname, "instance.ts");
const proxyProgram = path.join(import.meta.dirname, "../support/delaying-proxy.ts");

/** The child's next message. @throws if it ends first, or takes too long */
async function responseOf<Response>(child: ChildProcess): Promise<Response> {
  const gaveUp = new AbortController();
  const onExit = (): void => gaveUp.abort(new Error("a process has ended"));
  const timer = setTimeout(() => gaveUp.abort(new Error("a process hangs")), responseMsMax);
  if (!child.once("exit", onExit).connected) onExit();
  try {
    return (await once(child, "message", { signal: gaveUp.signal }))[0];
  } finally {
    clearTimeout(timer);
    child.off("exit", onExit);
  }
}

export class Instance {
  readonly #child: ChildProcess;

  constructor(child: ChildProcess) {
    this.#child = child;
  }

  /** One order at a time. */
  async ask<Name extends keyof Orders>(
    name: Name,
    ...words: Parameters<Orders[Name]>
  ): Promise<ResultOf<Name>> {
    const response = responseOf<{ result: ResultOf<Name> }>(this.#child);
    // If the process has ended, the response says so.
    this.#child.send([name, ...words], () => {});
    return (await response).result;
  }
}

async function runSql(url: string, statement: string): Promise<void> {
  const client = new Client(url);
  await client.connect();
  await client.query(statement).finally(() => client.end());
}

export class Fleet {
  /** The instances that are measured. */
  instances: readonly Instance[] = [];
  readonly #postgres: Measured;
  readonly #databaseUrl: string;
  readonly #proxy: ChildProcess;
  /** The instances and the server, in the order of their start. */
  readonly #running: Measured[] = [];
  #target: Target = { url: "", checkout: undefined };
  #outsider: Promise<Instance> | undefined;

  constructor(postgres: Measured) {
    this.#postgres = postgres;
    this.#databaseUrl = new URL("/fleet?sslmode=disable", postgres.url).href;
    const words = [this.#databaseUrl, String(delayMs)];
    const stdio = ["ignore", "pipe", "inherit", "ipc"] as const;
    this.#proxy = owned(fork(proxyProgram, words, { stdio: [...stdio] }));
  }

  async start({ checkout, hasServer }: Contender, processes: number): Promise<void> {
    let url = String(await once(this.#proxy.stdout ?? this.#proxy, "data")).trim();
    await runSql(this.#postgres.url, "CREATE DATABASE fleet");
    if (checkout === undefined) await runSql(this.#databaseUrl, createLeases);
    if (hasServer) {
      const serve = () => startLockd(url, [], { LOCKD_CACHE_DIR: scratchDirectory() });
      const server = (await delayed(serve, delayMs)()) as Measured;
      this.#running.push(server);
      url = server.url;
    }
    this.#target = { url, checkout };
    this.instances = await Promise.all(Array.from({ length: processes }, () => this.#fork()));
  }

  /** A further process, which enqueues and checks. It starts when it is first needed. */
  outsider(): Promise<Instance> {
    this.#outsider ??= this.#fork();
    return this.#outsider;
  }

  askAll<Name extends keyof Orders>(name: Name, ...words: Parameters<Orders[Name]>) {
    return Promise.all(this.instances.map((instance) => instance.ask(name, ...words)));
  }

  /** Autovacuum would do this within a minute. */
  analyze(): Promise<void> {
    return runSql(this.#databaseUrl, "ANALYZE");
  }

  async spent(): Promise<Spent> {
    const cpuMicros = sum([this.#postgres, ...this.#running].map((each) => each.cpuMicros()));
    this.#proxy.send("count");
    return { statements: await responseOf(this.#proxy), cpuMs: cpuMicros / 1000 };
  }

  async stop(): Promise<void> {
    for (const each of this.#running.toReversed()) await each.stop();
    await measured(this.#proxy, "").stop();
    await runSql(this.#postgres.url, "DROP DATABASE IF EXISTS fleet WITH (FORCE)");
  }

  /** Each instance has a cache of its own, as on a machine of its own. */
  async #fork(): Promise<Instance> {
    const home = scratchDirectory();
    const env = { ...process.env, LOCKD_CACHE_DIR: home, LOCKD_CONFIG_DIR: home };
    const words = [JSON.stringify(this.#target)];
    const child = owned(fork(instanceProgram, words, { env, execArgv: ["--no-warnings"] }));
    this.#running.push(measured(child, ""));
    await responseOf(child);
    return new Instance(child);
  }
}
