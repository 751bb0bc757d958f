/** What the shared log needs from outside, its options, and the times that its rules rest on. */

import type { RetryPolicy } from "../../../../ports/blob-settings.ts";
import type { MachineClock } from "../../../../ports/clock.ts";
import type { LogOptions, PersistentStoreOptions } from "../../../../ports/persistent-store.ts";
import type { Random } from "../../../../ports/random.ts";
import type { Telemetry } from "../../../../ports/telemetry.ts";
import type { Blobs } from "../blobs/blobs.ts";
import type { LogClock } from "./log-clock.ts";

export interface LogTimes {
  /**
   * A handle is stale this long after it last saw the tail of the log. Well below `keepMs`, to
   * allow for listings that lag and uploads that take minutes.
   */
  readonly trustMs: number;
  /** The retention time: how long garbage collection spares what a node might still read. */
  readonly keepMs: number;
  readonly cleanUpEveryMs: number;
  /** How often all parts of bodies are listed, to find uploads that were never finished. */
  readonly contentSweepEveryMs: number;
}

const minuteMs = 60_000;

/** All users of a store must use the same times; only tests shorten them. */
export const logTimes: LogTimes = {
  trustMs: 30 * minuteMs,
  keepMs: 60 * minuteMs,
  cleanUpEveryMs: 10 * minuteMs,
  contentSweepEveryMs: 24 * 60 * minuteMs,
};

export interface ChannelListener {
  /** All that is sent from now on should arrive. */
  onListening(): void;
  onPayload(payload: string): void;
}

/** Listening would do harm: behind a pooler, or in a database that is short of connections. */
export type ListenRefusal = "pooler" | "crowded";

/** A service's broadcasts. A channel is 16 hex digits, and a payload at most 7,999 of ASCII. */
export interface Channels {
  /** Says whether anybody listens. Has a time limit of its own. @throws StoreFailure */
  send(channel: string, payload: string, signal: AbortSignal): Promise<"heard" | "unheard">;
  /**
   * Listens on a connection of its own, which keeps no process alive. Settles, perhaps with an
   * error, when that is lost or `signal` aborts.
   */
  listen(
    channel: string,
    listener: ChannelListener,
    signal: AbortSignal,
  ): Promise<ListenRefusal | undefined>;
}

export interface OutageListener {
  /** An outage has begun, unless `responded` or `cancel` follows within seconds. */
  suspect(store: string, reason: string): void;
  responded(store: string): void;
  cancel(): void;
}

export interface LogPorts {
  readonly blobs: Blobs;
  /** Undefined if the service has none. */
  readonly channels?: Channels | undefined;
  readonly machine: MachineClock;
  /** Keeps the clock, with its steps, from one node of a process without a server to the next. */
  readonly kept?: { clock?: LogClock } | undefined;
  readonly random: Random;
  readonly telemetry: Telemetry;
  /** Keeps the process alive, unlike the clock's timers. Rejects when the signal aborts. */
  pause(delayMs: number, signal?: AbortSignal): Promise<void>;
  readonly times: LogTimes;
  readonly retry: RetryPolicy;
  /** Memory for the parts of all uploads; beyond it they go through temporary files. */
  readonly bufferBytesMax?: number | undefined;
  /** How many times less often an owner writes checkpoints than commands do; for tests. */
  readonly ownerCheckpointFactor?: number | undefined;
  /** Hears how each read ends. It outlives the nodes of a process that has no server. */
  readonly outages?: OutageListener | undefined;
  /** Called for each retry of a request, with its verb. */
  readonly onRetry?: ((verb: string) => void) | undefined;
}

export interface OpenLogOptions extends LogOptions {
  /** Override the ports of this machine. */
  readonly ports?: Partial<LogPorts> | undefined;
  /**
   * Holds the local caches. By default the user's cache directory, and none if `ports` has `blobs`.
   */
  readonly cacheDirectory?: string | undefined;
  /**
   * Multi-process mode: fails at once if the newest checkpoint names an owner, so that the caller
   * can use it.
   */
  readonly stopsAtOwner?: boolean | undefined;
  /** True if the command has waited long for others, so its user is advised to start a server. */
  readonly isCrowded?: boolean | undefined;
  /** Called when the log has too many writers, if nobody takes notices. */
  readonly onCrowded?: ((label: string) => void) | undefined;
  /**
   * Multi-process mode: the caller awaits `log.catchUp` before each of its calls, so not every read
   * must poll.
   */
  readonly catchesUp?: boolean | undefined;
}

export interface LogStoreOptions extends PersistentStoreOptions {
  readonly log?: OpenLogOptions | undefined;
}
