/**
 * `lockd run --at-most-once-per`: the time of the last start is the state of `KEY/.last-run`.
 *
 * A run holds that key from reading it until it has written its own start, also while it waits for
 * its other keys. So of several machines that fire together one runs, and the others skip as soon
 * as it has started instead of waiting for its end. The start is committed before the command
 * begins, so a run that is killed still counts.
 */

import { failure, LockdError } from "../../api/errors.ts";
import type { AcquireRequest, Lockd, LockdCall } from "../../api/lockd.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { UsageError } from "../../api/usage-error.ts";
import { Snapshot } from "../../client/calls/once-body.ts";
import { requestLease } from "../../client/leases/acquire.ts";
import type { HeldLease } from "../../client/leases/held-lease.ts";
import { LeaseKeeper } from "../../client/leases/lease-keeper.ts";
import { plainText, shellWord } from "../../platform/text.ts";
import { leaseHost, type RunClock } from "../fencing/deadlines.ts";
import type { WaitReporter } from "./acquire-keys.ts";

const hourMs = 3_600_000;

/**
 * A run may come early by this fraction of the period, up to two hours. Cron is never precise, and
 * the day on which summer time begins has 23 hours.
 */
const earlyFraction = 0.1;
const earlyMsMax = 2 * hourMs;

/** A start further in the future than this and the period was written by a clock that was wrong. */
const aheadMsMax = 25 * hourMs;

const ttlSeconds = 15;

/** Others hold the key for a moment only, so even a run with `--no-wait` waits this long. */
const waitSecondsMin = 5;

export interface Period {
  readonly ms: number;
  /** As it was typed. */
  readonly text: string;
}

export interface LastRunDependencies {
  readonly lockd: Lockd;
  readonly clock: RunClock;
  /** The acquire of the run's main key. */
  readonly request: Pick<AcquireRequest, "namespace" | "key" | "owner" | "blockSeconds">;
  readonly period: Period;
  readonly say: (text: string) => void;
  readonly reportWait: WaitReporter;
}

/** The earliest time of the next run; undefined if it may start now. */
export function notBefore(startedMs: number, periodMs: number, nowMs: number): number | undefined {
  const dueMs = startedMs + periodMs - Math.min(earlyMsMax, periodMs * earlyFraction);
  const isWrong = startedMs - nowMs > Math.max(aheadMsMax, periodMs);
  return nowMs < dueMs && !isWrong ? dueMs : undefined;
}

/**
 * Call `isDue`, `recordStart` and `confirmStart` as far as the run gets, and `close` in any case.
 */
export class LastRun {
  readonly #deps: LastRunDependencies;
  readonly #address: { readonly namespace: string | undefined; readonly key: string };
  #lease: HeldLease | undefined;
  #keeper: LeaseKeeper | undefined;
  /** How far the store's time is ahead of the lease clock. */
  #storeAheadMs = 0;
  /** The state that was read, and the one that may have replaced it; empty for none. */
  #before = "";
  #written = "";

  constructor(deps: LastRunDependencies) {
    const { namespace, key } = deps.request;
    this.#deps = deps;
    this.#address = { namespace, key: `${key}/.last-run` };
  }

