import type { Engine } from "../../engine/engine.ts";
import type { BlobSettings } from "../../ports/blob-settings.ts";
import type { MachineClock } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import type { Store } from "../../ports/store.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { ServerCertificates } from "./certificates.ts";
import type { NodeOptions } from "./options.ts";

/** What each part of a node is given, in the core and in the features. */
export interface NodeContext {
  readonly options: NodeOptions;
  readonly version: string;
  readonly defaultNamespace: string;
  readonly telemetry: Telemetry;
  readonly clock: MachineClock;
  readonly random: Random;
  /** Logs a store's notices as warnings. */
  readonly onNotice: (event: string, fields: Readonly<Record<string, string | number>>) => void;
  /** `options.blobs`, which also log what a bucket's client says about its endpoint. */
  readonly blobSettings: BlobSettings;
  /** Undefined without TLS. */
  readonly certificates?: ServerCertificates | undefined;
}

/** The engine of one ownership. */
export interface OwnedEngine {
  readonly engine: Engine;
  readonly log: Store["log"];
  /** True while only a restore may touch the store. */
  isRestoring(): boolean;
  /** Also closes the store. */
  close(): Promise<void>;
}
