/**
 * Two servers and ten other processes on one bucket, while they are killed, paused and cut off.
 * Every acknowledged write must survive, and fencing tokens must only grow.
 *
 * The test controls the store's clock, so hours can pass for a paused process without anybody
 * waiting.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../examples/support/free-port.ts";
import {
  checkpointPrefix,
  framePrefix,
  numberOfName,
} from "../../src/features/shared-log/storage/log/log-objects.ts";
import { logTimes } from "../../src/features/shared-log/storage/log/log-ports.ts";
import { openLockd } from "../../src/index.ts";
import { Rng } from "../sim/rng.ts";
import { type S3Call, type S3Fault, S3Server } from "../support/s3-server.ts";
import { until } from "../support/until.ts";
import { CommandWriter, LibraryWriter, WriteLedger, type Writer } from "./log-writers.ts";
import { program } from "./server-process.ts";

export interface LogChaosOptions {
  /**
   * How often each fault is injected; from the second round on, leases expire in real time. A
   * single round is the short run, with half the writers and half the faults.
   */
  readonly rounds: number;
  readonly seed: number;
  readonly log: (text: string) => void;
}

const serverNames = ["server-a", "server-b"];
const leaseMs = 5_000;
const prefix = "store/";

/** Writes that must be acknowledged after each step, to show that the store works again. */
const writesBetween = 8;

function isRunning(child: ChildProcess | undefined): child is ChildProcess {
  return child?.exitCode === null && child.signalCode === null;
}

async function end(child: ChildProcess | undefined, signal: NodeJS.Signals): Promise<void> {
  if (!isRunning(child)) return;
  child.kill(signal);
  await once(child, "exit");
}

class Cluster {
  readonly ledger = new WriteLedger();
  readonly servers = new Map<string, ChildProcess>();
  readonly writers: Writer[] = [];
  /** The names of the processes whose requests to the store fail. */
  readonly cutOff = new Set<string>();
  readonly s3: S3Server;
  readonly rng: Rng;
  /** Delays the creation of a frame. */
  onFrame: ((call: S3Call) => Promise<void> | undefined) | undefined;
  skipsTime = true;
  readonly home = mkdtempSync(path.join(tmpdir(), "lockd-log-chaos-"));
  readonly #working: Promise<void>[] = [];
  /** Servers that are still checking the store, and would refuse it if its clock jumped. */
  readonly #checking = new Set<string>();
  #lastWriter = "";
  #isOver = false;
  #requests = 0;

  constructor(s3: S3Server, seed: number) {
    this.s3 = s3;
    this.rng = new Rng(seed);
    const isFrame = ({ verb, key }: S3Call) =>
      verb === "create" && key.startsWith(prefix + framePrefix);
    // Only creations are disturbed all the time: a failed read costs half a second's pause.
    const noise: readonly S3Fault[] = ["cut", { status: 500, code: "InternalError" }];
    s3.latencyMs = 2;
    s3.before = async (call) => {
      if (this.cutOff.has(call.accessKeyId ?? "")) return "cut";
      if (isFrame(call)) await this.onFrame?.(call);
      return undefined;
    };
    s3.after = (call) => {
      // The check ends by deleting its probes.
      if (call.verb === "delete") this.#checking.delete(call.accessKeyId ?? "");
      if (!isFrame(call)) return undefined;
      this.#lastWriter = call.accessKeyId ?? "";
      return this.rng.chance(0.03) ? this.rng.pick(noise) : undefined;
    };
  }

  /** Each process has a cache of its own, as on a machine of its own, which outlives it. */
  envOf(name: string): NodeJS.ProcessEnv {
    const own = Object.entries(process.env).filter(([variable]) => !variable.startsWith("LOCKD_"));
    const home = path.join(this.home, name);
    const directories = { LOCKD_CONFIG_DIR: home, LOCKD_CACHE_DIR: path.join(home, "cache") };
    return { ...Object.fromEntries(own), ...directories, ...this.s3.envOf(name) };
  }

  startWriters({ programs, scripts }: { programs: number; scripts: number }): void {
    for (let at = 0; at < programs + scripts; at += 1) {
      const name = `${at < programs ? "library" : "command"}-${at}`;
      const options = { name, url: this.s3.url(), env: this.envOf(name) };
      const writer = at < programs ? new LibraryWriter(options) : new CommandWriter(options);
      this.writers.push(writer);
      const crashed = (error: unknown): void => void this.ledger.violations.push(String(error));
      this.#working.push(this.#work(writer).catch(crashed));
    }
  }

