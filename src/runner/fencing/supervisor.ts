/**
 * Self-fencing: what `lockd run` and `lockd work` do while a child runs.
 *
 * The guarantee is that the child is dead before anyone else can be granted the key or message. The
 * child gets SIGTERM at `termAt` and SIGKILL at `killAt`. Both times count from before the last
 * successful renewal was sent, so every success moves both.
 *
 * The first half of this file decides that in a pure function, from a state and an event to the
 * next state and its effects. The second half has the real timers, signals and the watchdog.
 */

import { AssertionError } from "node:assert";
import { LockdError } from "../../api/errors.ts";
import { reasonOf } from "../../api/usage-error.ts";
import type { Hold, LeaseKeeper } from "../../client/leases/lease-keeper.ts";
import type { CleanupOptions } from "../process/child-process.ts";
import type { ProcessEntry } from "../process/process-entry.ts";
import { daemonsText, survivorText } from "../process/process-tree.ts";
import {
  type FencedLease,
  keeperOf,
  killAt,
  type LeaseTiming,
  type RunClock,
  termAt,
} from "./deadlines.ts";
import type { LeaseWatch } from "./watchdog.ts";

/**
 * Milliseconds between SIGTERM and SIGKILL when the lease is gone, so that others may hold the key.
 */
const lossGraceMsMax = 1_000;

/** Milliseconds between SIGKILLs: a process may have been started while the last was sent. */
const killAgainMs = 250;

/** After this many kills the command counts as unkillable, and further kills are slower. */
const killsMax = 5;
const killSurvivorMs = 5_000;

export interface SupervisorState {
  readonly timing: LeaseTiming;
  /** From the last renewal that is known to have succeeded. */
  readonly hold: Hold;
  /** Why the child is being stopped. */
  readonly stopping?: StopReason;
  /** An earlier time to kill the child than its lease requires. */
  readonly killNotAfter?: number;
  /** When it was killed last. */
  readonly killedAt?: number;
  readonly kills: number;
  readonly ended: boolean;
}

export type StopReason = "lease_lost" | "renewal_overdue" | HaltReason;

/** Reasons to stop the command that have nothing to do with its own lease. */
export type HaltReason =
  /** The watchdog keeps exiting, so nothing would stop the child if we died. */
  | "unwatched"
  /** A key that the command acquired in its transaction is lost; the caller reports that. */
  | "key_lost";

export type SupervisorEvent =
  | { readonly kind: "tick" }
  | { readonly kind: "renewed"; readonly hold: Hold }
  | { readonly kind: "stop"; readonly reason: "lease_lost" | HaltReason }
  | { readonly kind: "child_ended" };

export type SupervisorEffect =
  | { readonly kind: "say"; readonly text: string }
  | { readonly kind: "terminate" }
  | { readonly kind: "kill" }
  /** Report why the child survives; its lease is renewed for as long as possible. */
  | { readonly kind: "report_survivors" }
  /** The watchdog must kill the child at this time, unless it gets a later deadline. */
  | { readonly kind: "arm_watchdog"; readonly killAt: number };

export interface SupervisorStep {
  readonly state: SupervisorState;
  readonly effects: readonly SupervisorEffect[];
  /** Send a tick at this time. */
  readonly wakeAt: number;
}

export function startSupervising(timing: LeaseTiming, hold: Hold): SupervisorState {
  return { timing, hold, kills: 0, ended: false };
}

export function superviseStep(
  before: SupervisorState,
  event: SupervisorEvent,
  now: number,
): SupervisorStep {
  const transition = applyEvent(before, event, now);
  const effects = [...transition.effects];
  let state = transition.state;
  if (state.stopping === undefined && now >= termAt(state.hold, state.timing)) {
    // Applies to an ended child too: from `killAt` on, the watchdog may have killed it.
    const late = !state.ended || now >= killAt(state.hold);
    if (late) state = { ...state, stopping: "renewal_overdue" };
    if (late && !state.ended) effects.push(say(stopTexts.renewal_overdue), { kind: "terminate" });
  }
  if (state.ended) return { state, effects, wakeAt: Infinity };
  if (state.stopping === undefined) {
    return { state, effects, wakeAt: termAt(state.hold, state.timing) };
  }
  if (now >= nextKillAt(state)) {
    effects.push({ kind: "kill" });
    state = { ...state, killedAt: now, kills: state.kills + 1 };
    if (state.kills === killsMax) effects.push({ kind: "report_survivors" });
  }
  return { state, effects, wakeAt: nextKillAt(state) };
}

