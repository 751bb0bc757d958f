/** A sandbox with a PostgreSQL database of its own, for the commands that take `--postgres`. */
import { existsSync } from "node:fs";
import path from "node:path";
import type { TestContext } from "vitest";
import { freshDatabase, type PostgresServer, type TestDatabase } from "../support/postgres.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { until } from "../support/until.ts";
import { type RunningProcess, Sandbox } from "./sandbox.ts";

/** Shell functions. `await_file` lets a test choose when a command goes on. */
const functions = `
insert() { lockd sql 'INSERT INTO orders VALUES ($1)' "$1"; }
await_file() { touch "$1.reached"; until [ -e "$1" ]; do sleep 0.05; done; }`;

export class Shop extends Sandbox {
  readonly db: TestDatabase;
  readonly #context: TestContext;

  constructor(context: TestContext, db: TestDatabase) {
    super();
    this.db = db;
    this.#context = context;
    Object.assign(this.env, this.pathEnv(), db.env, { TMPDIR: this.directory });
    context.onTestFinished(() => this.remove());
  }

  /** Its table `orders` has no unique key. */
  static async open(context: TestContext, server?: PostgresServer): Promise<Shop> {
    const db = await (server?.database() ?? freshDatabase(context));
    await db.query("CREATE TABLE orders (name text)");
    return new Shop(context, db);
  }

  /** Starts `lockd WORDS --postgres URL -- sh -c SCRIPT`, which ends with the test. */
  supervise(words: string, script: string, url = this.db.bareUrl): RunningProcess {
    const command = ["sh", "-c", `${functions}\n${script}`];
    const started = this.start([...words.split(" "), "--postgres", url, "--", ...command]);
    this.#context.onTestFinished(() => void started.child.kill("SIGKILL"));
    return started;
  }

  async reached(file: string): Promise<void> {
    await until(() => existsSync(path.join(this.directory, `${file}.reached`)));
  }

  async orders(): Promise<unknown[]> {
    return (await this.db.query("SELECT name FROM orders ORDER BY 1")).map(({ name }) => name);
  }

  /** Takes all messages of a queue, and returns `payload:failures` for each. */
  async drain(queue: string): Promise<string[]> {
    const script = 'echo "$(cat):$LOCKD_QUEUE_FAILURE_ATTEMPTS"';
    const { stdout } = await this.run(["work", queue, "--no-wait", "--", "sh", "-c", script]);
    return stdout.split("\n").slice(0, -1).sort();
  }

  /** A URL of the database through a proxy. */
  async proxied(): Promise<{ readonly proxy: TcpProxy; readonly url: string }> {
    const proxy = await TcpProxy.before(this.db.bareUrl);
    this.#context.onTestFinished(() => proxy.close());
    return { proxy, url: this.db.at(new URL(proxy.url).port).bareUrl };
  }

  /** Kills a supervisor whose transaction is prepared, before or after PostgreSQL's commit. */
  async killAtCommit(words: string, script: string, lost: "request" | "response"): Promise<void> {
    const { proxy, url } = await this.proxied();
    proxy.decide = (direction, chunk) =>
      direction === lost && chunk.includes("COMMIT\0") ? "stall" : undefined;
    const { child, ended } = this.supervise(words, script, url);
    await until(() => proxy.faults > 0);
    child.kill("SIGKILL");
    await ended;
  }
}
