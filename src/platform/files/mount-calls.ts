/**
 * Limits on calls to a mount that may hang. While its file server is away, a hard mount blocks each
 * call, and nothing can abort that. The call keeps its thread of Node's pool, which local files,
 * DNS and compression need too. So one mount gets two threads, or a quarter of a larger pool, and
 * all mounts together leave one thread.
 */
import path from "node:path";
// Not the global ones: programs replace those in their tests.
import { clearInterval, setInterval } from "node:timers";
import { failure } from "../../api/errors.ts";
import { StoreFailure } from "../../ports/store.ts";
import { mountAbove, parseMountInfo, readMountInfo } from "./mount-table.ts";
import { offerPermit, withPermit } from "./thread-permits.ts";

/** How long a caller waits for a mount. */
export const mountMsMax = 30_000;

/** Waits are counted in ticks, so that a process that was stopped or busy blames no mount. */
export const tickMs = 1_000;

/** The types of mounts that depend on a server or on another program. */
const servedTypes =
  /^(nfs4?|cifs|smb3|ceph|9p|virtiofs|afs|lustre|gpfs|beegfs|autofs|fuse(\..+)?)$/;

interface MountQueue {
  readonly root: string;
  running: number;
  ended: number;
  readonly waiting: (() => void)[];
}

/** By mount point, or by the directory of a shared log whose mount is not known. */
const queues = new Map<string, MountQueue>();
/** The queues with waiting calls, in the order of their turns. */
const blocked = new Set<MountQueue>();
/** Like the pool, these counts belong to the process. */
const running = { all: 0, limited: 0 };

/** From now on, limits the calls in a directory if it holds a log, or if its mount has a server. */
export function limitCallsIn(directory: string, { isLog }: { readonly isLog: boolean }): void {
  if (queueOf(directory) !== undefined) return;
  const { point = "/", type = "" } = mountAbove(parseMountInfo(readMountInfo()), directory) ?? {};
  const isServed = servedTypes.test(type) && point !== "/";
  if (!isServed && !isLog) return;
  // An automounter's point may get the mounts of several servers below it.
  const root = isServed && type !== "autofs" ? point : path.normalize(directory);
  queues.set(root, { root, running: 0, ended: 0, waiting: [] });
  offerPermit(root);
}

/** True while a call has a thread. The process cannot exit before that call returns. */
export function hasRunningCalls(): boolean {
  return running.all > 0;
}

/** A number that changes whenever a call in the directory ends; undefined if it has no calls. */
export function progressIn(directory: string): number | undefined {
  const queue = queueOf(directory);
  return queue && (queue.running > 0 || queue.waiting.length > 0) ? queue.ended : undefined;
}

/** Makes one file call, as soon as the mount of `file` may have a thread. */
export async function callOnMount<T>(file: string, call: () => Promise<T>): Promise<T> {
  const queue = queueOf(file);
  if (queue !== undefined) {
    await new Promise<void>((start) => {
      queue.waiting.push(start);
      blocked.add(queue);
      startCalls();
    });
  }
  running.all += 1;
  try {
    return await (queue === undefined ? call() : withPermit(queue.root, call));
  } finally {
    running.all -= 1;
    if (queue !== undefined) {
      queue.ended += 1;
      queue.running -= 1;
      running.limited -= 1;
      startCalls();
    }
  }
}

function queueOf(file: string): MountQueue | undefined {
  for (let at = path.normalize(file); ; at = path.dirname(at)) {
    if (queues.has(at) || at === path.dirname(at)) return queues.get(at);
  }
}

function startCalls(): void {
  for (const queue of blocked) {
    if (running.limited >= Math.max(1, poolThreads() - 1)) return;
    if (queue.running >= threadsPerMount()) continue;
    queue.running += 1;
    running.limited += 1;
    queue.waiting.shift()?.();
    blocked.delete(queue);
    if (queue.waiting.length > 0) blocked.add(queue);
  }
}

function poolThreads(): number {
  return Number(process.env.UV_THREADPOOL_SIZE) || 4;
}

/** A worker thread shares the pool without knowing the main thread's calls, so it uses only one. */
export function threadsPerMount(): number {
  const { isMainThread } = process.getBuiltinModule("node:worker_threads");
  return isMainThread && poolThreads() >= 4 ? Math.max(2, Math.floor(poolThreads() / 4)) : 1;
}

interface TimeLimit {
  /** Names the store in the error. */
  readonly label: string;
  readonly limitMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Stops waiting for file calls, which keep running.
 * @throws StoreFailure "unavailable" after the limit, the signal's reason, or what `run` throws
 */
export function withinLimit<T>(
  { label, limitMs = mountMsMax, signal }: TimeLimit,
  run: (ended: AbortSignal) => Promise<T>,
): Promise<T> {
  const ending = new AbortController();
  const abort = (): void => ending.abort(signal?.reason);
  let leftMs = limitMs;
  const tick = (): void => {
    leftMs -= tickMs;
    if (leftMs <= 0) ending.abort(noResponseError(label, limitMs));
  };
  const timer = setInterval(tick, Math.min(tickMs, limitMs));
  signal?.addEventListener("abort", abort);
  return new Promise<T>((resolve, reject) => {
    signal?.throwIfAborted();
    ending.signal.addEventListener("abort", () => reject(ending.signal.reason));
    run(ending.signal).then(resolve, reject);
  }).finally(() => {
    clearInterval(timer);
    signal?.removeEventListener("abort", abort);
  });
}

export function noResponseError(label: string, limitMs: number): StoreFailure {
  const fact = `${label} did not respond in ${limitMs / 1000} s`;
  return new StoreFailure("unavailable", `${fact}; check its mount and file server`);
}

/** The time limit for a step of opening a store's directory. @throws store_unavailable */
export function whileResponding<T>(
  directory: string,
  step: (ended: AbortSignal) => Promise<T>,
  limitMs?: number,
): Promise<T> {
  return withinLimit({ label: `disk://${directory}`, limitMs }, step).catch((cause: unknown) => {
    if (!(cause instanceof StoreFailure)) throw cause;
    throw failure("store_unavailable", cause.message, { cause });
  });
}
