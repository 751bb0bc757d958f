/** Validates the options of a client and fills in their defaults. */

import { escapeControls } from "../../api/control-characters.ts";
import { LockdConfigError } from "../../api/errors.ts";
import type { CommonOptions, Complete } from "../../platform/client-ports.ts";
import { type TraceContextSource, usesOpenTelemetry } from "../../platform/trace-context.ts";
import { type ResolvedCommonOptions, resolveCommonOptions, timeLimit } from "./common-options.ts";
import type { Mutator } from "./mutator.ts";

/** Milliseconds for acquire and the first read of acquireForUpdate together. */
const forUpdateTimeoutMsDefault = 900_000;

/** The timeout of an automatic release that may have to wait for a failover. */
const failoverReleaseMs = 20_000;

/** Structured events `client.<area>.<event>`; never state, tokens or key material. */
export interface ClientLogger {
  debug(event: string, fields?: Readonly<Record<string, unknown>>): void;
  warn(event: string, fields?: Readonly<Record<string, unknown>>): void;
}

/** Options of every client, whether it uses a server or a local store. */
export interface SessionOptions extends CommonOptions {
  /** Namespace of calls that name none. Default: `default`. */
  namespace?: string | undefined;
  /** Limit for the acquire and first read of `acquireForUpdate`, ms. Default: 900 000. */
  forUpdateTimeoutMs?: number | undefined;
  /** Abort the signals of a server's leases when it announces its shutdown. Default: true. */
  drainAware?: boolean | undefined;
  /** Store the stack and the causes of a failed job's error, beside its message. Default: true. */
  errorDetails?: boolean | undefined;
  logger?: ClientLogger | undefined;
}

/** Where a client sends its calls. */
export type StorePlace =
  | { readonly endpoints: string | readonly string[] }
  | { readonly store: string; readonly env?: NodeJS.ProcessEnv | undefined };

export interface TransportInfo {
  /** A function, so that printing a client does not show a password in the store's URL. */
  readonly place?: (() => StorePlace) | undefined;
  /** True if another server, or this process, may take over when a server is lost. */
  readonly mayFailOver?: boolean;
  readonly traceContext?: TraceContextSource | undefined;
}

/** Validated, with defaults filled in. */
export type ResolvedSessionOptions = Complete<SessionOptions> &
  ResolvedCommonOptions & {
    readonly mayFailOver: boolean;
    /** Undefined for a transport of the program's own. */
    readonly place: TransportInfo["place"];
    /** True if a call may belong to a trace of the program. */
    readonly isTraced: () => boolean;
    /** Timeout of an automatic release. */
    readonly releaseTimeoutMs: number;
    /** `closeTimeoutMs` if the program has set it. The default does not end forwarding. */
    readonly givenCloseTimeoutMs?: number | undefined;
    /** Undefined for the leases of commands, which have no sessions. */
    readonly mutator?: Mutator | undefined;
  };

export const silentLogger: ClientLogger = { debug() {}, warn() {} };

/** @throws LockdConfigError for values that make no sense */
export function resolveSessionOptions(
  options: SessionOptions & TransportInfo,
): ResolvedSessionOptions {
  const common = resolveCommonOptions(options);
  const { mayFailOver = false } = options;
  const mayWaitForFailover = mayFailOver && options.closeTimeoutMs === undefined;
  return {
    ...common,
    mayFailOver,
    place: options.place,
    isTraced: options.traceContext === undefined ? usesOpenTelemetry : () => true,
    releaseTimeoutMs: mayWaitForFailover ? failoverReleaseMs : common.closeTimeoutMs,
    givenCloseTimeoutMs: options.closeTimeoutMs,
    forUpdateTimeoutMs: timeLimit(options, "forUpdateTimeoutMs") ?? forUpdateTimeoutMsDefault,
    namespace: checkedNamespace(options.namespace ?? "default"),
    drainAware: options.drainAware ?? true,
    errorDetails: options.errorDetails ?? true,
    logger: options.logger ?? silentLogger,
  };
}

/** A program without a logger must hear of this too. */
export function warnProgram(
  logger: ClientLogger | undefined,
  event: string,
  message: string,
): void {
  if (!logger || logger.warn === silentLogger.warn) process.emitWarning(message, "LockdWarning");
  else logger.warn(event, { message });
}

/** By the options of each client, which its leases and messages have too. */
const warnedSubjects = new WeakMap<object, Set<string>>();

/** True only the first time that a client asks about this subject. */
export function isFirstWarning(
  options: { readonly logger: ClientLogger },
  subject: string,
): boolean {
  const warned = warnedSubjects.get(options) ?? new Set();
  if (warned.has(subject)) return false;
  warnedSubjects.set(options, warned.add(subject));
  return true;
}

/** Warns of likely mistakes in a mutation or a selector, once for each client and kind. */
export function warnOfMistakes(
  options: { readonly logger: ClientLogger },
  mistakes: ReadonlyMap<string, string>,
): void {
  for (const [kind, warning] of mistakes) {
    if (!isFirstWarning(options, `lql ${kind}`)) continue;
    warnProgram(options.logger, "client.lql.likely_mistake", escapeControls(warning));
  }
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
