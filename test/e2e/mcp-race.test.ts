/** Eight agents race for locks, a note and tasks, while some of them are killed and replaced. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { openLockd } from "../../src/index.ts";
import { Rng } from "../sim/rng.ts";
import { ConnectedSandbox, transports } from "./connected-sandbox.ts";
import { startAgent, type TestAgent, taskIdOf } from "./mcp-agent.ts";

const taskCount = 48;

/** The first agents in these places are killed: while they hold a lock and a task, or in a call. */
const fates = ["holding", "holding", "write_note", "finish_task"] as const;

class Killed extends Error {}

/** Of a lease of 8 s, an agent gives up the last part if it could not renew in time. */
const surelyHeldMs = 6_000;

/** What the agents were told, in the order in which they heard it. */
class Observations {
  readonly #holders = new Map<string, { readonly racer: Racer; readonly askedAtMs: number }>();
  readonly overlaps: string[] = [];
  readonly grants: string[] = [];
  readonly confirmedEntries: string[] = [];
  readonly finishes: (readonly [id: string, by: string])[] = [];
  /** The finishes that were sent, but not confirmed. */
  readonly openFinishes: (readonly [id: string, by: string])[] = [];

  /** A second holder is right only if a lease can have ended, after a kill or a long stall. */
  took(what: string, racer: Racer, askedAtMs: number): void {
    const former = this.#holders.get(what);
    if (former && Date.now() - Math.min(former.askedAtMs, askedAtMs) < surelyHeldMs) {
      this.overlaps.push(`${what}: ${former.racer.name} and ${racer.name}`);
    }
    this.#holders.set(what, { racer, askedAtMs });
  }

  left(what: string, racer: Racer): void {
    if (this.#holders.get(what)?.racer === racer) this.#holders.delete(what);
  }
}

class Racer {
  readonly name: string;
  isKilled = false;
  readonly #agent: TestAgent;
  readonly #seen: Observations;
  readonly #fate: (typeof fates)[number] | undefined;
  readonly #rng: Rng;
  #rounds = 0;

  constructor(name: string, agent: TestAgent, seen: Observations, fate?: (typeof fates)[number]) {
    this.name = name;
    this.#agent = agent;
    this.#seen = seen;
    this.#fate = fate;
    this.#rng = new Rng(51, name);
  }

  /** Takes a task and a lock, writes an entry, and gives both up. @throws Killed */
  async round(): Promise<void> {
    const seen = this.#seen;
    const name = `lock-${this.#rng.below(2)}`;
    this.#rounds += 1;
    const taken = await this.#call("take_task", { wait_seconds: 1 });
    const id = taskIdOf(taken.text);
    if (id !== "") seen.took(id, this, taken.askedAtMs);
    else if (this.#fate === undefined) return;
    const locked = await this.#call("lock", { name, why: "race", wait_seconds: 300 });
    if (!locked.isError) seen.took(name, this, locked.askedAtMs);
    if (!locked.isError) seen.grants.push(`${name} ${/token (\d+)/.exec(locked.text)?.[1]}`);
    if (this.#fate === "holding") this.#kill();
    await sleep(this.#rng.below(20));
    seen.left(name, this);
    await this.#call("unlock", { name });
    // Outside the lock, so that the writes race too.
    const text = `${this.name}/${this.#rounds}`;
    const written = await this.#call("write_note", { name: "log", text });
    if (!written.isError) seen.confirmedEntries.push(text);
    const outcome = this.#fate === undefined && this.#rng.below(8) === 0 ? "later" : "done";
    seen.left(id, this);
    const finish = [id, this.name] as const;
    seen.openFinishes.push(finish);
    const { isError } = await this.#call("finish_task", { id, outcome, result: this.name });
    if (!isError) seen.openFinishes.splice(seen.openFinishes.indexOf(finish), 1);
    if (!isError && outcome === "done") seen.finishes.push(finish);
  }

  async #call(tool: string, input: object) {
    if (this.isKilled) throw new Killed();
    const askedAtMs = Date.now();
    const call = this.#agent.call(tool, input).catch((error: unknown) => {
      if (!this.isKilled) throw error;
    });
    if (tool === this.#fate) await sleep(this.#rng.below(10)).then(() => this.#kill());
    const result = await call;
    if (result === undefined) throw new Killed();
    return { ...result, askedAtMs };
  }

  #kill(): void {
    this.isKilled = true;
    this.#agent.child.kill("SIGKILL");
  }
}

test.each(transports)(
  "%s: one holder, no lost entry, each task finished once",
  async (transport) => {
    const sandbox = await ConnectedSandbox.open(transport);
    onTestFinished(() => sandbox.close());
    const lockd = await openLockd({ store: sandbox.storeUrl });
    onTestFinished(() => lockd.close());
    await lockd.queues.setKeep("tasks", 3_600_000);
    const payloads = Array.from({ length: taskCount }, (_, at) => ({ payload: `task ${at}` }));
    const ids = (await lockd.enqueueMany("tasks", payloads)).map(({ messageId }) => messageId);
    const seen = new Observations();
    const start = () => startAgent(sandbox, [...sandbox.storeFlags, "--ttl", "8s"]);
    const isOver = async () => (await Array.fromAsync(lockd.queues.peek("tasks"))).length === 0;
    let kills = 0;
    const race = async (agent: TestAgent, place: number): Promise<void> => {
      let racer = new Racer(`agent-${place}`, agent, seen, fates[place]);
      do {
        await racer.round().catch(async (error: unknown) => {
          if (!(error instanceof Killed)) throw error;
        });
        if (!racer.isKilled) continue;
        kills += 1;
        racer = new Racer(`successor-${place}`, await start(), seen);
      } while (!(await isOver()));
    };
    await Promise.all((await Promise.all(Array.from({ length: 8 }, start))).map(race));

    expect(kills).toBe(fates.length);
    expect(seen.overlaps).toEqual([]);
    expect(seen.grants).toEqual([...new Set(seen.grants)]);
    const entries = (await lockd.load<{ text: string }[]>("notes/log")).map(({ text }) => text);
    expect(entries).toEqual([...new Set(entries)]);
    expect(entries).toEqual(expect.arrayContaining(seen.confirmedEntries));
    expect(Math.min(seen.grants.length, seen.confirmedEntries.length)).toBeGreaterThan(
      taskCount / 2,
    );
    for (const id of ids) {
      const finisher = await lockd.queues.wait<string>("tasks", id);
      const confirmed = seen.finishes.filter(([one]) => one === id);
      if (confirmed.length > 0) expect(confirmed).toEqual([[id, finisher]]);
      else expect(seen.openFinishes).toContainEqual([id, finisher]);
    }
  },
);
