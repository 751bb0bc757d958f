/**
 * The configuration of a node: one lockd server. All values are validated, and have no defaults.
 */
import type { HaStatus } from "../../api/observation.ts";
import type { EngineOptions } from "../../engine/options.ts";
import type { BlobSettings } from "../../ports/blob-settings.ts";
import type { EncryptionOptions } from "../../ports/encryption-options.ts";
import type { TracingSettings } from "../../ports/tracing-settings.ts";
import type { AccessRules } from "../access.ts";
import type { ListenerAddress } from "../listener.ts";
import type { GuardLimits } from "../protection/connection-guard.ts";
import type { SheddingOptions } from "../protection/load-shedder.ts";
import type { ServerOptions } from "../server.ts";

type ServerSetting = "sparesLoopback" | "bodyIdleTimeoutMs" | "drainGraceMs" | "shutdownTimeoutMs";

export interface NodeOptions extends ObserverOptions, Pick<ServerOptions, ServerSetting> {
  readonly storeUrl: string;
  readonly encryption: EncryptionOptions;
  /** How to reach a bucket. */
  readonly blobs: BlobSettings;
  readonly ha: HaOptions;
  /** Undefined: the server joins no cluster, and all transactions are local. */
  readonly island: IslandSettings | undefined;
  readonly listen: ListenerAddress;
  /** Undefined: plain HTTP. */
  readonly tls: CertificateOptions | undefined;
  /** Undefined: the connection guard is off. */
  readonly guard: GuardLimits | undefined;
  /** Undefined: load shedding is off. */
  readonly shedding: SheddingOptions | undefined;
  /** Not yet normalised. */
  readonly defaultNamespace: string;
  readonly engine: EngineSettings;
  readonly sweep: SweepOptions;
}

export interface ObserverOptions {
  /** Undefined: metrics are off. */
  readonly metricsListen: ListenerAddress | undefined;
  /** Also export metrics of the runtime. */
  readonly profilingMetrics: boolean;
  readonly tracing: TracingSettings;
}

/** For servers that share a store. */
export interface HaOptions {
  readonly mode: HaStatus["mode"];
  /** How long the owner may be silent before a standby takes over. */
  readonly leaseMs: number;
  /** The URL at which clients and other servers reach this one. */
  readonly self: string | undefined;
}

/** For a server whose store is an island of a cluster. */
export interface IslandSettings {
  /** The URL at which other islands reach this server. */
  readonly self: string;
  /** A server with a name keeps `islands.json` in `configDirectory`. */
  readonly islandName: string | undefined;
  /** The servers of the cluster; may include `self`. */
  readonly join: readonly string[];
  /** True if `join` names another server. */
  readonly joinsOthers: boolean;
  /** The store was restored from an older copy, so its votes must not count. */
  readonly isRestored: boolean;
  /** The server never bootstraps a cluster; it waits until another one admits it. */
  readonly onlyJoins?: boolean | undefined;
  /** The URL of a witness that votes once there are two islands, unless the voters are named. */
  readonly witness?: string | undefined;
  /** Timeout and retries of calls to another island. */
  readonly fanOut: {
    readonly timeoutMs: number;
    readonly attempts: number;
    readonly baseDelayMs: number;
    readonly multiplier: number;
    readonly maxDelayMs: number;
    readonly clientWaitMs?: number | undefined;
  };
  /** Undefined: the TC client bundle is looked for in `configDirectory`. @throws invalid_bundle */
  tcBundlePath(): string | undefined;
  readonly configDirectory: string | undefined;
  /** For tests: the leader's lease. */
  readonly leaseMs: number | undefined;
  /** For tests: a directory in which the file `<txn id>.hold` pauses that transaction's fan-out. */
  readonly fanOutGate: string | undefined;
}

/** The files and rules of mutual TLS. */
export interface CertificateOptions {
  readonly bundlePath: string;
  readonly denylistPath: string | undefined;
  readonly rightsPath?: string | undefined;
  /** Only watched, so that the loss of the key is logged before the next start fails. */
  readonly storageKeyPath?: string | undefined;
  /** Holds the CAs of other islands. */
  readonly trustDirectory: string | undefined;
  /** Concurrent calls on one connection; 0 for no limit. */
  readonly streamsMax: number;
  readonly rules: Omit<AccessRules, "defaultNamespace">;
}

/** The engine's options that an operator can set. */
export type EngineSettings = Pick<
  EngineOptions,
  | "jsonBytesMax"
  | "attachmentBytesMax"
  | "defaultTtlSeconds"
  | "maxTtlSeconds"
  | "acquireBlockSeconds"
  | "transactions"
  | "queues"
>;

/** How a server paces its sweep; see `sweep-loop.ts`. */
export interface SweepOptions {
  readonly intervalMs: number;
  /** How long the server must have had no request, to sweep at full speed. */
  readonly idleMsMin: number;
  /** Limits of one such run. With 0 operations, only expired records are ever deleted. */
  readonly opsMax: number;
  readonly runtimeMsMax: number;
}
