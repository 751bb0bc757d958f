/**
 * The stores, the processes that work on them, and the network in between. A process is a
 * generator: at each `yield` all others may run, for any length of time, and it may crash.
 */
import { LockdError } from "../../src/api/errors.ts";
import type { Voter } from "../../src/api/islands.ts";
import type { Rng } from "../sim/rng.ts";
import { Judge } from "./judge.ts";
import type { Rule } from "./rules.ts";
import type { Store } from "./store.ts";

/** Yielding true asks for a stall. */
export type Steps<Result = void> = Generator<boolean | undefined, Result, void>;

export type RequestKind =
  | "vote"
  | "outcome"
  | "poll"
  | "scan"
  | "page"
  | "last page"
  | "invitation"
  | "close"
  | "watermark";

export type StoreAddress = Omit<Voter, "storeId">;

/** Probabilities of faults, drawn anew for each run. */
export interface FaultRates {
  /** A request or its response is lost. */
  readonly loss: number;
  /** A request arrives after its sender has given up, or a second time. */
  readonly late: number;
  /** A process stands still before a step. */
  readonly stall: number;
  /** A vote is checked now and written later. */
  readonly slowWrite: number;
  /** A proposer dies between two voters. */
  readonly quit: number;
  /** A proposer dies after the decision, before it has stored the outcome. */
  readonly silence: number;
  /** A server responds as a standby, and so hides its island from a bootstrap. */
  readonly standby: number;
  /** Requests of this kind stall or come late far more often than the others. */
  readonly slowKind?: RequestKind | undefined;
}

const noFaults: FaultRates = {
  loss: 0,
  late: 0,
  stall: 0,
  slowWrite: 0,
  quit: 0,
  silence: 0,
  standby: 0,
};

/** The longest stall or delay; an ordinary step takes up to 1. */
const delayMax = 200;

interface Process {
  readonly steps: Steps<unknown>;
  /** It dies with this store's server. */
  readonly home: Store | undefined;
  readonly title: string;
  dueAt: number;
}

export class Simulation {
  readonly rng: Rng;
  readonly judge = new Judge();
  readonly stores: Store[] = [];
  /** Only recorded when a failed run is repeated for the report. */
  readonly trace: string[] | undefined;
  faults: FaultRates;
  now = 0;
  steps = 0;
  /** Entries of the trace, recorded or not. */
  length = 0;
  /** Stores that were emptied, restored, copied or lost. */
  damages = 0;
  recoveries = 0;
  readonly #without: Rule | undefined;
  #processes: Process[] = [];
  #title = "";
  #ids = 0;

  constructor(rng: Rng, faults: FaultRates, without: Rule | undefined, isTraced: boolean) {
    this.rng = rng;
    this.faults = faults;
    this.#without = without;
    this.trace = isTraced ? [] : undefined;
  }

  get isFaultFree(): boolean {
    return this.faults === noFaults;
  }

  get islands(): readonly Store[] {
    return this.stores.filter(({ address }) => address.store === undefined);
  }

  keeps(rule: Rule): boolean {
    return rule !== this.#without;
  }

  newId(name: string): string {
    this.#ids += 1;
    return `${name.toLowerCase()}${this.#ids}`;
  }

  note(text: () => string): void {
    this.length += 1;
    this.trace?.push(`${this.#title.padEnd(22)} ${text()}`);
  }

  shuffled<Item>(items: readonly Item[]): Item[] {
    const left = [...items];
    return items.flatMap(() => left.splice(this.rng.below(left.length), 1));
  }

  start(title: string, home: Store | undefined, steps: Steps<unknown>, delay = 0): void {
    this.#processes.push({ title, home, steps, dueAt: this.now + delay });
  }

  /** Lets something happen much later, whatever becomes of its cause. */
  later(title: string, happen: () => unknown, delay = this.#longDelay()): void {
    this.start(title, undefined, once(happen), delay);
  }

  kill(isDoomed: (process: Process) => boolean): void {
    this.#processes = this.#processes.filter((process) => !isDoomed(process));
  }

  /** Runs until no process is left. */
  run(): void {
    for (let next = this.#earliest(); next !== undefined; next = this.#earliest()) {
      const process = next;
      this.now = process.dueAt;
      this.#title = process.title;
      this.steps += 1;
      const { done, value } = process.steps.next();
      if (done === true) this.kill((one) => one === process);
      const isStalled = value === true || this.rng.chance(this.faults.stall);
      process.dueAt += isStalled ? this.#longDelay() : this.rng.fraction();
    }
  }

  stopFaults(): void {
    this.faults = noFaults;
    this.#title = "";
    this.note(() => "(the faults stop)");
  }

  /** The store at which a call to `address` arrives; either of the two, if a copy is served too. */
  find({ backendHash, store }: StoreAddress): Store | undefined {
    const found = this.stores.filter(({ name }) => name === (backendHash ?? store));
    const one = found.length > 1 ? this.rng.pick(found) : found[0];
    return one?.isAway === true ? undefined : one;
  }

  /** One request. Undefined if it was refused or got no response; it may then still take effect. */
  *call<Result>(
    from: Store,
    to: StoreAddress,
    kind: RequestKind,
    handle: (store: Store) => Result,
  ): Steps<Result | undefined> {
    const { rng, faults } = this;
    const isSlow = kind === faults.slowKind;
    yield isSlow && rng.chance(0.25);
    if (to.backendHash === from.name) return unlessRefused(() => handle(from));
    const store = this.find(to);
    if (store === undefined || Math.max(from.cutUntil, store.cutUntil) > this.now) return undefined;
    if (rng.chance(isSlow ? 0.3 : faults.late)) {
      this.later(`late ${kind}`, () => {
        const then = this.find(to);
        if (then !== undefined) unlessRefused(() => handle(then));
      });
      if (rng.chance(0.7)) return undefined;
    }
    if (rng.chance(faults.loss)) return undefined;
    const response = unlessRefused(() => handle(store));
    return rng.chance(faults.loss / 2) ? undefined : response;
  }

  #earliest(): Process | undefined {
    let first = this.#processes[0];
    for (const one of this.#processes) if (first && one.dueAt < first.dueAt) first = one;
    return first;
  }

  /** Short ones are as likely as long ones, by order of magnitude. */
  #longDelay(): number {
    return 2 * (delayMax / 2) ** this.rng.fraction();
  }
}

/** The product's steps refuse by throwing. */
export function unlessRefused<Result>(step: () => Result): Result | undefined {
  try {
    return step();
  } catch (error) {
    if (error instanceof LockdError) return undefined;
    throw error;
  }
}

function* once(happen: () => unknown): Steps {
  happen();
  yield* [];
}
