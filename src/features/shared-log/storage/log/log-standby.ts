/**
 * A standby of a shared log: keeps its replica up to date, and claims the log when it has no live
 * owner.
 */
import assert from "node:assert";
import type { LogClaim, LogStatus } from "../../../../ports/shared-log.ts";
import { type LogOwned, StoreFailure } from "../../../../ports/store.ts";
import { type LogHandle, type LogNode, OutcomeUnknown } from "./log-handle.ts";
import { LogStore } from "./log-store.ts";
import { type OpenHandleOptions, openHandle } from "./open-handle.ts";
import { OwnerWriter } from "./owner-writer.ts";

/** Longer pauses between attempts would delay a takeover when the store is back. */
const pollAttemptsMax = 2;

export class LogStandby {
  readonly #node: LogNode;
  readonly #beforeCreate: OpenHandleOptions["beforeCreate"];
  readonly #afterPoll: (handle: LogHandle) => void;
  readonly #closing = new AbortController();
  #handle: LogHandle | undefined;
  #isOwning = false;
  #hasPolled = false;

  /** `afterPoll` runs between each poll of `take` and its claim, and may refuse the log. */
  constructor(
    node: LogNode,
    beforeCreate: OpenHandleOptions["beforeCreate"],
    afterPoll: (handle: LogHandle) => void = () => {},
  ) {
    this.#node = node;
    this.#beforeCreate = beforeCreate;
    this.#afterPoll = afterPoll;
  }

  /** Undefined until the log has been opened. */
  status(): LogStatus | undefined {
    return this.#handle?.status();
  }

  /**
   * Reads up to the tail of the log without claiming it. Not concurrently with itself or `take`.
   */
  async follow(): Promise<LogHandle> {
    assert(!this.#isOwning, "the store of the last ownership is closed first");
    const previous = this.#handle;
    try {
      if (previous?.ended.aborted === false) await previous.follow(undefined, pollAttemptsMax);
    } catch (error) {
      if (!(error instanceof StoreFailure) || error.kind !== "outdated") throw error;
    }
    if (previous?.ended.aborted === false) return previous;
    const options = { beforeCreate: this.#beforeCreate, signal: this.#closing.signal };
    this.#handle = await unwrapOutcomeUnknown(openHandle(this.#node, options));
    return this.#handle;
  }

  /**
   * Polls the log once, and claims it if it has no live owner. Closing the store releases the log.
   * @returns the store, or the error that names its owner
   * @throws StoreFailure
   */
  async take(claim: LogClaim, onClosed = async () => {}): Promise<LogStore | LogOwned> {
    try {
      return await this.#take(claim, onClosed);
    } finally {
      this.#handle?.giveWay.stopLosing();
    }
  }

  async #take(claim: LogClaim, onClosed: () => Promise<void>) {
    for (;;) {
      const handle = await this.follow();
      this.#afterPoll(handle);
      const owned = handle.liveOwner();
      if (owned !== undefined && !this.#mayReplace(owned, claim)) {
        this.#hasPolled = true;
        return owned;
      }
      const beforeClaim = handle.position;
      const startedAt = this.#node.requests.ports.machine.read();
      if (!(await unwrapOutcomeUnknown(handle.append({ kind: "claim", entries: [], claim })))) {
        const tookMs = this.#node.requests.clock.upMs() - startedAt.upMs;
        handle.giveWay.noteLoss(handle.position.number, tookMs);
        continue;
      }
      this.#hasPolled = true;
      this.#isOwning = true;
      return new LogStore(new OwnerWriter(handle, claim.leaseMs, startedAt), {
        beforeClaim,
        onClosed: () => {
          this.#isOwning = false;
          return onClosed();
        },
      });
    }
  }

  /** Aborts a running poll. A store that `take` returned must be closed first. */
  stop(): void {
    const closed = new StoreFailure(
      "closed",
      `${this.#node.requests.ports.blobs.label} was closed`,
    );
    this.#closing.abort(closed);
    this.#handle?.end(closed);
  }

  /**
   * True if the owner is this process, or an earlier run of the same server. Its name or listener
   * is enough only at the first poll; otherwise two servers that share one would depose each other
   * for ever.
   */
  #mayReplace({ owner }: LogOwned, { node, listener }: LogClaim): boolean {
    const hasSameListener = listener !== undefined && owner.listener === listener;
    const isSameServer = owner.node === node || hasSameListener;
    return owner.writer === this.#node.writer || (isSameServer && !this.#hasPolled);
  }
}

/**
 * Throws the cause of an unknown outcome. Only for frames without write batches: the next handle
 * sees whether they were committed.
 */
export async function unwrapOutcomeUnknown<T>(appending: Promise<T>): Promise<T> {
  try {
    return await appending;
  } catch (error) {
    throw error instanceof OutcomeUnknown ? error.cause : error;
  }
}
