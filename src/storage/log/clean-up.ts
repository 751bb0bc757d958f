/**
 * Deletes the frames and checkpoints that nobody can need any more. What may be deleted once may be
 * deleted for ever, so any number of nodes may do this at once, and as late as they like.
 */
import { checkpointPrefix, framePrefix, numberedName, numberOfName } from "./log-objects.ts";
import type { LogRequests, Patience } from "./log-requests.ts";

export interface ListedCheckpoints {
  /** The store's time when the listing began. */
  readonly at: number;
  readonly numbers: readonly number[];
  /** 0 if there is none. */
  readonly newest: number;
  /**
   * The highest one that has been there for the keep time; 0 if there is none. It stays, with all
   * that follows it. Whoever listed an older one as the newest has lost its trust by now.
   */
  readonly firstKept: number;
  readonly hasLeftovers: boolean;
}

export async function listCheckpoints(
  requests: LogRequests,
  patience: Patience,
): Promise<ListedCheckpoints> {
  const numbers: number[] = [];
  let [at, newest, firstKept] = [Infinity, 0, 0];
  for await (const page of requests.pages(checkpointPrefix, patience)) {
    at = Math.min(at, page.at);
    for (const { name, written } of page.blobs) {
      const number = numberOfName(checkpointPrefix, name);
      if (number === undefined) continue;
      numbers.push(number);
      newest = Math.max(newest, number);
      if (at - written > requests.ports.times.keepMs) firstKept = Math.max(firstKept, number);
    }
  }
  return { at, numbers, newest, firstKept, hasLeftovers: numbers.some((one) => one < firstKept) };
}

/** @returns the first number that is kept @throws StoreFailure; the rest is deleted next time */
export async function cleanUp(requests: LogRequests, signal?: AbortSignal): Promise<number> {
  const { numbers, firstKept } = await listCheckpoints(requests, { signal });
  if (firstKept === 0) return firstKept;
  for await (const { blobs } of requests.pages(framePrefix, { signal })) {
    const over = blobs.filter(
      ({ name }) => (numberOfName(framePrefix, name) ?? firstKept) < firstKept,
    );
    await requests.delete(
      over.map(({ name }) => name),
      signal,
    );
  }
  // Last, because old checkpoints are how a command sees that there is something left to do.
  const old = numbers.filter((number) => number < firstKept);
  await requests.delete(
    old.map((number) => numberedName(checkpointPrefix, number)),
    signal,
  );
  return firstKept;
}
