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

export class IndexThread<Service extends Methods<Service>> {
  readonly #thread: WorkerClient<unknown>;

  /** @param openState reads large states in this thread, for the worker */
  constructor(given: IndexWorkerData, openState?: OpenState) {
    this.#thread = new WorkerClient(
      (onDeath) => {
        const states = openState && serveStates(openState);
        const data = { ...given, ...(states && { states }) };
        const file = findProgram("index-worker", import.meta.url);
        if (file === undefined) return openInThisThread(data, onDeath);
        return openThread(
          file,
          { data, heapMegabytes, transferList: states ? [states] : [] },
          onDeath,
        );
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
    return (await this.#thread.call({ method, given }, transfer)) as Awaited<
      ReturnType<Service[M]>
    >;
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

/** Fallback for programs bundled into one file, which have no worker script to start. */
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
