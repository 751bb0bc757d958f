import type { DocumentRow } from "../api/queries.ts";
import type { Exchange } from "./exchange.ts";
import { lentChunks } from "./send-stream.ts";

/** Limits for batching small rows into one write. */
const joinedRowsMax = 16;
const joinedRowsBytesMax = 64 * 1024;

const rowEnd = Buffer.from("}\n");

/**
 * Writes document rows as lines. Small rows that are found back to back are batched, large ones are
 * streamed. A row is never held back to wait for one that is not found yet.
 */
export function rowWriter(exchange: Exchange) {
  let parts: Uint8Array[] = [];
  let bytes = 0;
  let rows = 0;
  let soon: NodeJS.Immediate | undefined;
  const add = (part: Uint8Array): void => {
    parts.push(part);
    bytes += part.length;
  };
  const take = (): Buffer => {
    clearImmediate(soon);
    soon = undefined;
    const joined = Buffer.concat(parts, bytes);
    parts = [];
    bytes = 0;
    rows = 0;
    return joined;
  };
  const flush = async (): Promise<void> => {
    if (parts.length > 0) await exchange.write(take());
  };
  /** Flushes when the query yields to the event loop: the next row may take long. */
  const sendMeanwhile = (): void => {
    const joined = take();
    // Backpressure is applied when the next row is written.
    if (!exchange.response.destroyed) exchange.response.write(joined);
  };
  return {
    flush,
    /** Forgets what was not sent. */
    abandon: (): void => void take(),
    /** Resolves when the next row may come. */
    async write({ namespace, key, version, doc }: DocumentRow): Promise<void> {
      // Clients rely on this order of members; namespaces and keys need no escaping.
      const ver = version === 0 ? "" : `"ver":${version},`;
      add(Buffer.from(`{"ns":"${namespace}","key":"${key}",${ver}"doc":`));
      const isSmall = doc instanceof Uint8Array;
      if (isSmall) add(doc);
      else {
        await flush();
        for await (const chunk of lentChunks(doc)) await exchange.write(chunk);
      }
      add(rowEnd);
      rows += 1;
      if (!isSmall || rows >= joinedRowsMax || bytes >= joinedRowsBytesMax) await flush();
      else soon ??= setImmediate(sendMeanwhile);
    },
  };
}
