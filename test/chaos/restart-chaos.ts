/**
 * Planned restarts of a server on a disk, with and without a drain. Before each, every kind of
 * holder stages half of a transfer, and it does the rest at one of three moments of the restart. No
 * sum may change, no job may fail, and no work may be lost.
 *
 * The library of 0.6.0 does not wait for a server, so it may lose work that ends before the server
 * is back. It must not change a sum either.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, symlinkSync } from "node:fs";
import path from "node:path";
import { text } from "node:stream/consumers";
import { Client } from "@modelcontextprotocol/client";
import { StdioServerTransport } from "@modelcontextprotocol/server/stdio";
import { freePort } from "../../examples/support/free-port.ts";
import { createClient, type Lockd, StateNotFoundError } from "../../src/index.ts";
import { Sandbox } from "../e2e/sandbox.ts";
import { checkoutOf } from "../support/releases.ts";
import { until } from "../support/until.ts";
import { type Library, type ProgramContext, programs } from "./restart-programs.ts";
import { program, startServer } from "./server-process.ts";

const moments = ["stopping", "away", "back"] as const;
type Moment = (typeof moments)[number];

/** What work does with its signal. */
const reactions = ["stops", "throws", "ignores"] as const;

/** Holders wait 5 s. One that a busy machine has kept waiting nearly as long may lose its work. */
const waitMsMax = 4_000;

/** A shell says that it holds, and waits for a line. `work` gives its command another stdin. */
const transfer = "lockd set /from=90 >&2; echo holding; read line <&3; lockd set /to=110 >&2";
const scripts = {
  run: `lockd run $NAME/a -- sh -ec '${transfer}'`,
  script: `eval "$(lockd acquire $NAME/a)"; ${transfer}; lockd release >&2`,
  "command-worker": `lockd work $NAME --max 1 -- lockd run $NAME/a -- sh -ec '${transfer}'`,
};

interface Holder {
  readonly name: string;
  readonly isOld: boolean;
  readonly moment: Moment;
  /** From that moment until the work had ended or the server was back. */
  readonly waitedMs: Promise<number>;
  /** Resolves at the end of the work, with its error if it has failed. */
  readonly ended: Promise<unknown>;
}

/** The server, and the shells that use it. */
class Machine {
  readonly sandbox = new Sandbox();
  readonly url: string;
  readonly #port: number;
  readonly #shells = new Set<ChildProcess>();
  #server: ChildProcess | undefined;

  constructor(port: number) {
    this.#port = port;
    this.url = `http://127.0.0.1:${port}`;
  }

  isReady(): Promise<boolean> {
    return fetch(`${this.url}/readyz`).then(
      ({ ok, headers }) => ok && !headers.has("shutdown-imminent"),
      () => false,
    );
  }

