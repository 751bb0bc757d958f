/** The objects that hold a large body: `content/<id>/<part>`, each sent in one request. */
import { type BodyStream, StoreFailure } from "../../engine/ports/store.ts";
import type { LogRequests } from "./log-requests.ts";

export const contentPrefix = "content/";

const partBytes = 8 * 1024 * 1024;

export interface BodyParts {
  readonly id: string;
  readonly size: number;
  /** Of each part but the last. */
  readonly partBytes: number;
}

export function partName(id: string, part: number): string {
  return `${contentPrefix}${id}/${part}`;
}

export function countOfParts(body: BodyParts): number {
  return Math.ceil(body.size / body.partBytes);
}

/**
 * Durable when it resolves. `onPart` is called before each part is sent.
 * @throws StoreFailure, or what the source threw
 */
export async function writeParts(
  requests: LogRequests,
  upload: { readonly id: string; readonly signal: AbortSignal; onPart(): void },
  source: AsyncIterable<Uint8Array>,
): Promise<BodyParts> {
  const { id, signal } = upload;
  let chunks: Buffer[] = [];
  let [size, part] = [0, 0];
  const send = async (): Promise<void> => {
    const body = Buffer.concat(chunks);
    chunks = [];
    upload.onPart();
    await requests.ensure(partName(id, part++), body, signal);
  };
  for await (const chunk of source) {
    signal.throwIfAborted();
    for (let at = 0; at < chunk.length; ) {
      const piece = chunk.subarray(at, at + partBytes - (size % partBytes));
      // The source may use its buffer again.
      chunks.push(Buffer.from(piece));
      at += piece.length;
      size += piece.length;
      if (size % partBytes === 0) await send();
    }
  }
  signal.throwIfAborted();
  if (chunks.length > 0) await send();
  return { id, size, partBytes };
}

/** `onClosed` is called once, when the body has been read or is closed. */
export function readParts(
  requests: LogRequests,
  body: BodyParts,
  onClosed: () => void,
): BodyStream {
  const closing = new AbortController();
  const close = async (): Promise<void> => {
    if (closing.signal.aborted) return;
    closing.abort(new StoreFailure("closed", "the body was closed"));
    onClosed();
  };
  async function* iterate(): AsyncGenerator<Uint8Array> {
    try {
      for (let part = 0; part < countOfParts(body); part += 1) {
        const name = partName(body.id, part);
        const to = Math.min(body.partBytes, body.size - part * body.partBytes);
        const gone = (): Error => new StoreFailure("corrupt", `${requests.place(name)} is missing`);
        yield* requests.read(name, { from: 0, to, gone }, closing.signal);
      }
    } finally {
      await close();
    }
  }
  return { [Symbol.asyncIterator]: iterate, close };
}
