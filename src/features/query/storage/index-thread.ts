/** Calls to the object that writes an index, which lives in a worker thread. */
import type { MessagePort } from "node:worker_threads";
import { StoreFailure } from "../../../ports/store.ts";
import {
  findProgram,
  openThread,
  serveRequests,
  type ThreadPort,
  WorkerClient,
} from "../../../storage/common/worker-thread.ts";
import type { OpenState } from "./document-terms.ts";
import type { IndexWorkerData, Methods } from "./index-messages.ts";

/** Heap of the worker in MiB: enough to index the largest batch, with headroom. */
const heapMegabytes = 256;

/**
 * A worker that dies is replaced once. If that one dies too, or the first has never responded, the
 * cause is likely to last, as a preload in NODE_OPTIONS does. This thread then writes the index.
 */
export class IndexThread<Service extends Methods<Service>> {
  readonly #thread: WorkerClient<unknown>;
  #startsLeft = 2;
  #hasFailedToStart = false;

  /** @param openState reads large states in this thread, for the worker */
  constructor(given: IndexWorkerData, openState?: OpenState) {
    this.#thread = new WorkerClient(
      (onDeath) => {
        const states = openState && serveStates(openState);
        const data = { ...given, ...(states && { states }) };
        const file = findProgram("index-worker", import.meta.url);
        if (file === undefined || this.#hasFailedToStart || this.#startsLeft === 0) {
          return openInThisThread(data, onDeath);
        }
        let hasResponded = false;
        const options = { data, heapMegabytes, transferList: states ? [states] : [] };
        const port = openThread(file, options, (reason) => {
          this.#hasFailedToStart ||= !hasResponded;
          onDeath(reason);
        });
        port.on("message", () => (hasResponded = true));
        this.#startsLeft -= 1;
        return port;
      },
      (reason) => new StoreFailure("unavailable", `the index's worker failed: ${reason}`),
    );
  }

  /** Starts the thread if it is not running. @throws StoreFailure */
  async call<M extends keyof Service>(
    method: M,
    given: Parameters<Service[M]>,
    transfer?: ArrayBuffer[],
  ): Promise<Awaited<ReturnType<Service[M]>>> {
    // A buffer that was transferred cannot be sent again.
    const mayRepeat = !this.#hasFailedToStart && transfer === undefined;
    const result = await this.#thread.call({ method, given }, transfer).catch((error: unknown) => {
      if (mayRepeat && this.#hasFailedToStart) return this.#thread.call({ method, given });
      throw error;
    });
    return result as Awaited<ReturnType<Service[M]>>;
  }

  /** Closes the service and ends the thread, if there is one. */
  stop(): Promise<void> {
    return this.#thread.stop({ method: "close", given: [] });
  }
}

/** The port closes with the thread that it is given to. */
function serveStates(openState: OpenState): MessagePort {
  const { port1: here, port2: there } = new MessageChannel();
  serveRequests(here, "a state", async (name: string) =>
    (await import("./document-terms.ts")).readWhole(name, openState),
  );
  here.unref();
  return there;
}

/** Fallback if workers die, and for programs bundled into one file, which have no script. */
function openInThisThread(data: IndexWorkerData, onDeath: (reason: string) => void): ThreadPort {
  const { port1: here, port2: service } = new MessageChannel();
  import("./index-writer.ts")
    // Never block this thread: it renews leases, and may itself hold the lock for another index.
    .then(({ serveIndex }) => serveIndex(service, data, 0))
    .then(
      () => service.unref(),
      (error: unknown) => onDeath(String(error)),
    );
  const terminate = (): void => {
    here.close();
    data.states?.close();
  };
  return Object.assign(here, { terminate });
}
