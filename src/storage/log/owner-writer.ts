/**
 * The writer of the log's owner. Each of its frames renews its lease, and while that lasts it
 * answers from memory. The lease runs from when an append began: others count from when the frame
 * landed, which is later.
 */
import { type MachineTime, type ScheduledCall, within } from "../../engine/ports/clock.ts";
import { StoreFailure } from "../../engine/ports/store.ts";
import { type LogHandle, OutcomeUnknown } from "./log-handle.ts";
import { LogWriter } from "./log-writer.ts";

/** Shares of the lease time: it is renewed after the first, and relied on until the second. */
const renewShare = 0.7;
const readShare = 0.8;

/** How long a read waits for a renewal before its caller is sent elsewhere. */
const renewalWaitMs = 2_000;

/** After the lease time, an append gets this much more to succeed before the ownership ends. */
const lastTryMs = 1_000;

export class OwnerWriter extends LogWriter {
  readonly isOwner = true;
  readonly #leaseMs: number;
  /** Undefined once this owner has stopped reading. */
  #leaseStart: MachineTime | undefined;
  #timer: ScheduledCall | undefined;

  /** @param startedAt when the append of the claim began */
  constructor(handle: LogHandle, leaseMs: number, startedAt: MachineTime) {
    super(handle);
    this.#leaseMs = leaseMs;
    this.#leaseStart = startedAt;
    handle.ended.addEventListener("abort", () => this.#stopReading());
    this.#watchLease();
  }

  beforeRead(): Promise<void> | undefined {
    return this.isLeaseValid() ? undefined : this.#awaitRenewal();
  }

  catchUp(): Promise<void> | undefined {
    return this.beforeRead();
  }

  /** True while nobody else can have appended. */
  isLeaseValid(): boolean {
    return this.#elapsedMs() < readShare * this.#leaseMs;
  }

  /** Others may go on as soon as the release lands, so reading stops first. */
  async finish(): Promise<void> {
    const { handle } = this;
    this.#stopReading();
    const giveUp = (): void => void handle.end(this.#passiveError());
    const timer = handle.node.requests.clock.schedule(renewalWaitMs, giveUp);
    await this.idle();
    const before = handle.position;
    const draft = { ...this.queue.prepare().draft, kind: "release" } as const;
    if (await handle.append(draft).finally(() => timer.cancel())) this.onAppended?.(before);
  }

  protected async step(): Promise<void> {
    const { handle, queue } = this;
    await queue.waitForGroup();
    // The release may be on its way, and two frames for one number would confuse the line.
    if (this.#leaseStart === undefined) throw this.#passiveError("it has given the store up");
    const prepared = queue.prepare();
    // A conflict is a read like any other, and needs the lease.
    if (!prepared.needsFrame && this.isLeaseValid()) return queue.resolveAll(prepared);
    const startedAt = handle.node.requests.ports.machine.read();
    const renew = (): void => {
      if (this.#leaseStart !== undefined) this.#leaseStart = startedAt;
    };
    if (await this.send(prepared, renew)) return;
    const { owner } = handle.position;
    throw handle.end(this.#passiveError(`${owner?.node ?? "a command"} has taken over`));
  }

  /** To its clients, an owner that has lost track of the log is passive: they go elsewhere. */
  protected override failAll(error: unknown): void {
    const reason = error instanceof OutcomeUnknown ? error.cause : error;
    if (!(reason instanceof StoreFailure) || reason.kind !== "outdated") super.failAll(error);
    else {
      const cause = this.#passiveError(reason.message);
      super.failAll(reason === error ? cause : new OutcomeUnknown(cause.message, { cause }));
    }
  }

  /** By whichever clock says more: one stands still in sleep, the other may be set back. */
  #elapsedMs(): number {
    if (this.#leaseStart === undefined) return Infinity;
    const { upMs, wallMs } = this.handle.node.requests.ports.machine.read();
    return Math.max(upMs - this.#leaseStart.upMs, wallMs - this.#leaseStart.wallMs);
  }

  /** A frame that is sent after the call began shows that this node still owns the log. */
  async #awaitRenewal(): Promise<void> {
    if (this.#leaseStart === undefined) throw this.#passiveError("it has given the store up");
    let isRenewed = false;
    const renewal = this.flush().then(() => {
      isRenewed = true;
    });
    await within(this.handle.node.requests.clock, renewalWaitMs, renewal);
    if (!isRenewed) throw this.#passiveError();
  }

  /** Renews in time, and ends the ownership when that keeps failing. */
  #watchLease(): void {
    const { clock } = this.handle.node.requests;
    const leftMs = renewShare * this.#leaseMs - this.#elapsedMs();
    if (leftMs > 0) {
      this.#timer = clock.schedule(leftMs, () => this.#watchLease());
      return;
    }
    const startedAt = this.#leaseStart;
    const renewal = this.flush();
    const check = (error?: unknown): void => {
      this.#timer?.cancel();
      if (this.#leaseStart === undefined) return;
      if (this.#leaseStart !== startedAt) this.#watchLease();
      else this.handle.end(this.#passiveError(error instanceof Error ? error.message : undefined));
    };
    const timer = clock.schedule((1 - renewShare) * this.#leaseMs + lastTryMs, check);
    this.#timer = timer;
    const done = (error?: unknown): void => {
      if (this.#timer === timer) check(error);
    };
    renewal.then(() => done(), done);
  }

  #stopReading(): void {
    this.#leaseStart = undefined;
    this.#timer?.cancel();
  }

  #passiveError(
    why = this.handle.node.requests.lastFailure ?? "the store does not answer",
  ): StoreFailure {
    return new StoreFailure("passive", `this server does not own ${this.handle.label}: ${why}`);
  }
}
