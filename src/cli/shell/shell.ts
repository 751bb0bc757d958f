/** The shell that has called this command: reads what the rules need, and records what was done. */
import type { Outcome } from "../../api/islands.ts";
import { mayHaveTakenEffect, statedOutcome } from "../../client/calls/outcome.ts";
import { locationText, type Mode } from "../connection/mode.ts";
import { txnLocalOf } from "../txn/txn-locality.ts";
import { ancestors } from "./ancestors.ts";
import { appendEvent, readEvents } from "./history-files.ts";
import { type ShellView, shellTxn } from "./shell-rules.ts";
import { type ShellState, stateIn } from "./shell-state.ts";
import {
  confirmedChanges,
  historyOf,
  type StagedChange,
  type TxnEvent,
  type TxnHistory,
} from "./txn-history.ts";

export class Shell implements ShellView {
  readonly env: NodeJS.ProcessEnv;
  readonly state: ShellState;
  readonly #histories = new Map<string, TxnHistory>();

  constructor(env: NodeJS.ProcessEnv) {
    this.env = { ...env };
    this.state = stateIn(env);
  }

  history(txnId: string): Readonly<TxnHistory> {
    const history = this.#histories.get(txnId) ?? historyOf(readEvents(txnId, this.env));
    this.#histories.set(txnId, history);
    return history;
  }

  async record(txnId: string, event: TxnEvent): Promise<void> {
    await appendEvent(txnId, event, this.env);
    this.refresh(txnId);
  }

  /** Has the history read again at its next use. */
  refresh(txnId: string): void {
    this.#histories.delete(txnId);
  }

  /** An operator's rollback of somebody's transaction is not what that script has asked for. */
  async recordAsked(txnId: string, outcome: Outcome, { isById = false } = {}): Promise<void> {
    const own = [shellTxn(this), this.state.txn, ...this.state.leases];
    if (!own.some((one) => one?.txnId === txnId)) return;
    await this.record(txnId, { kind: "asked", outcome, isById });
  }

  async recordOutcome(txnId: string, outcome: Outcome, location: string): Promise<void> {
    const leases = this.state.leases.filter((lease) => lease.txnId === txnId);
    const parts = [...leases, ...this.history(txnId).staged];
    const isLocal = txnLocalOf(txnId, this.env) ?? leases.some((lease) => lease.isLocal);
    // A store that has no part of the transaction is probably its own, under another address.
    const isPart = isLocal && parts.some((one) => one.location === location);
    await this.record(txnId, { kind: "decided", outcome, location: isPart ? location : undefined });
  }

  /** Runs a call that stages a change, if there is a transaction. */
  async staging<Result>(
    txnId: string | undefined,
    change: Omit<StagedChange, "by">,
    send: () => Promise<Result>,
    hasStaged = (_: Result) => true,
  ): Promise<Result> {
    const result = await send().catch(async (error: unknown) => {
      if (mayHaveTakenEffect(error)) {
        await this.recordStaged(txnId, { ...change, isUnconfirmed: true });
      }
      throw error;
    });
    if (hasStaged(result)) await this.recordStaged(txnId, change);
    return result;
  }

  async recordStaged(txnId: string | undefined, change: Omit<StagedChange, "by">): Promise<void> {
    if (txnId) await this.record(txnId, { kind: "staged", ...change, by: ancestors() });
  }

  /** Runs an ack or nack, which decides the transaction of a message that was taken in one. */
  async settling<Result>(
    txnId: string | undefined,
    { outcome, mode }: { readonly outcome: Outcome; readonly mode: Mode },
    send: () => Promise<Result>,
  ): Promise<Result> {
    if (txnId === undefined || txnId !== shellTxn(this)?.txnId) return await send();
    await this.recordAsked(txnId, outcome);
    const result = await this.deciding(txnId, locationText(mode), send);
    await this.recordOutcome(txnId, outcome, locationText(mode));
    return result;
  }

  /** Runs a call that decides a transaction, and records an outcome that its error states. */
  async deciding<Result>(
    txnId: string,
    location: string,
    send: () => Promise<Result>,
  ): Promise<Result> {
    return await send().catch(async (error: unknown) => {
      const outcome = statedOutcome(error);
      if (outcome !== undefined) await this.recordOutcome(txnId, outcome, location);
      throw error;
    });
  }
}

/** For `run` and `work`: counts the changes that their commands have made under each lease. */
export function changeCounter(txnId: string): (leaseId: string) => number {
  const history = historyOf(readEvents(txnId, process.env));
  return (leaseId) => confirmedChanges(history, leaseId);
}

/** The change that an enqueue or dequeue stages. */
export function messageChange(queue: string | undefined, mode: Mode): Omit<StagedChange, "by"> {
  return { name: `a message of queue ${queue}`, location: locationText(mode) };
}
