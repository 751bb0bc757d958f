/** The agent behind this process: the locks and tasks that it holds, and those that it has lost. */
import type { CallOptions, Lockd, QueueMessage } from "../../index.ts";
import { isRetryable, LockdApiError } from "../../index.ts";
import { Refusal } from "./results.ts";

/** Each is renewed before every tool runs, and named in the result if it was lost. */
const holdingsMax = 20;

/** What a call of a tool works with. */
export interface Agent {
  readonly lockd: Lockd;
  /** How others see the agent. */
  readonly owner: string;
  /** The lease time of its locks and tasks. */
  readonly ttlMs: number;
  /** How long giving one of them back may take. */
  readonly closeTimeoutMs: number;
  readonly holdings: Holdings;
  /** Aborts when the client cancels the call or goes, and when the call is out of time. */
  readonly signal: AbortSignal;
  /** When the call began, by `performance.now()`. */
  readonly startedAtMs: number;
}

/** A lock or a task. */
export interface Holding {
  /** The id of a lock's lease, or of a task's message. */
  readonly id: string;
  /** Such as `the lock "db"`. */
  readonly label: string;
  /** The reason given for a lock. Nothing else tells apart the subagents that share a client. */
  readonly why?: string;
  readonly message?: QueueMessage;
  /** True once its lease may have ended, because it could not be renewed in time. */
  isOverdue(): boolean;
  renew(call: CallOptions): Promise<unknown>;
  /** Frees it for others. If that fails, it is no longer renewed, and its lease ends by itself. */
  giveBack(): Promise<void>;
}

export class Holdings {
  /** Delete one before you release it, or a renewal would take that for a loss. */
  readonly held = new Set<Holding>();
  /** The names of the locks that a call is taking. */
  readonly taking = new Set<string>();
  readonly #lost: Holding[] = [];

  find(idOrLabel: string | undefined): Holding | undefined {
    return [...this.held].find(({ id, label }) => idOrLabel === id || idOrLabel === label);
  }

  heldText(): string {
    return [...this.held].map(({ label }) => label).join(", ") || "nothing";
  }

  /** Calls that are under way do not count, so the limit is not strict. @throws Refusal */
  requireRoom(): void {
    if (this.held.size < holdingsMax) return;
    throw new Refusal(`You hold ${holdingsMax} locks and tasks. Unlock or finish one first.`);
  }

  /** Gives it back instead if its call was aborted, because the agent would not hear of it. */
  async add(holding: Holding, signal: AbortSignal): Promise<void> {
    if (signal.aborted) await holding.giveBack();
    signal.throwIfAborted();
    this.held.add(holding);
  }

  /** Renews leases, and so finds out at once if somebody has ended one. Never rejects. */
  async check(call: CallOptions, holdings = [...this.held]): Promise<void> {
    const failed = (holding: Holding) => (error: unknown) => {
      const isRefused = error instanceof LockdApiError && error.status < 500 && !isRetryable(error);
      if (isRefused || holding.isOverdue()) this.lose(holding);
    };
    await Promise.all(holdings.map((one) => one.renew(call).catch(failed(one))));
  }

  /** One line for each that was lost since the last call. */
  takeLosses(): string[] {
    for (const holding of this.held) if (holding.isOverdue()) this.lose(holding);
    const advice = "is no longer yours. Stop the work that relies on it.";
    return this.#lost.splice(0).map(({ label }) => `LOST: ${label} ${advice}`);
  }

  /** Gives it back, and has the next result report it as lost. */
  lose(holding: Holding): void {
    if (!this.held.delete(holding)) return;
    this.#lost.push(holding);
    holding.giveBack().catch(() => {});
  }
}
