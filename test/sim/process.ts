/**
 * A simulated operating-system process: it can be frozen and killed. Everything that reaches the
 * code of a node goes through `deliver`, so a dead node runs nothing and a frozen one runs later.
 */
export class SimProcess {
  #life = 1;
  #up = true;
  #frozen = false;
  #deferred: (() => void)[] = [];
  readonly #onDeath = new Set<() => void>();

  /**
   * A life lasts from one start of the process to its death. Counted, so that events for an earlier
   * life can be dropped.
   */
  get life(): number {
    return this.#life;
  }

  get up(): boolean {
    return this.#up;
  }

  get frozen(): boolean {
    return this.#frozen;
  }

  isAlive(life: number): boolean {
    return this.#up && this.#life === life;
  }

  /** Runs `run` if that life still lasts: now, or when the process is thawed. */
  deliver(life: number, run: () => void): void {
    if (!this.isAlive(life)) return;
    if (this.#frozen) this.#deferred.push(() => this.deliver(life, run));
    else run();
  }

  /** Calls `died` once when this life ends; the returned function unsubscribes. */
  onDeath(died: () => void): () => void {
    this.#onDeath.add(died);
    return () => this.#onDeath.delete(died);
  }

  freeze(): void {
    this.#frozen = true;
  }

  /** Returns the events that arrived while frozen, in order; the caller schedules each one. */
  thaw(): readonly (() => void)[] {
    const deferred = this.#deferred;
    this.#deferred = [];
    this.#frozen = false;
    return deferred;
  }

  kill(): void {
    this.#up = false;
    this.#life += 1;
    this.#frozen = false;
    this.#deferred = [];
    const died = [...this.#onDeath];
    this.#onDeath.clear();
    for (const tell of died) tell();
  }

  revive(): void {
    this.#up = true;
  }
}
