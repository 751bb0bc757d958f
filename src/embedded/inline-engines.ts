import { LockdApiError } from "../api/errors.ts";
import { storeFailureIn } from "../ports/store.ts";
import { finishForDeadOwner, isRekeyed } from "./inline-engine.ts";
import type { InlineEngine } from "./local-options.ts";

/** While a call waits, a shared log is read at least this often, to notice a new owner. */
const logWatchMs = 1_000;

/** The engine of this process: opened when it is needed, and replaced when its store has ended. */
export class InlineEngines {
  readonly #store: string;
  readonly #openEngine: () => Promise<InlineEngine>;
  #opening: Promise<InlineEngine> | undefined;
  #current: InlineEngine | undefined;
  /** Engines that were opened before the store's keys changed; their calls may still be ending. */
  readonly #outdated: InlineEngine[] = [];
  readonly #closing = new Set<Promise<void>>();
  /** True when an owner died whose journal the open engine may not have seen yet. */
  #deadOwner = false;
  #finishing: Promise<void> | undefined;

  constructor(store: string, openEngine: () => Promise<InlineEngine>) {
    this.#store = store;
    this.#openEngine = openEngine;
  }

  /** An engine whose reads see every write that was acknowledged before this call. */
  async current(writesFirst: boolean): Promise<InlineEngine> {
    // Opening reads to the end of the log; an opening that began earlier may have missed a write.
    const opens = this.#opening === undefined;
    this.#opening ??= this.#open();
    const engine = await this.#opening;
    while (this.#deadOwner) await this.#finishForDeadOwner();
    if (!opens && engine.log !== undefined) await this.#catchUp(engine, writesFirst);
    return engine;
  }

  /** Tells an open shared log of a call that renews a lease, and has just begun. */
  noteRenewal(call: Promise<unknown>): void {
    const end = this.#current?.log?.beginRenewal();
    if (end === undefined) return;
    call.then(
      () => end(false),
      (error: unknown) => end(!(error instanceof LockdApiError)),
    );
  }

  /** False once calls must leave this engine. May read the log; never rejects. */
  async isCurrent(engine: InlineEngine): Promise<boolean> {
    const { log } = engine;
    if (log === undefined) return true;
    if (engine === this.#current && log.status().behindMs >= logWatchMs) {
      await this.#catchUp(engine).catch(() => {});
    }
    return engine === this.#current;
  }

  /** Discards the engine if the error shows that it can no longer be used. */
  discardIfEnded(engine: InlineEngine, error: unknown): void {
    const { log } = engine;
    const isOver =
      log === undefined
        ? isRekeyed(error)
        : log.ended.aborted || storeFailureIn(error)?.kind === "owned";
    if (!isOver || engine !== this.#current) return;
    engine.sweep.stop();
    this.#current = undefined;
    this.#opening = undefined;
    if (log === undefined) this.#outdated.push(engine);
    else this.#retire(engine);
  }

  /** An owner's last commits may exist only in its journal, and the next read must see them. */
  ownerDied(): void {
    this.#deadOwner ||= this.#opening !== undefined;
  }

  /** Ends the requests of a shared log, whose outcomes then stay unknown. */
  abandon(): void {
    this.#current?.log?.abandon();
  }

  async close(): Promise<void> {
    const engine = await this.#opening?.catch(() => undefined);
    await engine?.sweep.close();
    const open = [engine, ...this.#outdated].map((one) => one?.lockd.close());
    await Promise.all([...open, ...this.#closing]);
  }

  async #catchUp(engine: InlineEngine, writesFirst = false): Promise<void> {
    try {
      await engine.catchUp(writesFirst);
    } catch (error) {
      this.discardIfEnded(engine, error);
      throw error;
    }
  }

  /** Closes an engine in the background. What it cannot clean up is left to the next process. */
  #retire({ lockd }: InlineEngine): void {
    const closing = lockd.close().catch(() => {});
    this.#closing.add(closing);
    void closing.then(() => this.#closing.delete(closing));
  }

  async #open(): Promise<InlineEngine> {
    try {
      await Promise.all(this.#closing);
      this.#current = await this.#openEngine();
      return this.#current;
    } catch (error) {
      // Do not cache the failure: the store may be repaired before the next call.
      this.#opening = undefined;
      throw error;
    }
  }

  /** Concurrent calls share one replay; if it fails, the next call tries again. */
  #finishForDeadOwner(): Promise<void> {
    this.#finishing ??= finishForDeadOwner(this.#store)
      .then(() => {
        this.#deadOwner = false;
      })
      .finally(() => {
        this.#finishing = undefined;
      });
    return this.#finishing;
  }
}