  /**
   * Acquires the key. If the run is not due, tells the user why.
   * @throws what acquire throws, UsageError if the key has other state
   */
  async isDue(call: LockdCall): Promise<boolean> {
    const { clock, period, request, say } = this.#deps;
    const { blockSeconds = 0 } = request;
    const seconds = blockSeconds === 0 ? 0 : Math.max(waitSecondsMin, blockSeconds);
    const { lease, text } = await this.#acquire(seconds, call);
    this.#before = text;
    await this.#readStoreClock(lease, call);
    if (text === "") return true;
    const last = orUndefined(() => JSON.parse(text) as { started_at?: string; owner?: string });
    const startedMs = Date.parse(last?.started_at ?? "");
    if (Number.isNaN(startedMs)) {
      throw new UsageError(
        `--at-most-once-per needs the key ${lease.info.key}, which has other state`,
      );
    }
    const dueMs = notBefore(startedMs, period.ms, clock.nowMs() + this.#storeAheadMs);
    if (dueMs === undefined) return true;
    const started = `${last?.owner} started ${request.key} at ${timeText(startedMs)}`;
    const next = `at most once per ${period.text}, so not before ${timeText(dueMs + 999)}`;
    say(plainText(`skipped: ${started}; ${next}`));
    return false;
  }

  /** @throws what update throws; then the command must not start */
  async recordStart(): Promise<void> {
    const { clock, request } = this.#deps;
    const startedAt = new Date(clock.nowMs() + this.#storeAheadMs).toISOString();
    this.#written = JSON.stringify({ started_at: startedAt, owner: request.owner });
    await this.#commit(this.#written);
  }

  /** From now on the run counts, however it ends. */
  confirmStart(): void {
    this.#written = "";
  }

  /** Releases the key. If the command never started, restores the previous state, best effort. */
  async close(): Promise<void> {
    try {
      await this.#release(true);
      if (this.#written === "") return;
      const { text } = await this.#acquire(waitSecondsMin, {});
      if (text === this.#written) await this.#commit(this.#before);
      else await this.#release(true);
    } catch (error) {
      if (!(error instanceof LockdError)) throw error;
      if (this.#written === "") return;
      this.#deps.say(
        `this run may count as started; see lockd get ${shellWord(this.#address.key ?? "")}`,
      );
    }
  }

  /** Acquires the key and reads its state. */
  async #acquire(blockSeconds: number, call: LockdCall) {
    const { lockd, clock, reportWait } = this.#deps;
    const { owner } = this.#deps.request;
    const request = { ...this.#address, owner, ttlSeconds, blockSeconds, returnState: true };
    const acquiring = requestLease(leaseHost(lockd, clock), request, call);
    const { lease, ...grant } = await reportWait(acquiring, lockd, request);
    this.#lease = lease;
    this.#keeper = new LeaseKeeper({
      clock,
      // The hold only paces the renewals: the store refuses the commit of a lease that has ended.
      hold: lease.heldFor(clock.nowMs(), ttlSeconds * 1_000),
      what: `the lease of ${lease.info.key}`,
      isEndless: true,
      renew: (timeoutMs) => lease.renew({ timeoutMs }).then(() => lease.knownHold),
      lost: () => {},
    });
    this.#keeper.start();
    const state = grant.state ?? (await lockd.get(lease.address(), call));
    return { lease, text: state.exists ? await new Snapshot(state).text() : "" };
  }

  /**
   * Reads the store's clock from the lease's remaining time, or else to the second from its expiry.
   */
  async #readStoreClock(lease: HeldLease, call: LockdCall): Promise<void> {
    const { clock } = this.#deps;
    const status = await lease.keyStatus(call).catch((error: unknown) => {
      if (!(error instanceof LockdError)) throw error;
    });
    const { expiresAtUnix = lease.expiresAtUnix, remainingMs = ttlSeconds * 1_000 } =
      status?.fencingToken === lease.fencingToken ? status : {};
    this.#storeAheadMs = expiresAtUnix * 1_000 - remainingMs - clock.nowMs();
  }

  async #commit(text: string): Promise<void> {
    const { lockd } = this.#deps;
    const lease = { ...this.#lease?.address() };
    if (text === "") await lockd.remove(lease);
    // Hidden, so that queries for the user's documents do not find it.
    else await lockd.update({ ...lease, queryHidden: true }, Buffer.from(text));
    await this.#release(false);
  }

  async #release(rollback: boolean): Promise<void> {
    const lease = this.#lease;
    void this.#keeper?.stop();
    if (lease === undefined) return;
    this.#lease = undefined;
    const { lost } = await lease.sendRelease({ rollback }, {});
    if (lost !== true || rollback) return;
    const { key } = lease.info;
    throw failure("lease_expired", `the lease of ${key} ended before the start was recorded`);
  }
}

function timeText(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, 19)}Z`;
}
