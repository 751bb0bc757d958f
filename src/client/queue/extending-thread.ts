import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { Worker } from "node:worker_threads";
import type { Credentials } from "../../api/credentials.ts";
import { apiErrorOf, LockdTransportError } from "../../api/errors.ts";
import type { ExtendRequest, ExtendResult } from "../../api/queues.ts";
import { BusyMap } from "../../platform/bytes/busy-map.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { type Hold, LeaseKeeper } from "../lease-keeper.ts";
import type { ClientOptions } from "../types.ts";
import type { Extender, Message } from "./message.ts";
import { OfferedRuns } from "./offered-runs.ts";
import { isNotOurs } from "./queue-terms.ts";

/** How the thread reaches the queues by itself. */
export type ExtendingTransport =
  | (Pick<ClientOptions, "endpoints" | "shuffle" | "disableMtls"> & {
      readonly kind: "http";
      readonly credentials?: Credentials | undefined;
    })
  | {
      readonly kind: "local";
      readonly store: string;
      /** Where the store's key is: a bundle's text, and the path of another. */
      readonly encryption?: { readonly bundle: string | undefined; readonly defaultBundle: string };
      /** The settings of a shared store, and what its owner is shown. */
      readonly log?: { readonly settings: object };
      readonly owner?: { readonly credentials: Credentials | undefined };
    };

export interface ExtendingData {
  readonly carrier: ExtendingTransport;
  /** The memory of `OfferedRuns`. */
  readonly offers: SharedArrayBuffer;
}

/** Identifies a run: one message from `start` to `stop`. A restart gets a new id. */
interface OfRun {
  readonly id: number;
}

/** Sent from the main thread to the extending thread. */
export type ExtendingOrder =
  | (OfRun & {
      readonly kind: "start";
      readonly request: ExtendRequest;
      /** By the machine's clock, which reads the same in every thread. */
      readonly hold: Hold;
      readonly correlationId: string | undefined;
    })
  | (OfRun & { readonly kind: "stop" });

/** Sent from the extending thread to the main thread. */
export type ExtendingNews =
  | (OfRun & { readonly kind: "extended"; readonly sentAt: number; readonly result: ExtendResult })
  | (OfRun & {
      readonly kind: "lost";
      readonly code: string;
      readonly message: string;
      readonly status: number | undefined;
    })
  | (OfRun & { readonly kind: "stopped" });

/** Heap of the thread in MiB: an HTTP client, or an engine over a store. */
const heapMegabytes = 64;

/** A shorter lease may end before the thread has started; the event loop then takes it back. */
const startMsMax = 5_000;

/** Extends a message's lease from this event loop. Calls `lost` once, unless it is settled. */
export function loopExtender(
  message: Message,
  clock: ClientClock,
  lost: (error: unknown) => void,
): Extender {
  const keeper = new LeaseKeeper({
    clock,
    hold: message.hold,
    what: `the lease of message ${message.messageId}`,
    renew: async (timeoutMs) => {
      await message.extendNow({ byMs: message.visibilityMs, timeoutMs });
      return message.hold;
    },
    isLost: isNotOurs,
    lost: (error) => {
      if (!message.settled) lost(error);
    },
  });
  return {
    start: () => {
      keeper.renewed(message.hold);
      keeper.start();
    },
    stop: () => keeper.stop(),
  };
}

/**
 * The thread's entry file, in the sources or at the top of our bundle. Undefined when lockd is part
 * of an application's bundle; in a CommonJS bundle even `moduleUrl` is unknown.
 */
function threadFile(moduleUrl: string | undefined): URL | undefined {
  if (moduleUrl === undefined) return undefined;
  return [
    "../transports/in-process/extending-main.ts",
    "./extending-main.js",
    "../extending-main.js",
  ]
    .map((candidate) => new URL(candidate, moduleUrl))
    .find((url) => existsSync(fileURLToPath(url)));
}

/** One message whose lease the thread extends. */
interface Run {
  readonly message: Message;
  readonly lost: (error: unknown) => void;
  /** Called when the thread no longer extends the message; `isGone`: the event loop must. */
  readonly stopped: (isGone: boolean) => void;
  /** Set while the run is offered; true if the thread had not taken it. */
  withdraw?: (() => boolean) | undefined;
}

/**
 * Extends leases in a worker thread, so that a handler that blocks the event loop does not lose its
 * message. The thread starts with the first message and ends with the client. If it cannot start,
 * or exits, leases are extended from the event loop.
 */
export class ExtendingThread {
  /** True once the thread was needed and its file was not there. */
  isMissing = false;
  readonly #carrier: ExtendingTransport;
  readonly #runs = new BusyMap<number, Run>();
  #count = 0;
  #worker: Worker | undefined;
  #offers: OfferedRuns | undefined;
  #isGone = false;

