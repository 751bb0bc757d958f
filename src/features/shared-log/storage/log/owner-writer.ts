/**
 * The writer of the log's owner. Each frame renews the owner's lease, and while the lease is valid
 * reads are served from the replica without a request. The owner counts its lease from the start of
 * an append. Other nodes count from when the frame landed, which is later, so the owner always
 * gives up first.
 */
import { type MachineTime, type ScheduledCall, within } from "../../../../ports/clock.ts";
import { StoreFailure } from "../../../../ports/store.ts";
import { type LogHandle, OutcomeUnknown } from "./log-handle.ts";
import { LogWriter } from "./log-writer.ts";

/**
 * Shares of the lease time: the lease is renewed after the first, and reads rely on it until the
 * second.
 */
const renewShare = 0.7;
const readShare = 0.8;

/** How long a read waits for a renewal before its caller is sent elsewhere. */
const renewalWaitMs = 2_000;

/** After the lease time, an append gets this much more to succeed before the ownership ends. */
const lastTryMs = 1_000;

/**
 * A short lease is renewed early, so that a brief pause of the process does not end it. Its owner
 * waits for a slow store about as long as a busy owner with the default lease. That is safe,
 * because reads still stop at `readShare`.
 */
const shortLease = { belowMs: 5_000, renewShare: 0.25, tryMs: 10_000 };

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

  /**
   * Releases the log. Other nodes may write as soon as the release lands, so reading stops first.
   */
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
    // The release may be in flight, and a handle cannot append two frames at once.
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

  /**
   * An owner whose handle is outdated reports "passive", so that its clients try another server.
   */
  protected override failAll(error: unknown): void {
    const reason = error instanceof OutcomeUnknown ? error.cause : error;
    if (!(reason instanceof StoreFailure) || reason.kind !== "outdated") super.failAll(error);
    else {
      const cause = this.#passiveError(reason.message);
      super.failAll(reason === error ? cause : new OutcomeUnknown(cause.message, { cause }));
    }
  }

  /**
   * The larger of two readings: uptime may stop while the machine sleeps, and the wall clock may be
   * set back.
   */
  #elapsedMs(): number {
    if (this.#leaseStart === undefined) return Infinity;
    const { upMs, wallMs } = this.handle.node.requests.ports.machine.read();
    return Math.max(upMs - this.#leaseStart.upMs, wallMs - this.#leaseStart.wallMs);
  }

  /**
   * Waits for a frame sent after this call began, which proves that this node still owns the log.
   */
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
    const isShort = this.#leaseMs < shortLease.belowMs;
    const share = isShort ? shortLease.renewShare : renewShare;
    const leftMs = share * this.#leaseMs - this.#elapsedMs();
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
    const tryMs = isShort ? shortLease.tryMs : (1 - share) * this.#leaseMs + lastTryMs;
    const timer = clock.schedule(tryMs, check);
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
    why = this.handle.node.requests.lastFailure ?? "the store does not respond",
  ): StoreFailure {
    return new StoreFailure("passive", `this server does not own ${this.handle.label}: ${why}`);
  }
}
