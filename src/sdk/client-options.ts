import { LockdConfigError } from "../api/errors.ts";
import type { Complete } from "../host/client-ports.ts";
import {
  type ResolvedCommonOptions,
  resolveCommonOptions,
  timeLimit,
} from "../host/common-options.ts";
import type { ClientLogger, SessionOptions } from "./types.ts";

/** Milliseconds for acquire and the first read of acquireForUpdate together. */
const forUpdateTimeoutMsDefault = 900_000;

/** Validated, with defaults filled in. */
export type ResolvedSessionOptions = Complete<SessionOptions> & ResolvedCommonOptions;

const silentLogger: ClientLogger = { debug() {}, warn() {} };

/** @throws LockdConfigError for values that make no sense */
export function resolveSessionOptions(options: SessionOptions): ResolvedSessionOptions {
  return {
    ...resolveCommonOptions(options),
    forUpdateTimeoutMs: timeLimit(options, "forUpdateTimeoutMs") ?? forUpdateTimeoutMsDefault,
    namespace: checkedNamespace(options.namespace ?? "default"),
    drainAware: options.drainAware ?? true,
    logger: options.logger ?? silentLogger,
  };
}

/** The normal form of a namespace. @throws LockdConfigError */
export function checkedNamespace(text: string): string {
  const name = text.trim().toLowerCase();
  if (/^[a-z0-9_-][a-z0-9._-]{0,127}$/.test(name)) return name;
  throw new LockdConfigError(
    "invalid_namespace",
    `namespace "${text}" must be 1 to 128 of a-z 0-9 . _ - and not start with a dot`,
  );
}
