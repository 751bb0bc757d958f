/** Opens the shared log of a URL, with this machine's clock and cache. */
import { failure } from "../../../../api/errors.ts";
import type { RetryPolicy } from "../../../../ports/blob-settings.ts";
import type { PersistentStore } from "../../../../ports/persistent-store.ts";
import { LogOwned, StoreFailure } from "../../../../ports/store.ts";
import { silentTelemetry } from "../../../../ports/telemetry.ts";
import type { LogUrl } from "../../../../storage/store-url.ts";
import type { Blobs } from "../blobs/blobs.ts";
import { openBlobs, openChannels } from "../blobs/open-blobs.ts";
import { openReplica } from "./cache/cached-replica.ts";
import { CommandWriter } from "./command-writer.ts";
import type { LogFrame, LogPosition } from "./log-frame.ts";
import type { LogHandle, LogNode } from "./log-handle.ts";
import { type LogPorts, type LogStoreOptions, logTimes, type OpenLogOptions } from "./log-ports.ts";
import { LogRequests } from "./log-requests.ts";
import { LogStandby, unwrapOutcomeUnknown } from "./log-standby.ts";
import { LogStore } from "./log-store.ts";
import { checkReachable, type OpenHandleOptions, openHandle } from "./open-handle.ts";
import { getFrames, hasFrame, highestFrame } from "./read-frames.ts";

/** The lease time of a command that needs the store to itself. */
const commandLeaseMs = 10_000;

/** With more keys than this, a command advises its user to start a server. */
const commandKeysMax = 100_000;

const pollEveryMs = 500;

const retryDefault: RetryPolicy = {
  attempts: 6,
  baseDelayMs: 100,
  maxDelayMs: 5_000,
  multiplier: 2,
};
const bucketRetry = { ...retryDefault, attempts: 12, baseDelayMs: 500, maxDelayMs: 15_000 };

/** A process's connections to a log, and its replica. */
export interface OpenNode extends LogNode {
  readonly beforeCreate: OpenHandleOptions["beforeCreate"];
  close(): Promise<void>;
}

async function openRequests(
  url: LogUrl,
  options: OpenLogOptions | undefined,
): Promise<LogRequests> {
  const { settings = {}, ports: overrides } = options ?? {};
  const [{ SystemClock }, { systemRandom }, { pause }] = await Promise.all([
    import("../../../../platform/clock.ts"),
    import("../../../../platform/random.ts"),
    import("../../../../platform/pause.ts"),
  ]);
  const machine = overrides?.machine ?? new SystemClock();
  const blobs = overrides?.blobs ?? (await openBlobs(url, settings));
  const ports: LogPorts = {
    blobs,
    channels: await openChannels(url, settings, blobs),
    machine,
    random: systemRandom(),
    telemetry: silentTelemetry,
    // A timer would take a millisecond, for which other writers may have to wait.
    pause: (delayMs, signal) =>
      delayMs === 0
        ? new Promise<void>((resolve) => setImmediate(resolve)).then(() => signal?.throwIfAborted())
        : pause(machine, delayMs, signal),
    times: logTimes,
    retry: { ...(url.kind === "disk" ? retryDefault : bucketRetry), ...settings.retry },
    bufferBytesMax: settings.bufferBytesMax,
    ...overrides,
  };
  return new LogRequests(ports);
}

/** Sends no request yet. @throws invalid_store */
export async function openNode(url: LogUrl, options: LogStoreOptions): Promise<OpenNode> {
  const requests = await openRequests(url, options.log);
  const { ports } = requests;
  const host = ports.blobs.chosenEndpoint;
  const replica = await openReplica(host && url.kind === "aws" ? { ...url, host } : url, options);
  let lastLostId: string | undefined;
  return {
    requests,
    replica,
    writer: ports.random.uuid(),
    onFramesLost(lost) {
      // The handle that notices a loss reports it, and so does the next one.
      if (lost.id !== lastLostId) warnOfLostFrames(ports.blobs, lost, options);
      lastLostId = lost.id;
    },
    async beforeCreate() {
      // First, because it may refuse, and the probe makes a directory, container or table.
      const metadata = await options.initialMetadata?.();
      await (await import("./create-once.ts")).verifyAtStart({ requests });
      return metadata;
    },
    async close() {
      await replica.close();
      await ports.blobs.close();
    },
  };
}

/** The cache is replaced next, so this is the only chance to warn. */
function warnOfLostFrames(blobs: Blobs, lost: LogPosition, { onNotice }: LogStoreOptions): void {
  const store = blobs.label;
  const advice =
    blobs.confirm === undefined
      ? "fencing tokens may repeat; unless you replaced the store, find what deletes its objects"
      : "a lease may have two holders; unless you replaced the store, the database has failed " +
        "over or was restored, and lockd raises the fencing tokens; check its replication";
  const message =
    `${store} has lost frame ${lost.number}, which this machine has read (written ` +
    `${new Date(lost.time).toISOString()}); acknowledged writes may be gone, and ${advice}: ` +
    "lockd verify store";
  if (onNotice === undefined) process.emitWarning(message);
  else onNotice("storage.log.set_back", { store, frame: lost.number, message });
}

