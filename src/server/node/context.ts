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

/** Logs a store's notices as warnings. */
export function noticesTo(telemetry: Telemetry) {
  return (event: string, fields: Readonly<Record<string, string | number>>): void =>
    telemetry.warn("storage.backend.core", event, fields);
}

/** The same settings, which also log what a bucket's client says about its endpoint. */
export function loggedSettings(settings: BlobSettings, telemetry: Telemetry) {
  const onEndpoint = (message: string) => noticesTo(telemetry)("storage.s3.endpoint", { message });
  return { ...settings, onEndpoint };
}
