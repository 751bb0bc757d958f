/**
 * The work of a holder, whichever way it has got its leases. It stages a draft before the state
 * with its mark, so a commit of half of the work shows in the store.
 */
import { ServerDrainingError } from "../../../src/api/errors.ts";
import type { CallOptions } from "../../../src/client/calls/call-types.ts";
import type { StateAccess } from "../../../src/client/leases/lease-types.ts";
import type { TransactionKey } from "../../../src/client/txn/txn-types.ts";
import { pause } from "../../../src/ports/clock.ts";
import { WorkFailed } from "./key-calls.ts";
import type { Call } from "./oracle.ts";
import { Aborted, type Program } from "./program.ts";
import type { Stage } from "./stage.ts";

export type Step = (options: CallOptions) => Promise<unknown>;

type State = Pick<StateAccess, "loadOr" | "save" | "mutate">;

/** The limit of a call that its holder does not want to wait for. */
const hurryMs = 300;

export class Holder {
  readonly stage: Stage;
  readonly program: Program;
  readonly call: Call;
  /** Aborts when the program aborts the calls that were under way at the start. */
  readonly callerSignal: AbortSignal;
  /** The leases of the latest run of the work, until the holder begins to end them. */
  leases: TransactionKey[] = [];
  /** True once it has all its leases. */
  hasBegun = false;
  /** The manual says that its changes may be committed although it has not finished. */
  mayCommitUnfinished = false;
  /** It has a session without `rollbackOnDispose`, which `releaseSessions` commits. */
  commitsAtClose = false;
  /** The oracle's findings; see `holder-checks.ts`. */
  isToldOfDrain = false;
  isReleasedUnasked = false;
  isLossKnown = false;
  isCommittedLate = false;
  isFailureCounted = false;
  hasFailedRead = false;
  /** When a read without a lease ended its work, while no server was listening. */
  cutOffMs: number | undefined;
  /** The leases of its keys and messages, also after the work. */
  readonly leaseIds = new Set<string>();
  protected atSignal: "stops" | "passes it on" | "ignores it";

  constructor(stage: Stage, program: Program, way: Call["kind"]) {
    this.stage = stage;
    this.program = program;
    this.callerSignal = program.signal;
    this.call = stage.oracle.begin(program, way);
    this.atSignal = program.rng.pick(["stops", "passes it on", "ignores it"] as const);
    stage.oracle.holders.push(this);
  }

  get isExcused(): boolean {
    const isClosedEarly = this.program.releasesSessions && this.call.heard !== "confirmed";
    return this.mayCommitUnfinished || (this.commitsAtClose && isClosedEarly);
  }

  /** Call it in the event in which the library hands the lease over. */
  takes(lease: TransactionKey): void {
    this.stage.oracle.workBegins(this.call, lease);
    this.leases.push(lease);
    this.leaseIds.add(lease.leaseId);
  }

  /** The steps that change these keys. */
  changes(leases: readonly TransactionKey[]): Step[] {
    this.call.places = [...new Set([...this.call.places, ...leases.map(({ key }) => key)])];
    return leases.flatMap((lease) => this.writes(lease, this.call.mark));
  }

  /** The steps of work that changes nothing, and goes on whatever its reads say. */
  looks(state: State): Step[] {
    const look: Step = () => this.#hurry((options) => state.loadOr({}, options));
    return Array.from({ length: this.program.rng.pick([0, 6, 10]) }, () => look);
  }

  writes(state: State, mark: string): Step[] {
    const { rng } = this.program;
    const run = this.stage.nextNumber();
    const read: Step = (options) => state.loadOr({}, options);
    return [
      (options) => state.save({ mark: draftOf(mark), run }, options),
      rng.chance(0.3) ? () => this.#hurry(read) : read,
      ...this.plainReads(),
      rng.pick<Step>([
        (options) => state.save({ mark, run }, options),
        (options) => state.mutate(`/mark=${mark}`, options),
      ]),
    ];
  }

