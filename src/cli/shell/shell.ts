/** The shell that has called this command: reads what the rules need, and records what was done. */
import path from "node:path";
import type { Outcome } from "../../api/islands.ts";
import { normalizeKey } from "../../api/names.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import type { AckRequest } from "../../api/queues.ts";
import { droppedAttachmentText } from "../../client/calls/dropped-attachments.ts";
import { mayHaveTakenEffect, statedOutcome } from "../../client/calls/outcome.ts";
import { meansMessageLost } from "../../client/queue/message-fields.ts";
import { expectLaterChanges, recordLaterChange } from "../../runner/txn/nested-commands.ts";
import { locationText, type Mode } from "../connection/mode.ts";
import { noteOnce } from "../output/output.ts";
import { payloadFileOf, removePayloadFile } from "../queue/payload-files.ts";
import { txnLocalOf } from "../txn/txn-locality.ts";
import { ancestors } from "./ancestors.ts";
import { appendEvent, findLeaseEvents, readEvents } from "./history-files.ts";
import { warnOfFreedKeys } from "./shell-notes.ts";
import { meantLease, type NamedLease, type ShellView, shellTxn } from "./shell-rules.ts";
import { type ShellLease, type ShellState, stateIn } from "./shell-state.ts";
import {
  confirmedChanges,
  historyOf,
  keysDroppingAttachments,
  type StagedChange,
  type TxnEvent,
  type TxnHistory,
} from "./txn-history.ts";

export class Shell implements ShellView {
  readonly env: NodeJS.ProcessEnv;
  readonly state: ShellState;
  readonly #histories = new Map<string, TxnHistory>();
  /** By transaction, what a search has found beyond its summary. */
  readonly #found = new Map<string, readonly TxnEvent[]>();

  constructor(env: NodeJS.ProcessEnv) {
    this.env = { ...env };
    this.state = stateIn(env);
  }

