/** The port for turns as one run of a process sees it, with the rules of the PostgreSQL adapter. */
import type {
  FrameRange,
  Got,
  Tail,
  Turns,
  TurnTimes,
} from "../../../src/features/shared-log/storage/blobs/blobs.ts";
import {
  framePrefix,
  numberedName,
} from "../../../src/features/shared-log/storage/log/log-objects.ts";
import { StoreFailure } from "../../../src/ports/store.ts";
import type { SimBlobsDependencies, SimRequest } from "./sim-blobs.ts";
import type { Ticket, TurnQueue } from "./turn-queue.ts";

type Send = <Result>(request: SimRequest<Result>) => Promise<Result>;

/** After so many slow turns in a row, the adapter refuses the next one. */
const slowTurnsMax = 3;

interface Turn extends Ticket {
  /** In virtual time: a commit after it makes this a slow turn. */
  slowAtMs: number;
}

export class SimTurns implements Turns {
  readonly #dependencies: SimBlobsDependencies;
  readonly #queue: TurnQueue;
  readonly #send: Send;
  #turn: Turn | undefined;
  #slowTurns = 0;

  constructor(dependencies: SimBlobsDependencies, queue: TurnQueue, send: Send) {
    this.#dependencies = dependencies;
    this.#queue = queue;
    this.#send = send;
  }

  tail(range: FrameRange, signal?: AbortSignal): Promise<Tail> {
    const land = (): Tail => this.#read(range, this.#queue.isTaken);
    return this.#send({ verb: "get", name: "the tail", signal, land });
  }

  async take(range: FrameRange, times: TurnTimes, signal?: AbortSignal): Promise<Tail> {
    const { faults, link, note, scheduler } = this.#dependencies;
    if (this.#slowTurns >= slowTurnsMax) {
      this.#slowTurns = 0;
      throw new StoreFailure("unavailable", "this process takes no turns for now");
    }
    const turn: Turn = { times, slowAtMs: 0 };
    const land = (): Tail => {
      note("has the turn");
      turn.slowAtMs = scheduler.now + times.silentMsMax / 3;
      link.onTurn?.();
      if (faults.strikes("turn-ends")) this.#queue.release(turn);
      return this.#read(range, false);
    };
    const tail = await this.#send({
      verb: "take",
      name: "a turn",
      signal,
      land,
      waitFor: (begin, refuse) => this.#queue.enqueue({ ticket: turn, begin, refuse }),
    });
    this.#turn = turn;
    return tail;
  }

  /** Sends the request that creates a frame. It ends the turn, if there is one. */
  commit<Result>(request: SimRequest<Result>): Promise<Result> {
    const turn = this.#turn;
    if (turn === undefined) return this.#send(request);
    this.#turn = undefined;
    this.#slowTurns += 1;
    const land = (): Result => {
      if (this.#dependencies.scheduler.now <= turn.slowAtMs) this.#slowTurns = 0;
      this.#queue.release(turn);
      return request.land();
    };
    return this.#send({
      ...request,
      land,
      waitFor: (begin, refuse) => (turn.isCancelled ? refuse() : begin()),
    });
  }

  async end(): Promise<void> {
    const turn = this.#turn;
    this.#turn = undefined;
    if (turn === undefined) return;
    const land = (): void => this.#queue.release(turn);
    await this.#send({ verb: "end", name: "a turn", signal: undefined, land }).catch(() => {});
  }

  /** The frames after a missing one are returned too, since they show a gap. */
  #read({ from, count, check }: FrameRange, isTurnTaken: boolean): Tail {
    const { bucket, faults, rng, note } = this.#dependencies;
    const at = bucket.clock();
    const holds = bucket.holds(check);
    const nameAt = (index: number): string => numberedName(framePrefix, from + index);
    let last = Math.min(count - 1, bucket.highestFrameEver - from);
    while (last >= 0 && !bucket.objects.has(nameAt(last))) last -= 1;
    const length = Math.min(count, Math.max(1, last + 2));
    const frames: Got[] = Array.from({ length }, (_, index) => ({
      at,
      holds,
      blob: bucket.get(nameAt(index), undefined).blob,
    }));
    // The limit of bytes cuts a tail before a frame, but never before the first.
    const found = frames.flatMap(({ blob }, index) => (blob ? [index] : []));
    if (found.length > 1 && faults.strikes("tail-cut")) frames.length = rng.pick(found.slice(1));
    note(`got ${frames.length} from ${nameAt(0)}`);
    return { at, frames, isTurnTaken };
  }
}
