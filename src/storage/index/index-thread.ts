/** Calls to the object that writes an index, which lives in a worker thread. */
import type { MessagePort } from "node:worker_threads";
import { StoreFailure } from "../../engine/ports/store.ts";
import { freeBytes } from "../../platform/bytes/free-bytes.ts";
import {
  AskedThread,
  answerRequests,
  findProgram,
  openThread,
  type ThreadPort,
} from "../asked-thread.ts";
import type { OpenState } from "./document-terms.ts";
import type { Publication } from "./index-reader.ts";
import type { RecordBatch } from "./index-writer.ts";
import type { IndexSealing } from "./sealed-service.ts";

/** Heap of the worker in MiB: enough to index the largest batch, with headroom. */
const heapMegabytes = 256;

export const unpublished: Publication = { seq: 0, updatedAtMs: undefined };

/** What the worker is started with. */
export interface IndexData {
  readonly directory: string;
  /** Present for an encrypted store. */
  readonly sealing?: IndexSealing;
  /** Answers a name with a large state's bytes, if the states are not files in the directory. */
  readonly states?: MessagePort;
}

type Methods<Service> = Record<keyof Service, (...given: never[]) => unknown>;

export type RequestTo<Service extends Methods<Service>> = {
  [M in keyof Service]: { readonly method: M; readonly given: Parameters<Service[M]> };
}[keyof Service];

export class IndexThread<Service extends Methods<Service>> {
  readonly #thread: AskedThread<unknown>;

  /** @param openState reads large states in this thread, for the worker */
  constructor(given: IndexData, openState?: OpenState) {
    this.#thread = new AskedThread(
      (died) => {
        const states = openState && serveStates(openState);
        const data = { ...given, ...(states && { states }) };
        const file = findProgram("index-worker", import.meta.url);
        if (file === undefined) return openHere(data, died);
        return openThread(
          file,
          { data, heapMegabytes, transferList: states ? [states] : [] },
          died,
        );
      },
      (reason) => new StoreFailure("unavailable", `the index's worker failed: ${reason}`),
    );
  }

  /** Starts the thread if it is not running. @throws StoreFailure */
  async ask<M extends keyof Service>(
    method: M,
    given: Parameters<Service[M]>,
    transfer?: ArrayBuffer[],
  ): Promise<Awaited<ReturnType<Service[M]>>> {
    return (await this.#thread.ask({ method, given }, transfer)) as Awaited<ReturnType<Service[M]>>;
  }

  /** Closes the service and ends the thread, if there is one. */
  stop(): Promise<void> {
    return this.#thread.stop({ method: "close", given: [] });
  }
}

/** The port closes with the thread that it is given to. */
function serveStates(openState: OpenState): MessagePort {
  const { port1: here, port2: there } = new MessageChannel();
  answerRequests(here, "a state", async (name: string) =>
    (await import("./document-terms.ts")).readWhole(name, openState),
  );
  here.unref();
  return there;
}

/** Packs the records into one buffer, which is transferred to the worker without another copy. */
export function packBatch(batch: RecordBatch): { packed: RecordBatch; buffer: ArrayBuffer } {
  const all = new Uint8Array(batch.records.reduce((sum, { bytes }) => sum + bytes.length, 0));
  let end = 0;
  const records = batch.records.map(({ name, tag, bytes }) => {
    const start = end;
    end += bytes.length;
    all.set(bytes, start);
    return { name, tag, bytes: all.subarray(start, end) };
  });
  return { packed: { ...batch, records }, buffer: all.buffer };
}

/** Frees the buffer of a packed batch. */
export function freeBatch({ records: [first] }: RecordBatch): void {
  if (first !== undefined) freeBytes(new Uint8Array(first.bytes.buffer));
}

/** Fallback for programs bundled into one file, which have no worker script to start. */
function openHere(data: IndexData, died: (reason: string) => void): ThreadPort {
  const { port1: here, port2: service } = new MessageChannel();
  import("./index-service.ts")
    // Never block this thread: it renews leases, and may itself hold the lock for another index.
    .then(({ serveIndex }) => serveIndex(service, data, 0))
    .then(
      () => service.unref(),
      (error: unknown) => died(String(error)),
    );
  const terminate = (): void => {
    here.close();
    data.states?.close();
  };
  return Object.assign(here, { terminate });
}
