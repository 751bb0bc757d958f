/** Requests for frames that need no open handle. */
import type { Got } from "../blobs/blobs.ts";
import { decodeLogFrame, type LogFrame } from "./log-frame.ts";
import { framePrefix, numberedName, numberOfName } from "./log-objects.ts";
import type { LogRequests, RequestOptions } from "./log-requests.ts";

/** Max frames in the response to one request. */
export const tailFramesMax = 256;

/**
 * The highest number that a listing of the frames shows, and at least `after`. The listing ends
 * early at a number above `enough`.
 */
export async function highestFrame(
  requests: LogRequests,
  after: number,
  requestOptions: RequestOptions,
  enough = Infinity,
): Promise<number> {
  let highest = after;
  const pages = requests.pages(framePrefix, requestOptions, numberedName(framePrefix, after));
  for await (const { blobs } of pages) {
    for (const { name } of blobs) highest = Math.max(highest, numberOfName(framePrefix, name) ?? 0);
    if (highest > enough) break;
  }
  return highest;
}

/**
 * True if this store holds the frame that a server says it has just written. A copy of a store
 * names the same owner as the original, and lacks that frame. @throws StoreFailure
 */
export async function hasFrame(
  requests: LogRequests,
  { number, writer }: Pick<LogFrame, "number" | "writer">,
  signal?: AbortSignal,
): Promise<boolean> {
  const name = numberedName(framePrefix, number);
  const { blob } = await requests.get(name, undefined, { signal, attempts: 2, onBusy() {} });
  return blob !== undefined && decodeLogFrame(blob.bytes, requests.labelOf(name)).writer === writer;
}

/**
 * Reads consecutive frames: in one request if the service can, which then decides how many, or else
 * `count` of them concurrently. Only the first request has the `check`.
 */
export function getFrames(
  requests: LogRequests,
  {
    from,
    count,
    check,
    ...requestOptions
  }: { readonly from: number; readonly count: number } & RequestOptions,
  signal?: AbortSignal,
): Promise<readonly Got[]> {
  const { turns } = requests.ports.blobs;
  if (turns !== undefined) {
    return requests.tail(numberedName(framePrefix, from), { ...requestOptions, signal }, () =>
      turns.tail({ from, count: tailFramesMax, check }, signal),
    );
  }
  const get = (_: unknown, at: number): Promise<Got> =>
    requests.get(numberedName(framePrefix, from + at), undefined, {
      ...requestOptions,
      signal,
      check: at === 0 ? check : undefined,
    });
  return Promise.all(Array.from({ length: count }, get));
}
