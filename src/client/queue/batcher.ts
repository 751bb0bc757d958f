/** Collects what callers ask for in one turn of the event loop, so that it can become one call. */
import type { ClientClock } from "../../platform/client-ports.ts";
import { nextTurn } from "../../platform/real-timers.ts";

export interface Batched<Request, Result> {
  readonly request: Request;
  resolve(result: Result): void;
  reject(error: unknown): void;
}

export class Batcher<Request, Result> {
  /** Batchers whose groups are served just before a group of this one. */
  readonly preceding = new Set<{ flush(): void }>();
  readonly #clock: ClientClock;
  readonly #serve: (group: readonly Batched<Request, Result>[]) => void;
  #group: Batched<Request, Result>[] = [];

  /** `serve` must not throw, and must see to it that each member is settled. */
  constructor(clock: ClientClock, serve: (group: readonly Batched<Request, Result>[]) => void) {
    this.#clock = clock;
    this.#serve = serve;
  }

  add(request: Request): Promise<Result> {
    return new Promise((resolve, reject) => this.join({ request, resolve, reject }));
  }

  /** What has been asked for in this turn, and is not served yet. */
  get requests(): Request[] {
    return this.#group.map(({ request }) => request);
  }

  /** Also for a member that an earlier group has left unsettled. */
  join(member: Batched<Request, Result>): void {
    if (this.#group.push(member) === 1) this.#atEndOfTurn(this.flush);
  }

  /** Resolves when the requests that are made in the rest of this turn have been served. */
  afterNextGroup(): Promise<void> {
    return new Promise((resolve) => this.#atEndOfTurn(() => this.#atEndOfTurn(resolve)));
  }

  #atEndOfTurn(run: () => void): void {
    // A manual clock lets only a few turns pass before it advances.
    if (this.#clock.isManual === true) void Promise.resolve().then(run);
    else nextTurn(run);
  }

  readonly flush = (): void => {
    for (const other of this.preceding) other.flush();
    this.#serve(this.#group.splice(0));
  };
}
