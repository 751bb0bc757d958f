/** Life cycle of `lockd serve`: open, listen, wait for a signal, drain, close. */
import { AssertionError } from "node:assert";
import { once } from "node:events";
import { statSync } from "node:fs";
import { isatty } from "node:tty";
import type { Lockd } from "../../api/lockd.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import type { Telemetry } from "../../engine/ports/telemetry.ts";
import { SystemClock } from "../../platform/clock.ts";
import { openTelemetry } from "../../platform/telemetry.ts";
import type { RunningServer } from "../../server/server.ts";
import { SignalWatch } from "../run/signals.ts";
import type { KeyWatch } from "./key-watch.ts";
import type { ServePlan } from "./serve-plan.ts";
import type { ServerCertificates } from "./server-certificates.ts";
import type { ServingNode } from "./serving-node.ts";

export interface RunServerOptions {
  readonly plan: ServePlan;
  readonly version: string;
  readonly logMode: "json" | "console";
  readonly verboseFields?: boolean;
  readonly configPath: string | undefined;
  readonly unknownKeys: readonly string[];
  /** Leaves SIGHUP alone, instead of reloading certificates. */
  readonly endsAtHangUp?: boolean;
  /** Runs alongside the server; when it resolves, the server stops with that exit code. */
  readonly beside?: ((served: Served) => Promise<number>) | undefined;
}

export interface Served {
  readonly lockd: Lockd;
  readonly endpoints: readonly string[];
}

/** Serves until a signal arrives and the drain is over; returns the exit code. */
export async function runServer(options: RunServerOptions): Promise<number> {
  const { plan, version, logMode: mode, verboseFields = false } = options;
  const ended = endSignal();
  const plain = openTelemetry({ level: plan.logLevel, mode, verboseFields });
  welcome(options, plain);
  const certificates = await openCertificates(plan, plain);
  let node: ServingNode | undefined;
  if (options.endsAtHangUp !== true) onHangUp(() => reload(certificates, node?.keys(), plain));
  const { startNode } = await import("./serving-node.ts");
  const bug = Promise.withResolvers<number>();
  const onBug = (): void => bug.resolve(1);
  const parts = { plan, version, certificates, telemetry: plain, onBug, signal: ended };
  node = await startNode({ ...parts, clock: new SystemClock() });
  if (node === undefined) return 0;
  try {
    logUnhandledRejections(node.server, plain, onBug);
    const beside = options.beside?.({ lockd: node.lockd, endpoints: node.server.endpoints });
    const signalled = ended.aborted ? 0 : once(ended, "abort").then(() => 0);
    return await Promise.race([signalled, bug.promise, ...(beside === undefined ? [] : [beside])]);
  } finally {
    await node.stop();
  }
}

function welcome(options: RunServerOptions, telemetry: Telemetry): void {
  telemetry.info("server.lifecycle.init", `welcome to lockd ${options.version}`, {
    version: options.version,
    pid: process.pid,
    uid: process.getuid?.(),
    gid: process.getgid?.(),
  });
  if (options.configPath !== undefined) {
    telemetry.info("cli.root", "loaded config file", { path: options.configPath });
  }
  telemetry.info("server.lifecycle.init", "json compaction configured", { impl: "lockd" });
  for (const key of options.unknownKeys) telemetry.warn("cli.root", "config.unknown_key", { key });
  for (const path of [options.plan.encryption.bundle ?? []].flat()) {
    if (((orUndefined(() => statSync(path).mode) ?? 0) & 0o044) === 0) continue;
    const advice = "others may read the server's private key and the storage key; chmod 600 it";
    telemetry.warn("server.lifecycle.init", "bundle.readable", { path, advice });
  }
}

/** Read before the store is opened, so that a bad file fails the start at once. */
async function openCertificates({ tls }: ServePlan, telemetry: Telemetry) {
  if (tls === undefined) return undefined;
  const { ServerCertificates } = await import("./server-certificates.ts");
  return new ServerCertificates(tls, telemetry);
}

function reload(
  certificates: ServerCertificates | undefined,
  keys: KeyWatch | undefined,
  telemetry: Telemetry,
): void {
  if (certificates !== undefined) certificates.reload();
  else telemetry.info("server.lifecycle.core", "mtls.reload.skipped", { mtls: false });
  keys?.logChanges(telemetry);
}

/**
 * Aborts on the first SIGINT or SIGTERM, even during startup, for a clean shutdown. A second
 * signal exits the process at once.
 */
function endSignal(): AbortSignal {
  const ending = new AbortController();
  const onSignal = (name: NodeJS.Signals): void => {
    if (ending.signal.aborted) process.exit(name === "SIGINT" ? 130 : 143);
    ending.abort();
  };
  // A script that starts a server in the background may end it with SIGINT.
  new SignalWatch(["SIGINT", "SIGTERM"], onSignal, { evenIgnored: true });
  return ending.signal;
}

/** Calls `onReload` at SIGHUP, unless that came because the server's terminal is gone. */
function onHangUp(onReload: () => void): void {
  const hadTerminal = isatty(2);
  const onSignal = (): void => {
    if (hadTerminal && !isatty(2)) process.off("SIGHUP", onSignal).kill(process.pid, "SIGHUP");
    else onReload();
  };
  process.on("SIGHUP", onSignal);
}

/**
 * Logs unhandled rejections and keeps serving, so that no request can crash the server. A failed
 * assertion still stops it.
 */
function logUnhandledRejections(
  server: RunningServer,
  telemetry: Telemetry,
  onBug: () => void,
): void {
  process.on("unhandledRejection", (reason) => {
    telemetry.error("server.lifecycle.core", "rejection.unhandled", {
      error: reason instanceof Error ? reason.stack : String(reason),
      requests: server.suspects().join(", "),
    });
    if (reason instanceof AssertionError) onBug();
  });
}
