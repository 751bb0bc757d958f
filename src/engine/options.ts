import type { EnginePorts } from "../ports/engine-ports.ts";
import type { Meter } from "../ports/metrics.ts";
import { ScanScheduler } from "../ports/scan-scheduler.ts";
import { batchStepsMax } from "../ports/store.ts";
import type { OpenWaiterRegistry } from "../ports/waiter-registry.ts";
import type { QueueSettings } from "./queues/queue-settings.ts";
import type { RevokingServer } from "./revocations/revoked-serials.ts";
import type { TxnOptions } from "./transactions/dependencies.ts";

/** The core's configuration and ports; the caller resolves defaults. `engine.ts` adds to them. */
export interface EngineOptions extends EnginePorts {
  readonly meter?: Meter | undefined;
  /** Namespace of requests that name none; already normalised. */
  readonly defaultNamespace: string;
  readonly jsonBytesMax: number;
  /** For uploads that name no limit of their own; 0 for none, default 1 TiB. */
  readonly attachmentBytesMax?: number | undefined;
  /** Whole seconds, like the next two, as in the flags. */
  readonly defaultTtlSeconds: number;
  readonly maxTtlSeconds: number;
  readonly acquireBlockSeconds: number;
  /** Lowers the steps of a batch, so that a simulation reaches the code for large changes. */
  readonly batchStepsMax?: number | undefined;
  /** Overrides of the default transaction settings. */
  readonly transactions?: TxnOptions | undefined;
  /** Overrides of the default queue settings. */
  readonly queues?: Partial<QueueSettings> | undefined;
  /**
   * Opens the file in which processes list their waiters; called once. Without it, the waiters of
   * other processes are unknown.
   */
  readonly waiterRegistry?: OpenWaiterRegistry | undefined;
  /** Learns of each revocation; absent if no server checks certificates. */
  readonly revokingServer?: RevokingServer | undefined;
  /** Query engine of unconfigured namespaces; defaults to the index if there is one. */
  readonly queryEngineDefault?: "index" | "scan" | undefined;
}

/** The options as the engine's parts use them: durations in milliseconds, and one scheduler. */
export function resolveOptions(options: EngineOptions) {
  const { defaultTtlSeconds, maxTtlSeconds, acquireBlockSeconds, ...others } = options;
  return {
    ...others,
    batchStepsMax: options.batchStepsMax ?? batchStepsMax,
    scans: new ScanScheduler(options.clock),
    defaultTtlMs: defaultTtlSeconds * 1000,
    maxTtlMs: maxTtlSeconds * 1000,
    acquireWaitMs: acquireBlockSeconds * 1000,
  };
}