/** No renewals while the child is being stopped, unless it survives SIGKILL. */
export function mayRenew({ stopping, kills, ended }: SupervisorState): boolean {
  return !ended && (stopping === undefined || (kills > 1 && stopping !== "lease_lost"));
}

type Transition = Omit<SupervisorStep, "wakeAt">;

const stopTexts = {
  lease_lost: "the lease is lost; stopping the command",
  renewal_overdue: "the lease could not be renewed in time; stopping the command",
  unwatched: "the watchdog cannot be kept running; stopping the command",
  key_lost: undefined,
} as const satisfies Record<StopReason, string | undefined>;

function say(text: string): SupervisorEffect {
  return { kind: "say", text };
}

function applyEvent(state: SupervisorState, event: SupervisorEvent, now: number): Transition {
  switch (event.kind) {
    case "tick":
      return { state, effects: [] };
    case "renewed": {
      if (!mayRenew(state)) return { state, effects: [] };
      // The latest response counts, even if it shortens the lease.
      const { hold } = event;
      const arms = state.stopping === undefined;
      const effects = arms ? [{ kind: "arm_watchdog" as const, killAt: killAt(hold) }] : [];
      return { state: { ...state, hold }, effects };
    }
    case "stop":
      return stopped(state, event.reason, now);
    case "child_ended": {
      const isKilled = state.kills > 0 && state.kills < killsMax;
      const effects = isKilled ? [say("the command did not stop in time; killed")] : [];
      return { state: { ...state, ended: true }, effects };
    }
  }
}

/** Stops the child before its deadline. */
function stopped(state: SupervisorState, reason: StopReason, now: number): Transition {
  const { timing, stopping, hold } = state;
  if (stopping !== undefined && reason === "lease_lost" && mayRenew(state)) {
    const text = "the lease is lost while the command still runs: others can get the key";
    return { state: { ...state, stopping: reason }, effects: [say(text)] };
  }
  if (stopping !== undefined || state.ended) return { state, effects: [] };
  const { termGraceMs } = timing;
  const graceMs = reason === "lease_lost" ? Math.min(lossGraceMsMax, termGraceMs) : termGraceMs;
  const killNotAfter = Math.min(killAt(hold), now + graceMs);
  const text = stopTexts[reason];
  return {
    state: { ...state, stopping: reason, killNotAfter },
    effects: [
      ...(text === undefined ? [] : [say(text)]),
      { kind: "terminate" },
      { kind: "arm_watchdog", killAt: killNotAfter },
    ],
  };
}

function nextKillAt({ killedAt, kills, hold, killNotAfter = Infinity }: SupervisorState): number {
  if (killedAt === undefined) return Math.min(killAt(hold), killNotAfter);
  return killedAt + (kills < killsMax ? killAgainMs : killSurvivorMs);
}

/** Milliseconds the wall clock may gain on the lease clock before we renew at once. */
const wallJumpMs = 1_000;

/** Milliseconds between checks of the clocks: timers fire late after the machine has slept. */
const pollMs = 250;

/** The command as the supervisor sees it. */
export interface SupervisedChild {
  readonly ended: Promise<number>;
  terminate(): void;
  kill(): void;
  survivors(): readonly ProcessEntry[];
  /** Resolves when none of its processes is left to overlap with the next holder. */
  cleanUp(cleanup: CleanupOptions): Promise<void>;
}

export interface SupervisorDependencies {
  readonly held: FencedLease;
  readonly clock: RunClock;
  readonly child: SupervisedChild;
  readonly watch: Pick<LeaseWatch, "update">;
  /** Aborts with a `HaltReason`. */
  readonly halted: AbortSignal;
  readonly say: (text: string) => void;
  /** For warnings that `--quiet` must not suppress. */
  readonly warn: (text: string) => void;
}

export interface SupervisionResult {
  readonly exitCode: number;
  /** Set when the child did not end by itself, or too late to be sure of the lease. */
  readonly stopped: StopReason | undefined;
  /** Until then nobody else can have been granted the key. */
  readonly sureUntil: number;
}