/** @throws StoreFailure; LogOwned if a server is in the way */
export async function openLogStore(
  url: LogUrl,
  options: LogStoreOptions,
): Promise<PersistentStore> {
  const node = await openNode(url, options);
  try {
    if (options.accessMode === "multi-process") return await openAsCommand(node, options);
    const store = await openExclusively(node);
    if (options.erasesOldData !== true) return store;
    await store.eraseOldData().catch(async (error: unknown) => {
      await store.close();
      throw error;
    });
    return store;
  } catch (error) {
    await node.close();
    throw error;
  }
}

async function openAsCommand(node: OpenNode, options: LogStoreOptions): Promise<LogStore> {
  const { stopsAtOwner, isCrowded, catchesUp = false } = options.log ?? {};
  const store = node.requests.ports.blobs.label;
  let isAdvised = false;
  const advise = (reason: string): void => {
    const message = `${store} ${reason}; start 'lockd serve' on it, and commands will use that`;
    if (!isAdvised) options.onNotice?.("storage.log.wants_server", { store, reason, message });
    isAdvised = true;
  };
  const onContention = (): void => {
    if (options.onNotice === undefined) options.log?.onCrowded?.(store);
    else advise("has too many commands at once to be fast without a server");
  };
  const handle = await retryIfOutdated(() =>
    unwrapOutcomeUnknown(
      openHandle({ ...node, onContention }, { beforeCreate: node.beforeCreate, stopsAtOwner }),
    ),
  );
  if (isCrowded === true) onContention();
  if (options.onNotice !== undefined && node.replica.hasMoreKeysThan(commandKeysMax)) {
    advise("has more than 100,000 keys, which every command without a server has to load");
  }
  // Free the cache at once: the caller may leave the ended store open, while its replacement needs
  // the cache.
  handle.ended.addEventListener("abort", () => queueMicrotask(() => void node.replica.close()));
  return new LogStore(new CommandWriter(handle, catchesUp), { onClosed: node.close });
}

/** The first attempt may find that the local cache is of no use. */
async function retryIfOutdated<T>(open: () => Promise<T>): Promise<T> {
  try {
    return await open();
  } catch (error) {
    if (error instanceof StoreFailure && error.kind === "outdated") return open();
    throw error;
  }
}

/**
 * Claims the log for a command. Waits for a silent owner's lease to end, and fails if it writes a
 * frame.
 */
async function openExclusively(node: OpenNode): Promise<LogStore> {
  const standby = new LogStandby(node, node.beforeCreate);
  const claim = { node: `command ${node.writer}`, endpoints: [], leaseMs: commandLeaseMs };
  for (let first: LogOwned | undefined; ;) {
    const taken = await retryIfOutdated(() => standby.take(claim, node.close));
    if (!(taken instanceof LogOwned)) return taken;
    first ??= taken;
    if (taken.seen?.frame !== first.seen?.frame) throw taken;
    await node.requests.ports.pause(pollEveryMs);
  }
}

/** Undefined for a plaintext store, and where there is none. @throws StoreFailure */
export function readLogMetadata(url: LogUrl, options: OpenLogOptions | undefined) {
  return readLog(url, options, (handle) => handle.position.keyNote);
}

/** The server that owns the log, unless its lease has ended. @throws StoreFailure */
export function readLogOwner(url: LogUrl, options: OpenLogOptions | undefined) {
  return readLog(url, options, (handle) => handle.liveOwner()?.owner);
}

async function readLog<Result>(
  url: LogUrl,
  options: OpenLogOptions | undefined,
  read: (handle: LogHandle) => Result,
): Promise<Result> {
  const node = await openNode(url, { accessMode: "multi-process", log: options });
  try {
    return read(await retryIfOutdated(() => openHandle(node, {})));
  } finally {
    await node.close();
  }
}

/** True if the store has been created. Changes nothing. @throws StoreFailure */
export async function logExists(url: LogUrl, options: OpenLogOptions | undefined) {
  const node = await openNode(url, { accessMode: "multi-process", log: options });
  try {
    if ((await checkReachable(node, undefined)).newest > 0) return true;
    const [first] = await getFrames(node.requests, { from: 1, count: 1 });
    // A store that has lost its first frame is damaged, not absent.
    return first?.blob !== undefined || (await highestFrame(node.requests, 0, {})) > 0;
  } finally {
    await node.close();
  }
}

/** `hasFrame` for a log that is not open. @throws StoreFailure */
export async function logHasFrame(
  url: LogUrl,
  options: OpenLogOptions | undefined,
  frame: Pick<LogFrame, "number" | "writer">,
  signal: AbortSignal,
): Promise<boolean> {
  const requests = await openRequests(url, options);
  return await hasFrame(requests, frame, signal).finally(() => requests.ports.blobs.close());
}

/** The error that users see when a log cannot be opened; its cause is the StoreFailure. */
export function openError(error: unknown): unknown {
  if (!(error instanceof StoreFailure)) return error;
  const code = error.kind === "owned" ? "store_owned" : "store_unusable";
  return failure(code, error.message, { cause: error });
}