  history(txnId: string): Readonly<TxnHistory> {
    const history =
      this.#histories.get(txnId) ??
      historyOf([...readEvents(txnId, this.env), ...(this.#found.get(txnId) ?? [])]);
    this.#histories.set(txnId, history);
    return history;
  }

  /** As `meantLease`, but also finds a lease that the summary of a long history has left out. */
  findLease(named: NamedLease): ShellLease | undefined {
    const { leases } = this.state;
    const { key = this.env.LOCKD_CLIENT_KEY, location = leases.at(-1)?.location } = named;
    const lease = meantLease(this, named);
    const isExact = lease?.namespace === named.namespace && lease?.location === location;
    if (key === undefined || (lease && isExact && leases.includes(lease))) return lease;
    const name = orUndefined(() => normalizeKey(key)) ?? key;
    // A lease has the spelling of its acquire, without a namespace at the beginning.
    const names = [key, name, name.replace(/^.*?\//, "")].flatMap((one) => [one, `/${one}`]);
    const texts = [...new Set(names)].map((one) => `"key":${JSON.stringify(one)}`);
    for (const txnId of new Set(leases.map((one) => one.txnId))) {
      if (this.history(txnId).omitted.has("overflow")) this.#search(txnId, texts);
    }
    return meantLease(this, named);
  }

  /** Adds the acquire and the release of this lease, if such a summary has left them out. */
  loadEventsOf({ txnId, leaseId }: ShellLease): void {
    const { omitted, acquiredBy } = this.history(txnId);
    if (omitted.size > 0 && !acquiredBy.has(leaseId)) this.#search(txnId, [leaseId]);
  }

  #search(txnId: string, texts: readonly string[]): void {
    const found = findLeaseEvents(txnId, texts, this.env);
    this.#found.set(txnId, [...(this.#found.get(txnId) ?? []), ...found]);
    this.refresh(txnId);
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

  /** @returns the changes that the outcome has covered */
  async recordOutcome(
    txnId: string,
    outcome: Outcome,
    location: string,
    { speaksForAll = true } = {},
  ): Promise<readonly StagedChange[]> {
    const { staged } = this.history(txnId);
    const leases = this.state.leases.filter((lease) => lease.txnId === txnId);
    const parts = [...leases, ...staged];
    const isLocal = txnLocalOf(txnId, this.env) ?? leases.some((lease) => lease.isLocal);
    // A store that has no part of the transaction is probably its own, under another address.
    const isPart = isLocal && parts.some((one) => one.location === location);
    if (outcome === "commit") this.warnOfDroppedAttachments(txnId, isPart ? location : undefined);
    const programs = outcome === "rollback" ? ancestors() : [];
    const by = programs.length === 0 ? undefined : programs.slice(0, speaksForAll ? undefined : 1);
    await this.record(txnId, {
      kind: "decided",
      outcome,
      location: isPart ? location : undefined,
      by,
    });
    await expectLaterChanges(txnId, this.env);
    const covered = staged.filter((change) => !isPart || change.location === location);
    covered.forEach(removePayloadFile);
    return covered;
  }

  /** Call after a commit, which has covered all stores unless a `location` is given. */
  warnOfDroppedAttachments(txnId: string, location?: string): void {
    const { staged } = this.history(txnId);
    const committed = staged.filter((one) => location === undefined || one.location === location);
    for (const key of keysDroppingAttachments(committed)) {
      noteOnce(droppedAttachmentText(key), true);
    }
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
    if (!txnId) return;
    await this.record(txnId, { kind: "staged", ...change, by: ancestors() });
    const { txn } = this.state;
    if (txn?.txnId === txnId && txn.origin === "acquire") await recordLaterChange(txnId, this.env);
  }

  /** Runs an ack or nack, which decides the transaction of a message that was taken in one. */
  async settling<Result>(
    request: AckRequest,
    { outcome, mode }: { readonly outcome: Outcome; readonly mode: Mode },
    send: () => Promise<Result>,
  ): Promise<Result> {
    const { txnId } = request;
    const settle = async (): Promise<Result> => {
      const result = await send().catch((error: unknown) => {
        // After any other failure, the script still holds the message and may need its payload.
        if (meansMessageLost(error)) this.#removePayloadFiles(request, []);
        throw error;
      });
      const { staged } = this.history(txnId ?? "");
      this.#removePayloadFiles(request, staged);
      return result;
    };
    if (txnId === undefined || txnId !== shellTxn(this)?.txnId) return await settle();
    await this.recordAsked(txnId, outcome);
    const result = await this.deciding(txnId, locationText(mode), settle);
    warnOfFreedKeys(this, outcome, await this.recordOutcome(txnId, outcome, locationText(mode)));
    return result;
  }

  /** Deletes the file of a delivery. If it is among `staged`, the others of its store end too. */
  #removePayloadFiles(request: AckRequest, staged: readonly StagedChange[]): void {
    // The dequeue may have had another TMPDIR.
    const exported = path.dirname(this.env.LOCKD_QUEUE_PAYLOAD_PATH ?? "");
    const files = [payloadFileOf(request), payloadFileOf(request, exported)];
    for (const payloadFile of files) removePayloadFile({ payloadFile });
    const own = staged.find(({ payloadFile = "" }) => files.includes(payloadFile));
    staged.filter(({ location }) => location === own?.location).forEach(removePayloadFile);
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

/** For `run` and `work`, which commit what their commands have staged. */
export function afterCommit(txnId: string): void {
  new Shell(process.env).warnOfDroppedAttachments(txnId);
}

/** For `run` and `work`, which end the deliveries that their commands took in the transaction. */
export function afterCommand(txnId: string): void {
  historyOf(readEvents(txnId, process.env)).staged.forEach(removePayloadFile);
}

/** The change that an enqueue or dequeue stages. */
export function messageChange(queue: string | undefined, mode: Mode): Omit<StagedChange, "by"> {
  return { name: `a message of queue ${queue}`, location: locationText(mode) };
}
