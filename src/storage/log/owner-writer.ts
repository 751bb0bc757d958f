/**
 * The writer of the log's owner. Each of its frames renews its lease, and while that lasts it
 * answers from memory. The lease runs from when an append began: others count from when the frame
 * landed, which is later.
 */
import { type MachineTime, type ScheduledCall, within } from "../../engine/ports/clock.ts";
import { StoreFailure } from "../../engine/ports/store.ts";
import { type LogLine, OutcomeUnknown } from "./log-handle.ts";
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
  #began: MachineTime | undefined;
  #timer: ScheduledCall | undefined;

  /** @param began when the append of the claim began */
  constructor(line: LogLine, leaseMs: number, began: MachineTime) {
    super(line);
    this.#leaseMs = leaseMs;
    this.#began = began;
    line.ended.addEventListener("abort", () => this.#stopReading());
    this.#watchLease();
  }

  current(): Promise<void> | undefined {
    return this.lasts() ? undefined : this.#renewed();
  }

  catchUp(): Promise<void> | undefined {
    return this.current();
  }

  /** True while nobody else can have appended. */
  lasts(): boolean {
    return this.#elapsedMs() < readShare * this.#leaseMs;
  }

  /** Others may go on as soon as the release lands, so reading stops first. */
  async leave(): Promise<void> {
    const { line } = this;
    this.#stopReading();
    const giveUp = (): void => void line.end(this.#passive());
    const timer = line.node.requests.clock.schedule(renewalWaitMs, giveUp);
    await this.idle();
    const before = line.mark;
    const draft = { ...this.queue.decide().draft, kind: "release" } as const;
    if (await line.append(draft).finally(() => timer.cancel())) this.onAppended?.(before);
  }

  protected async step(): Promise<void> {
    const { line, queue } = this;
    await queue.gather();
    // The release may be on its way, and two frames for one number would confuse the line.
    if (this.#began === undefined) throw this.#passive("it has given the store up");
    const batch = queue.decide();
    // A conflict is a read like any other, and needs the lease.
    if (!batch.needsFrame && this.lasts()) return queue.answer(batch);
    const began = line.node.requests.ports.machine.read();
    const renew = (): void => {
      if (this.#began !== undefined) this.#began = began;
    };
    if (await this.send(batch, renew)) return;
    const { owner } = line.mark;
    throw line.end(this.#passive(`${owner?.node ?? "a command"} has taken over`));
  }

  /** To its clients, an owner that has lost track of the log is passive: they go elsewhere. */
  protected override failAll(error: unknown): void {
    const reason = error instanceof OutcomeUnknown ? error.cause : error;
    if (!(reason instanceof StoreFailure) || reason.kind !== "outdated") super.failAll(error);
    else {
      const cause = this.#passive(reason.message);
      super.failAll(reason === error ? cause : new OutcomeUnknown(cause.message, { cause }));
    }
  }

  /** By whichever clock says more: one stands still in sleep, the other may be set back. */
  #elapsedMs(): number {
    if (this.#began === undefined) return Infinity;
    const { upMs, wallMs } = this.line.node.requests.ports.machine.read();
    return Math.max(upMs - this.#began.upMs, wallMs - this.#began.wallMs);
  }

  /** A frame that is sent after the call began shows that this node still owns the log. */
  async #renewed(): Promise<void> {
    if (this.#began === undefined) throw this.#passive("it has given the store up");
    let isRenewed = false;
    const renewal = this.flush().then(() => {
      isRenewed = true;
    });
    await within(this.line.node.requests.clock, renewalWaitMs, renewal);
    if (!isRenewed) throw this.#passive();
  }

  /** Renews in time, and ends the ownership when that keeps failing. */
  #watchLease(): void {
    const { clock } = this.line.node.requests;
    const leftMs = renewShare * this.#leaseMs - this.#elapsedMs();
    if (leftMs > 0) {
      this.#timer = clock.schedule(leftMs, () => this.#watchLease());
      return;
    }
    const began = this.#began;
    const renewal = this.flush();
    const check = (error?: unknown): void => {
      this.#timer?.cancel();
      if (this.#began === undefined) return;
      if (this.#began !== began) this.#watchLease();
      else this.line.end(this.#passive(error instanceof Error ? error.message : undefined));
    };
    const timer = clock.schedule((1 - renewShare) * this.#leaseMs + lastTryMs, check);
    this.#timer = timer;
    const done = (error?: unknown): void => {
      if (this.#timer === timer) check(error);
    };
    renewal.then(() => done(), done);
  }

  #stopReading(): void {
    this.#began = undefined;
    this.#timer?.cancel();
  }

  #passive(why = this.line.node.requests.lastFailure ?? "the store does not answer"): StoreFailure {
    return new StoreFailure("passive", `this server does not own ${this.line.label}: ${why}`);
  }
}