/** Keeps the lease alive while the child runs, and stops the child when that fails. */
export async function supervise(deps: SupervisorDependencies): Promise<SupervisionResult> {
  const supervisor = new Supervisor(deps);
  const exitCode = await deps.child.ended;
  const { stopping, hold } = await supervisor.cleanUp();
  return { exitCode, stopped: stopping, sureUntil: hold.sureUntil };
}

class Supervisor {
  readonly #deps: SupervisorDependencies;
  readonly #keeper: LeaseKeeper;
  #state: SupervisorState;
  #timer: NodeJS.Timeout | undefined;
  #wallAheadMs = Number.POSITIVE_INFINITY;
  /** The last renewal failed. */
  #isFailing = false;
  #survivorsReported = false;

  constructor(deps: SupervisorDependencies) {
    const { held, clock, halted } = deps;
    this.#deps = deps;
    this.#state = startSupervising(held.timing, held.hold);
    this.#keeper = keeperOf(held, clock, {
      lost: (error) => {
        // Nobody would guess this cause.
        if (error instanceof LockdError && error.code === "store_replaced")
          this.#onRenewalFailed(error);
        this.#step({ kind: "stop", reason: "lease_lost" });
      },
      renewed: (renewed) => this.#onRenewed(renewed),
      failed: (error) => this.#onRenewalFailed(error),
    });
    const halt = (): void => this.#step({ kind: "stop", reason: halted.reason as HaltReason });
    halted.addEventListener("abort", halt);
    if (halted.aborted) halt();
    else this.#poll();
  }

  /**
   * Call this when the child has ended. Renews the lease until its leftover processes are gone too.
   */
  async cleanUp(): Promise<SupervisorState> {
    await this.#deps.child.cleanUp({
      waits: () => this.#state.stopping !== "lease_lost",
      say: this.#deps.say,
      warn: this.#deps.warn,
      onDaemons: (killed) => this.#deps.say(daemonsText(killed)),
      onSurvivors: (survivors) => this.#reportSurvivors(survivors),
    });
    this.#step({ kind: "child_ended" });
    return this.#state;
  }

  #step(event: SupervisorEvent): void {
    const { clock } = this.#deps;
    const { state, effects, wakeAt } = superviseStep(this.#state, event, clock.nowMs());
    this.#state = state;
    for (const effect of effects) this.#perform(effect);
    clearTimeout(this.#timer);
    if (mayRenew(state)) this.#keeper.start();
    else void this.#keeper.stop();
    if (state.ended) return;
    const waitMs = Math.min(pollMs, Math.max(0, wakeAt - clock.nowMs()));
    this.#timer = setTimeout(() => this.#poll(), waitMs);
  }

  /** If the wall clock jumped ahead (it was set, or the machine slept), renew at once. */
  #poll(): void {
    const { upMs, wallMs } = this.#deps.clock.read();
    if (wallMs - upMs - this.#wallAheadMs > wallJumpMs) this.#keeper.renewNow();
    this.#wallAheadMs = wallMs - upMs;
    this.#step({ kind: "tick" });
  }

  #perform(effect: SupervisorEffect): void {
    const { child, watch, say } = this.#deps;
    if (effect.kind === "say") say(effect.text);
    else if (effect.kind === "terminate") child.terminate();
    else if (effect.kind === "kill") child.kill();
    else if (effect.kind === "report_survivors") this.#reportSurvivors(child.survivors());
    else watch.update({ killAt: effect.killAt });
  }

  /** Reports survivors, at most once. */
  #reportSurvivors(survivors: readonly ProcessEntry[]): void {
    if (this.#survivorsReported || survivors.length === 0) return;
    this.#survivorsReported = true;
    const isLost = this.#state.stopping === "lease_lost";
    const then = isLost ? "others can get the key meanwhile" : "the lease is kept until it ends";
    this.#deps.say(`${survivorText(survivors)}; ${then}`);
  }

  #onRenewed(hold: Hold): void {
    this.#step({ kind: "renewed", hold });
    if (this.#isFailing && this.#state.stopping === undefined) {
      this.#deps.say("the lease is renewed again");
    }
    this.#isFailing = false;
  }

  /** Reports only the first of consecutive failures. */
  #onRenewalFailed(error: unknown): void {
    if (error instanceof AssertionError) throw error;
    if (!this.#isFailing && this.#state.stopping === undefined) {
      this.#deps.say(`renewal failed: ${reasonOf(error)}`);
    }
    this.#isFailing = true;
  }
}
