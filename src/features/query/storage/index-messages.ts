/**
 * What the main thread and the index worker send each other. Field and method names are part of
 * this protocol: after an upgrade in place, a running server may start a newer worker.
 */
import type { MessagePort } from "node:worker_threads";
import { freeBytes } from "../../../platform/bytes/buffers.ts";
import type { StorageKeys } from "../../../security/storage-keys.ts";
import type { RecordBatch } from "./term-store.ts";

/** The `workerData` of the index worker. */
export interface IndexWorkerData {
  readonly directory: string;
  /** Present for an encrypted store. */
  readonly encryption?: IndexEncryption;
  /** The worker requests large states here by name, if they are not files in the directory. */
  readonly states?: MessagePort;
}

export interface IndexEncryption {
  readonly keys: StorageKeys;
  readonly limits: Partial<IndexLimits> | undefined;
}

export interface IndexLimits {
  /** Namespaces are left out to keep the index below this size. */
  readonly bytesMax: number;
  /** Size at which a shard of the index takes no more documents. */
  readonly partBytes: number;
}

export type Methods<Service> = Record<keyof Service, (...given: never[]) => unknown>;

export type RequestTo<Service extends Methods<Service>> = {
  [M in keyof Service]: { readonly method: M; readonly given: Parameters<Service[M]> };
}[keyof Service];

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