  /** Steps that do not wait for a restart. */
  plainReads(): Step[] {
    const { stage, program } = this;
    const read: Step = (options) =>
      program.client.loadOr("prices", {}, options).catch((error: unknown) => {
        program.hasFailedRead = true;
        this.hasFailedRead = true;
        const isAway = stage.nodes.every((node) => !stage.isListening(node));
        if (isAway) this.cutOffMs = stage.scheduler.now;
        throw error;
      });
    return stage.plan.hasPlainReads ? [read, read, read] : [];
  }

  /**
   * Takes the steps, with pauses around them.
   * @returns false if it has stopped at the signal @throws WorkFailed, and what a step throws
   */
  async #work(signal: AbortSignal, steps: readonly Step[]): Promise<boolean> {
    const { oracle } = this.stage;
    const { rng, clock, name } = this.program;
    const options = this.atSignal === "passes it on" ? { signal } : {};
    const pausesMs = steps.length === 0 ? [20, 6_000, 6_000] : [0, 0, 20, 20, 1_500];
    this.hasBegun = true;
    this.isLossKnown = false;
    try {
      for (const step of [...steps, undefined]) {
        const msMax = rng.pick(pausesMs);
        if (msMax > 0) await pause(clock, rng.between(0, msMax), options.signal);
        if (signal.aborted && this.atSignal === "stops") return false;
        await step?.(options);
      }
      options.signal?.throwIfAborted();
      if (rng.chance(0.15)) throw new WorkFailed("the work gives up");
      return true;
    } finally {
      const how = signal.aborted ? `, which ${this.atSignal}: ${signal.reason}` : "";
      this.stage.note(`${name} ends the work of ${this.call.mark}`, how);
      if (signal.aborted) oracle.count(`signals at which work ${this.atSignal}`);
      this.isToldOfDrain ||= signal.reason instanceof ServerDrainingError;
      if (this.call.places.length === 0)
        for (const lease of this.leases) oracle.workEnds(this.call, lease);
      this.leases = [];
    }
  }

  /** As `#work`, for a holder that commits by itself, and so does not if it has stopped. */
  async finish(signal: AbortSignal, steps: readonly Step[]): Promise<void> {
    if (!(await this.#work(signal, steps))) throw new WorkFailed("the work has stopped");
  }

  /** As `#work`, for a function whose return makes the library commit. */
  async handle(signal: AbortSignal, steps: readonly Step[]): Promise<boolean> {
    const isFinished = await this.#work(signal, steps);
    // The signal of an announced drain does not keep the library from committing.
    const isAnnounced = this.stage.plan.announcesDrain && this.program.isDrainAware;
    this.mayCommitUnfinished ||= !isFinished && isAnnounced && this.isToldOfDrain;
    return isFinished;
  }

  /** Makes a call with a short limit, and goes on without its result. */
  async #hurry(step: Step): Promise<void> {
    const { oracle, scheduler, plan } = this.stage;
    const abort = new AbortController();
    this.program.clock.schedule(hurryMs, () => abort.abort(new Aborted()));
    const startedMs = scheduler.now;
    const limit = this.program.rng.pick([{ timeoutMs: hurryMs }, { signal: abort.signal }]);
    await step(limit).catch((error: unknown) => oracle.onError(error));
    const lateMs = Math.floor(scheduler.now - startedMs - hurryMs);
    if (lateMs > 1 && !plan.troubles.includes("frozen")) {
      oracle.violate("progress", this.call.mark, `a read ended ${lateMs} ms after its limit`);
    }
  }
}

export function draftOf(mark: string): string {
  return `${mark}_draft`;
}

/** Where only restarts happen, no lease may end because of one. */
export function drawLeaseMs({ plan }: Stage, { rng }: Program): number {
  return plan.hasOnlyRestarts ? 40_000 : rng.pick([2_000, 3_000, 6_000]);
}