  async start(drains: boolean): Promise<void> {
    const flags = ["--drain-grace", drains ? "1s" : "0s"];
    this.#server = startServer(path.join(this.sandbox.directory, "store"), this.#port, flags);
    await until(() => this.isReady());
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    if (this.#server?.kill(signal)) await once(this.#server, "exit");
  }

  shell(script: string, name = "") {
    // Only the start script passes descriptor 3 on to a command.
    const lockd = path.join(this.sandbox.directory, "lockd");
    if (!existsSync(lockd)) symlinkSync(program, lockd);
    const env = {
      ...this.sandbox.env,
      ...this.sandbox.pathEnv(),
      LOCKD_CLIENT_SERVER: this.url,
      NAME: name,
    };
    const child = spawn("/bin/sh", ["-ec", `exec 3<&0; ${script}`], { env, detached: true });
    this.#shells.add(child);
    child.on("exit", () => this.#shells.delete(child)).stdin.on("error", () => {});
    const ended = Promise.all([once(child, "exit"), text(child.stderr)]).then(([[code], stderr]) =>
      code === 0 ? undefined : `exit code ${code}: ${stderr}`,
    );
    return { child, ended };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { pid } of this.#shells) if (pid !== undefined) process.kill(-pid, "SIGKILL");
    await this.stop("SIGKILL");
    this.sandbox.remove();
  }
}

/** One restart. Its holders have keys and queues of their own, which no other restart uses. */
class Round {
  readonly #machine: Machine;
  readonly #number: number;
  readonly #lockd: Lockd;
  readonly #clients: Lockd[] = [];
  readonly #holders: Holder[] = [];
  readonly #at = {
    stopping: Promise.withResolvers<void>(),
    away: Promise.withResolvers<void>(),
    back: Promise.withResolvers<void>(),
  };

  constructor(machine: Machine, number: number) {
    this.#machine = machine;
    this.#number = number;
    this.#lockd = createClient({ endpoints: machine.url });
  }

  /** Resolves when every holder has staged half of its work. */
  async hold(libraries: { readonly current: Library; readonly old: Library }): Promise<void> {
    await Promise.all([
      this.#holdInShell(),
      ...moments.map((moment) => this.#holdInPrograms(libraries.current, false, moment)),
      ...moments.map((moment) => this.#holdInPrograms(libraries.old, true, moment)),
    ]);
  }

  async restart(): Promise<void> {
    const stopped = this.#machine.stop("SIGTERM");
    await until(async () => !(await this.#machine.isReady()));
    this.#at.stopping.resolve();
    await stopped;
    this.#at.away.resolve();
    await this.#machine.start(endsWithDrain(this.#number + 1));
    this.#at.back.resolve();
  }

  /** @returns the number of holders whose work had to be done @throws with a line for each fault */
  async check(): Promise<number> {
    const faults: string[] = [];
    const owed = new Set<string>();
    for (const { name, isOld, moment, ended, waitedMs } of this.#holders) {
      const error = await ended;
      const [a, b] = [await this.#stateOf(`${name}/a`), await this.#stateOf(`${name}/b`)];
      const { from = 100, to = 100 } = { ...a, ...b };
      if (from + to !== 200) faults.push(`${name} has left ${from} and ${to}`);
      if (moment !== "back" && (isOld || (await waitedMs) > waitMsMax)) continue;
      owed.add(name);
      if (error !== undefined) faults.push(`${name} has failed: ${error}`);
      else if (to !== 110) faults.push(`${name} has lost its work`);
    }
    // Each worker has taken its job once, so a job that has failed is still there.
    for await (const { queue, ready, delayed, inFlight, dead } of this.#lockd.queues.list()) {
      const isLeft = ready + delayed + inFlight + dead > 0;
      if (isLeft && owed.has(queue)) faults.push(`${queue} has not acknowledged its job`);
    }
    assert(faults.length === 0, faults.join("\n"));
    return owed.size;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.#lockd, ...this.#clients].map((client) => client.close()));
  }

  #stateOf(key: string): Promise<{ from?: number; to?: number }> {
    return this.#lockd.load<object>(key).catch((error: unknown) => {
      if (error instanceof StateNotFoundError) return {};
      throw error;
    });
  }

  async #newName(...words: string[]): Promise<string> {
    const name = [this.#number, ...words].join("-");
    if (name.includes("worker")) await this.#lockd.enqueue(name, "{}");
    return name;
  }

  /** Commands are slow to start, so they take turns: 18 rounds cover all combinations. */
  async #holdInShell(): Promise<void> {
    const [kind, script] = inTurn(Object.entries(scripts), this.#number);
    const moment = inTurn(moments, Math.floor(this.#number / 3));
    const name = await this.#newName(kind, moment);
    const { child, ended } = this.#machine.shell(script, name);
    void this.#at[moment].promise.then(() => child.stdin.end("\n"));
    await this.#add({ name, isOld: false, moment, ended }, once(child.stdout, "data"));
  }

  async #holdInPrograms(library: Library, isOld: boolean, moment: Moment): Promise<void> {
    const wire = this.#number % 4 < 2 ? "announced" : "never";
    const reaction = inTurn(reactions, this.#number);
    for (const [kind, run] of Object.entries(programs)) {
      const lockd = library.createClient({ endpoints: this.#machine.url, wire });
      this.#clients.push(lockd);
      const name = await this.#newName(isOld ? "old" : "new", kind, reaction, moment);
      const holding = Promise.withResolvers<void>();
      const pause: ProgramContext["pause"] = async (signal, call) => {
        holding.resolve();
        await this.#at.stopping.promise;
        // Over HTTP, only a response can tell of a drain. The work does not depend on this call.
        if (endsWithDrain(this.#number)) await call().catch(() => {});
        await this.#at[moment].promise;
        if (reaction === "throws") signal.throwIfAborted();
        return reaction === "ignores" || !signal.aborted;
      };
      const ended = run({ library, lockd, name, pause }).then(
        () => undefined,
        (error) => error,
      );
      await this.#add({ name, isOld, moment, ended }, holding.promise);
    }
  }

  async #add(holder: Omit<Holder, "waitedMs">, holding: Promise<unknown>): Promise<void> {
    const waitedMs = this.#at[holder.moment].promise.then(async () => {
      const since = performance.now();
      await Promise.race([holder.ended, this.#at.back.promise]);
      return performance.now() - since;
    });
    this.#holders.push({ ...holder, waitedMs });
    const early = holder.ended.then((error) =>
      assert.fail(`${holder.name} has ended early: ${error}`),
    );
    await Promise.race([holding, early]);
  }
}

function endsWithDrain(round: number): boolean {
  return round % 2 === 0;
}

function inTurn<T>(choices: readonly T[], turn: number): T {
  return choices[turn % choices.length] as T;
}

/** `keepalive --every` and `mcp` hold through all restarts. @returns what checks and ends them */
async function holdThroughout(machine: Machine): Promise<() => Promise<void>> {
  // The five retries of the default can run out in a slow restart, or in two that follow closely.
  const keeper = machine.shell(`eval "$(lockd acquire kept)"
    lockd keepalive --every 1s --retries 30 >/dev/null & trap 'kill $!' EXIT
    ${transfer}; trap - EXIT; kill $!; lockd release >&2
    lockd get kept --public | tr -d ' \\n' | grep -q '"from":90,"to":110'`);
  await Promise.race([once(keeper.child.stdout, "data"), keeper.ended]);
  const { child } = machine.shell("exec lockd mcp");
  const agent = new Client({ name: "test", version: "1" });
  await agent.connect(new StdioServerTransport(child.stdout, child.stdin));
  const call = async (name: string, input: Record<string, unknown>): Promise<string> => {
    const { content, isError } = await agent.callTool({ name, arguments: input });
    assert(!isError, JSON.stringify(content));
    return JSON.stringify(content);
  };
  await call("lock", { name: "agent", why: "restarts" });
  await call("add_task", { text: "outlast the restarts" });
  const id = /the task ([\w-]+)/.exec(await call("take_task", {}))?.[1];
  return async () => {
    await call("finish_task", { id, outcome: "done" });
    await call("unlock", { name: "agent" });
    keeper.child.stdin.end("\n");
    assert.equal(await keeper.ended, undefined);
  };
}

export async function runRestartChaos(restarts: number): Promise<string> {
  const current: Library = await import(`${await checkoutOf("this checkout")}/dist/index.js`);
  const old: Library = await import(`${await checkoutOf("0.6.0")}/dist/index.js`);
  await using machine = new Machine(await freePort());
  await machine.start(endsWithDrain(0));
  const finish = await holdThroughout(machine);
  let transfers = 0;
  for (let number = 0; number < restarts; number += 1) {
    await using round = new Round(machine, number);
    await round.hold({ current, old });
    await round.restart();
    transfers += await round.check();
  }
  await finish();
  return `${restarts} restarts: no sum has changed, and all ${transfers} required transfers are done`;
}