  constructor(carrier: ExtendingTransport) {
    this.#carrier = carrier;
  }

  extender(message: Message, clock: ClientClock, lost: (error: unknown) => void): Extender {
    let loop: Extender | undefined;
    const startLoop = (): void => {
      loop ??= loopExtender(message, clock, lost);
      loop.start();
    };
    let run: { readonly id: number; readonly over: Promise<void> } | undefined;
    const start = (): void => {
      if (loop !== undefined || !this.#open()) startLoop();
      else if (run === undefined) {
        const { promise: over, resolve } = Promise.withResolvers<void>();
        const stopped = (isGone: boolean): void => {
          resolve();
          if (isGone) startLoop();
        };
        const id = this.#begin({ message, lost, stopped });
        run = { id, over };
        if (message.visibilityMs > startMsMax) return;
        clock.schedule(message.visibilityMs / 3, () => {
          if (this.#withdraw(id)) stopped(true);
        });
      }
    };
    const stop = async (): Promise<void> => {
      if (run !== undefined && !this.#withdraw(run.id)) {
        if (this.#runs.get(run.id) !== undefined) this.#order({ kind: "stop", id: run.id });
        await run.over;
      }
      run = undefined;
      if (loop !== undefined) await loop.stop();
    };
    return { start, stop };
  }

  async close(): Promise<void> {
    const worker = this.#worker;
    for (const { lost, stopped } of this.#giveUp()) {
      lost(new LockdTransportError("transport", "the client was closed"));
      stopped(false);
    }
    await worker?.terminate();
  }

  #begin(run: Run): number {
    this.#count += 1;
    const id = this.#count;
    this.#runs.set(id, run);
    // Keep the process alive until the message is settled.
    if (this.#runs.size === 1) this.#worker?.ref();
    const { message } = run;
    const order: ExtendingOrder = {
      kind: "start",
      id,
      request: { ...message.address(), extendBySeconds: message.visibilityMs / 1_000, exact: true },
      hold: message.hold,
      correlationId: message.correlationId,
    };
    run.withdraw = this.#offers?.offer(JSON.stringify(order));
    if (run.withdraw === undefined) this.#order(order);
    return id;
  }

  #order(order: ExtendingOrder): void {
    this.#worker?.postMessage(order);
  }

  /** Frees the slot of a run's offer; true if that has ended the run, unknown to the thread. */
  #withdraw(id: number): boolean {
    const run = this.#runs.get(id);
    if (run?.withdraw === undefined) return false;
    const isWithdrawn = run.withdraw();
    run.withdraw = undefined;
    if (isWithdrawn) this.#forget(id);
    return isWithdrawn;
  }

  #forget(id: number): void {
    this.#runs.delete(id);
    if (this.#runs.size === 0) this.#worker?.unref();
  }

  #open(): boolean {
    if (this.#isGone) return false;
    if (this.#worker !== undefined) return true;
    const file = threadFile(import.meta.url);
    this.isMissing = file === undefined;
    if (file === undefined) return false;
    this.#offers = new OfferedRuns();
    const worker = new Worker(file, {
      workerData: { carrier: this.#carrier, offers: this.#offers.memory } satisfies ExtendingData,
      // The program's own flags, such as --input-type, may be invalid for a file.
      execArgv: [],
      resourceLimits: { maxOldGenerationSizeMb: heapMegabytes },
    });
    worker.on("message", (news: ExtendingNews) => this.#heard(news));
    worker.on("error", () => this.#ended(worker));
    worker.on("exit", () => this.#ended(worker));
    worker.unref();
    this.#worker = worker;
    return true;
  }

  #heard(news: ExtendingNews): void {
    const run = this.#runs.get(news.id);
    if (run === undefined) return;
    this.#withdraw(news.id);
    if (news.kind === "extended") {
      run.message.adopt(news.result, news.sentAt);
      return;
    }
    this.#forget(news.id);
    if (news.kind === "lost" && !run.message.settled) run.lost(errorOf(news));
    run.stopped(false);
  }

  #ended(worker: Worker): void {
    if (this.#worker === worker) for (const { stopped } of this.#giveUp()) stopped(true);
  }

  /** No thread is used from now on. @returns the runs that it had */
  #giveUp(): readonly Run[] {
    this.#worker = undefined;
    this.#isGone = true;
    const runs = [...this.#runs.values()];
    this.#runs.clear();
    return runs;
  }
}

function errorOf({ code, message, status }: ExtendingNews & { readonly kind: "lost" }): Error {
  if (status === undefined) return new LockdTransportError("transport", message);
  return apiErrorOf(code, message, { status, operation: "extend" });
}
