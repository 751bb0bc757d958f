/**
 * Processes take turns at a key, or at slots, of a directory without a server. This process tells
 * each one when to ask and when to release, so it knows the order of their arrival.
 */
import assert from "node:assert/strict";
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Figures, Settings } from "../peers/comparison.ts";
import { owned, scratchDirectory } from "./children.ts";
import { median, percentile99 } from "./median.ts";
import type { Order, Report } from "./turn-taker.ts";

export interface Crowd {
  readonly waiters: number;
  /** Undefined for a plain key. */
  readonly slots?: number;
}

const program = path.join(import.meta.dirname, "turn-taker.ts");

/** The least time between two arrivals. Up to as much is added, so that no poll keeps step. */
const gapMs = 20;

const reportMsMax = 60_000;

/** Ask before the report can come. @throws if it does not come in time */
function nextReport<Kind extends Report["kind"]>(from: readonly ChildProcess[], kind: Kind) {
  const { promise, resolve, reject } = Promise.withResolvers<
    Extract<Report, { kind: Kind }> & { child: ChildProcess }
  >();
  const timer = setTimeout(() => reject(new Error(`no process reported ${kind}`)), reportMsMax);
  function listener(this: ChildProcess, report: Extract<Report, { kind: Kind }>): void {
    if (report.kind === kind) resolve({ ...report, child: this });
  }
  for (const child of from) child.on("message", listener);
  return promise.finally(() => {
    clearTimeout(timer);
    for (const child of from) child.off("message", listener);
  });
}

class Turns {
  readonly #children: readonly ChildProcess[];
  /** Both have the oldest first. */
  readonly #holders: ChildProcess[] = [];
  readonly #waiters: ChildProcess[] = [];
  readonly #grantsByKey = new Map<string, number>();

  constructor(children: readonly ChildProcess[]) {
    this.#children = children;
  }

  async lineUp(holders: number): Promise<void> {
    for (const child of this.#children) {
      this.#arrive(child);
      await (this.#holders.length < holders ? this.#nextGrant() : sleep(gapMs));
    }
  }

  async measure(seconds: number): Promise<Figures> {
    const endMs = performance.now() + seconds * 1000;
    const times: number[] = [];
    let turns = 0;
    let outOfOrder = 0;
    for (; performance.now() < endMs || times.length === 0; turns += 1) {
      await sleep(gapMs * (1 + Math.random()));
      const holder = this.#holders.shift() ?? assert.fail("nobody holds");
      const reports = Promise.all([nextReport([holder], "released"), this.#nextGrant()]);
      holder.send("release" satisfies Order);
      // Every other holder asks again at once, as a loop does, and so races with the waiters.
      const returnsAtOnce = turns % 2 === 0;
      if (returnsAtOnce) this.#arrive(holder);
      const [{ calledAtMs }, { atMs, child, place }] = await reports;
      if (!returnsAtOnce) this.#arrive(holder);
      if (child !== holder) times.push(atMs - calledAtMs);
      if (place > 0) outOfOrder += 1;
    }
    return { value: median(times), p99Ms: percentile99(times), turns, outOfOrder };
  }

  #arrive(child: ChildProcess): void {
    this.#waiters.push(child);
    child.send("acquire" satisfies Order);
  }

  /** `place` is the number of waiters that had arrived earlier. */
  async #nextGrant() {
    const grant = await nextReport(this.#children, "granted");
    assert.equal(grant.n, this.#grantsByKey.get(grant.key) ?? 0, `the counter of ${grant.key}`);
    this.#grantsByKey.set(grant.key, grant.n + 1);
    const place = this.#waiters.indexOf(grant.child);
    this.#holders.push(...this.#waiters.splice(place, 1));
    return { ...grant, place };
  }
}

/** For each round, the milliseconds from the call of a release to another process's grant. */
export async function directoryTurns(crowd: Crowd, settings: Settings): Promise<Figures[]> {
  const holders = crowd.slots ?? 1;
  const words = [`disk://${scratchDirectory()}`, String(crowd.slots ?? "")];
  const failOnExit = (): never => assert.fail("a process ended by itself");
  const children = Array.from({ length: holders + crowd.waiters }, () =>
    owned(fork(program, words, { execArgv: ["--no-warnings"] })).once("exit", failOnExit),
  );
  await Promise.all(children.map((child) => nextReport([child], "ready")));
  const turns = new Turns(children);
  await turns.lineUp(holders);
  await turns.measure(settings.warmUpSeconds);
  const rounds: Figures[] = [];
  while (rounds.length < settings.rounds) rounds.push(await turns.measure(settings.seconds));
  for (const child of children) child.off("exit", failOnExit).kill("SIGKILL");
  await Promise.all(children.map((child) => once(child, "exit")));
  return rounds;
}