  async startServers(): Promise<void> {
    for (const name of serverNames.filter((one) => !isRunning(this.servers.get(one)))) {
      const args = ["serve", "--store", this.s3.url(), "--listen", `127.0.0.1:${await freePort()}`];
      args.push("--ha", this.rng.pick(["failover", "concurrent"]));
      args.push("--ha-lease-ttl", `${leaseMs}ms`, "--log-level", "error");
      const child = spawn(process.execPath, [program, ...args], {
        env: this.envOf(name),
        stdio: ["ignore", "inherit", "inherit"],
      });
      child.on("exit", (code) => {
        if (code) this.ledger.violations.push(`${name} ended with ${code}`);
      });
      this.servers.set(name, child);
      this.#checking.add(name);
    }
    await this.until(() => this.#checking.size === 0);
  }

  /** Starts any server that is down, and returns the one that writes the log. */
  async owner(): Promise<{ readonly name: string; readonly child: ChildProcess }> {
    await this.startServers();
    this.#lastWriter = "";
    await this.until(() => this.servers.has(this.#lastWriter));
    await this.waitForProgress();
    return this.until(() => {
      const child = this.servers.get(this.#lastWriter);
      return isRunning(child) && { name: this.#lastWriter, child };
    });
  }

  /** Lets the lease of a silent owner run out, and waits until somebody else writes. */
  async waitForTakeover(name: string): Promise<void> {
    await this.until(() => {
      if (this.#lastWriter !== name) return true;
      if (this.skipsTime) this.s3.agedMs += 200;
      return false;
    });
    await this.waitForProgress();
  }

  async waitForProgress(): Promise<void> {
    const enough = this.ledger.acknowledged + writesBetween;
    await this.until(() => this.ledger.acknowledged >= enough);
  }

  /** @throws at the first violation */
  async until<T>(condition: () => T): Promise<Exclude<T, false>> {
    const found = await until(() => this.ledger.violations.length > 0 || condition());
    this.throwViolations();
    return found as Exclude<T, false>;
  }

  throwViolations(): void {
    if (this.ledger.violations.length > 0) throw new Error(this.ledger.violations.join("\n"));
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    let isDone = false;
    void Promise.all(this.#working).then(() => {
      isDone = true;
    });
    // A writer may start its next command just as the last one is killed.
    await until(async () => {
      const wasDone = isDone;
      await Promise.all(this.writers.map(({ child }) => end(child, "SIGKILL")));
      return wasDone;
    });
    await Promise.all([...this.servers.values()].map((child) => end(child, "SIGKILL")));
  }

  async #work(writer: Writer): Promise<void> {
    while (!this.#isOver) {
      this.#requests += 1;
      // Keys change now and then, so that states stay small; they still outgrow a frame.
      const group = this.rng.chance(0.3) ? `shared-${this.rng.below(2)}` : writer.name;
      const key = `${group}/${Math.floor(this.#requests / 8000)}`;
      const request = { key, field: `w${this.#requests}`, ttlMs: leaseMs };
      await writer.write(request, this.ledger.listener(request));
      await sleep(this.rng.between(5, 60));
    }
  }
}

/**
 * Pauses a process while its request to create a frame is in flight, until another writer has used
 * that frame number and the frame has been cleaned up. Then the request arrives, and the store
 * reports success.
 */
async function pauseDuringAppend(
  cluster: Cluster,
  childOf: (name: string) => ChildProcess | undefined,
) {
  const { s3 } = cluster;
  const landing = Promise.withResolvers<void>();
  const held = { name: "", key: "" };
  cluster.onFrame = ({ accessKeyId: name = "", key }) => {
    if (!childOf(name)?.kill("SIGSTOP")) return undefined;
    cluster.onFrame = undefined;
    Object.assign(held, { name, key });
    return landing.promise;
  };
  await cluster.until(() => held.key !== "");
  await cluster.waitForTakeover(held.name);
  const number = numberOfName(prefix + framePrefix, held.key) ?? 0;
  const isLater = (key: string) => (numberOfName(prefix + checkpointPrefix, key) ?? 0) > number;
  await cluster.until(() => [...s3.objects.keys()].some(isLater));
  s3.agedMs += logTimes.keepMs + 60_000;
  await cluster.until(() => !s3.objects.has(held.key));
  landing.resolve();
  // Lets the response arrive first. If it is late, the resumed process reads its frame back
  // instead.
  await sleep(10 * s3.latencyMs);
  childOf(held.name)?.kill("SIGCONT");
}

type Faults = Readonly<Record<string, (cluster: Cluster) => Promise<void>>>;

const mainFaults: Faults = {
  async "without a server, a program sleeps for an hour"(cluster) {
    await Promise.all([...cluster.servers.values()].map((child) => end(child, "SIGTERM")));
    await cluster.waitForProgress();
    const programs = cluster.writers.filter((writer) => writer instanceof LibraryWriter);
    await pauseDuringAppend(
      cluster,
      (name) => programs.find((writer) => writer.name === name)?.child,
    );
  },

  async "the owner is killed"(cluster) {
    const { name, child } = await cluster.owner();
    await end(child, "SIGKILL");
    await cluster.waitForTakeover(name);
  },

  async "the owner is cut off from the store"(cluster) {
    const { name } = await cluster.owner();
    cluster.cutOff.add(name);
    await cluster.waitForTakeover(name);
    cluster.cutOff.clear();
  },

  async "the owner sleeps for an hour"(cluster) {
    await cluster.owner();
    await pauseDuringAppend(cluster, (name) => cluster.servers.get(name));
  },
};

const moreFaults: Faults = {
  async "the owner is paused beyond its lease"(cluster) {
    const { name, child } = await cluster.owner();
    child.kill("SIGSTOP");
    await cluster.waitForTakeover(name);
    child.kill("SIGCONT");
  },

  async "everybody is cut off from the store"(cluster) {
    const { connections } = cluster.s3.counts;
    cluster.s3.cut();
    await cluster.until(() => cluster.s3.counts.connections > connections + 3);
    cluster.s3.reconnect();
  },

  async "both servers are killed"(cluster) {
    const { name } = await cluster.owner();
    await Promise.all([...cluster.servers.values()].map((child) => end(child, "SIGKILL")));
    await cluster.waitForTakeover(name);
  },

  async "without a server, writers are killed as they append"(cluster) {
    let kills = 0;
    cluster.onFrame = ({ accessKeyId }) => {
      const writer = cluster.writers.find(({ name }) => name === accessKeyId);
      if (kills === 3 || !cluster.rng.chance(0.2) || !writer?.child?.kill("SIGKILL")) return;
      kills += 1;
      return sleep(cluster.rng.below(20));
    };
    await cluster.until(() => kills === 3);
    cluster.onFrame = undefined;
  },
};

/** Reads every key with a new instance, which knows nothing but the bucket. */
async function checkStore(cluster: Cluster): Promise<void> {
  const { s3, ledger } = cluster;
  s3.agedMs += 2 * leaseMs;
  Object.assign(process.env, cluster.envOf("reader"));
  const lockd = await openLockd({ store: s3.url() });
  for (const key of ledger.keys.keys()) ledger.check(key, await lockd.loadOr(key, {}));
  await lockd.close();
}

/** @throws when a write is lost or doubled, a token does not grow, or a process crashes */
export async function runLogChaos({ rounds, seed, log }: LogChaosOptions): Promise<string> {
  const s3 = await S3Server.start();
  const cluster = new Cluster(s3, seed);
  const isShort = rounds === 1;
  const faults = Object.entries(isShort ? mainFaults : { ...mainFaults, ...moreFaults });
  let step = "the start";
  try {
    cluster.startWriters(isShort ? { programs: 4, scripts: 1 } : { programs: 7, scripts: 3 });
    for (let round = 1; round <= rounds; round += 1) {
      cluster.skipsTime = round === 1;
      for (const [title, fault] of faults) {
        step = title;
        const fromMs = performance.now();
        await fault(cluster);
        await cluster.waitForProgress();
        const seconds = ((performance.now() - fromMs) / 1000).toFixed(1);
        if (!isShort) log(`${title}: ${seconds} s, ${cluster.ledger.acknowledged} writes`);
      }
    }
    step = "the last check";
    await cluster.stop();
    await checkStore(cluster);
    cluster.throwViolations();
  } catch (error) {
    const failures = JSON.stringify(Object.fromEntries(cluster.ledger.failures));
    throw new Error(`seed ${seed}, ${step}: ${error}\nfailed calls: ${failures}`, { cause: error });
  } finally {
    await cluster.stop();
    await s3.stop();
    rmSync(cluster.home, { recursive: true, force: true });
  }
  const { acknowledged, failures } = cluster.ledger;
  const failed = [...failures].map(([code, count]) => `${count} ${code}`).join(", ");
  const count = rounds * faults.length;
  return `${count} faults on a shared log, ${acknowledged} writes all there; failed: ${failed}`;
}
