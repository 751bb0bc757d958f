/** What the sweep gives a program, and what it expects of it. */
import type { LockdClient } from "../../../../src/client/types.ts";
import type { LibraryCode } from "../stage.ts";

export interface Context extends Pick<LibraryCode, "defineQueue"> {
  /** The client that loses its server. */
  readonly lockd: LockdClient;
  /** Another program, which never does. */
  readonly other: LockdClient;
  countIn(queue: string): Promise<{ readonly queued: number; readonly dead: number }>;
  sleep(ms: number): Promise<void>;
  abortAfter(ms: number): AbortSignal;
}

export interface OrdinaryProgram {
  /** What it commits together: the state `done` in these keys, and one message in `out`. */
  readonly parts: readonly ("a" | "b" | "out")[];
  /** The dead letters that it leaves in `jobs` without an outage, and so also with one. */
  readonly deadLetters?: number;
  /** Its plain commit may follow a failure that it has handled, and then fails. 0.7.0 waited. */
  readonly commitsAfterFailure?: true;
  /** It ends this soon after its only server has gone for good. */
  readonly endsWithinMs?: number;
  /** Rejects unless the program is told that all is done. */
  run(context: Context): Promise<unknown>;
}

export type OrdinaryPrograms = Readonly<Record<string, OrdinaryProgram>>;

export const done = { done: true };

/** No lease ends during a short or a long outage. */
export const terms = { ttlMs: 40_000 };

/** Two waits of 5 s, each with its last pause. */
export const twoWaitsMs = 11_500;

export function ignore(): void {}

/** A call without a lease, which fails at once in an outage. */
export function readPrices({ lockd }: Context): Promise<unknown> {
  return lockd.loadOr("prices", {});
}
