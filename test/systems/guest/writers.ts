/** A `writer.ts` on each machine, and the check of what they leave. */
import assert from "node:assert/strict";
import { type Machine, machines, on } from "./machines.ts";
import { Script, sh } from "./shell.ts";

export class Writers {
  readonly #store: string;
  readonly #tolerated: string;
  readonly #all: Script[] = [];
  readonly #running: Record<Machine, Script>;

  /** A busy host can cost a writer its lease. Other failures need a cause, such as an outage. */
  constructor(store: string, tolerated: "lost leases" | "any failure" = "lost leases") {
    this.#tolerated = tolerated;
    this.#store = store;
    this.#running = { a: this.#start("a"), b: this.#start("b") };
  }

  /** Waits until each has made this many more commits. */
  async commit(count: number): Promise<void> {
    const waits = Object.entries(this.#running).map(([machine, writer]) => {
      const goal = writer.lines.length + count;
      return writer.until(`commits on ${machine}`, () => writer.lines.length >= goal);
    });
    await Promise.all(waits);
  }

  /** Another process takes its place. */
  async crash(machine: Machine, when: "at once" | "as the holder"): Promise<void> {
    this.#running[machine].signal(when === "at once" ? "SIGKILL" : "SIGUSR2");
    await this.#running[machine].ends("SIGKILL");
    this.#running[machine] = this.#start(machine);
  }

  async stopAndVerify(): Promise<void> {
    for (const machine of machines) this.#running[machine].signal("SIGTERM");
    for (const machine of machines) await this.#running[machine].ends();
    const read = async (machine: Machine): Promise<number[]> =>
      JSON.parse(await sh(`lockd get list --public --store ${this.#store}`, on(machine)));
    const stored = await read("a");
    assert.deepEqual(await read("b"), stored);
    const ascending = (tokens: Iterable<number>) => [...tokens].sort((low, high) => low - high);
    assert.deepEqual(stored, ascending(new Set(stored)), "the tokens must rise");
    // The list may have more: a commit can succeed although its writer never hears of it.
    const acknowledged = ascending(this.#all.flatMap(({ lines }) => lines.map(Number)));
    assert.deepEqual(
      stored.filter((token) => acknowledged.includes(token)),
      acknowledged,
    );
    console.log(`          ${acknowledged.length} acknowledged commits`);
  }

  #start(machine: Machine): Script {
    const words = `${this.#store} '${this.#tolerated}'`;
    const writer = new Script(`exec node test/systems/guest/writer.ts ${words}`, on(machine));
    this.#all.push(writer);
    return writer;
  }
}
