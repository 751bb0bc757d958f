/** Life cycle of `lockd serve`: open, listen, wait for a signal, drain, close. */
import { AssertionError } from "node:assert";
import { statSync } from "node:fs";
import { isatty } from "node:tty";
import type { Lockd } from "../../api/lockd.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { type Clock, pause } from "../../engine/ports/clock.ts";
import type { Telemetry } from "../../engine/ports/telemetry.ts";
import type { SweepBudget } from "../../engine/sweep/sweeper.ts";
import { SystemClock } from "../../host/clock.ts";
import { systemRandom } from "../../host/random.ts";
import { openTelemetry } from "../../host/telemetry.ts";
import type { LockdMetrics } from "../../server/metrics/lockd-metrics.ts";
import type { GuardParts } from "../../server/protection/connection-guard.ts";
import type { DrainSummary, RunningServer } from "../../server/server.ts";
import { SignalWatch } from "../run/signals.ts";
import type { KeyWatch } from "./key-watch.ts";
import { openObservers } from "./observers.ts";
import type { ListenPlan, ServePlan } from "./serve-plan.ts";
import type { ServerCertificates } from "./server-certificates.ts";

/** Name of the socket inside the store directory which inline commands look for. */
const ownerSocketName = "lockd.sock";

/** Longest unix socket path, including the terminating zero: 104 on macOS, 108 on Linux. */
const socketPathBytesMax = 104;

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
  let keys: KeyWatch | undefined;
  if (options.endsAtHangUp !== true) onHangUp(() => reload(certificates, keys, plain));
  const [{ openServedEngine }, { startServer }, names] = await Promise.all([
    import("./served-engine.ts"),
    import("../../server/server.ts"),
    import("../../api/names.ts"),
  ]);
  const defaultNamespace = names.normalizeNamespace(plan.defaultNamespace, "default");
  const [clock, random] = [new SystemClock(), systemRandom()];
  const shared = { plan, version, defaultNamespace, clock };
  const observers = await openObservers({ ...shared, telemetry: plain });
  const { telemetry, measures } = observers;
  const served = await openServedEngine({ ...shared, observers, random });
  const { engine, indexBacklog } = served;
  keys = served.keys;
  const bug = Promise.withResolvers<number>();
  const ending = new AbortController();
  let ready = false;
  try {
    await observers.listen({
      lockd: engine,
      indexBacklog,
      ready: () => ready,
      certificates: certificates && (() => certificates.summary()),
      encryption: keys,
    });
    const server = await startServer({
      ...plan,
      get lockd() {
        return served.lockd();
      },
      tls: certificates?.tlsOptions(defaultNamespace),
      guard: await openGuard(plan, { clock, telemetry, measures }),
      observer: observers.requests,
      onDrained: (drain) => noteDrain(measures, drain),
      clock,
      random,
      telemetry,
      listeners: await listeners(plan, telemetry),
      onBug: () => bug.resolve(1),
    });
    logUnhandledRejections(server, telemetry, () => bug.resolve(1));
    certificates?.serve(server, clock, ending.signal);
    ready = true;
    const idleMs = () => (served.isRestoring() ? 0 : server.idleMs());
    void idleSweep({ plan, clock, telemetry, engine, idleMs }, ending.signal);
    const beside = options.beside?.({ lockd: engine, endpoints: server.endpoints });
    const ends = [ended.then(() => 0), bug.promise, ...(beside === undefined ? [] : [beside])];
    const exitCode = await Promise.race(ends);
    ready = false;
    ending.abort();
    await server.stop();
    return exitCode;
  } finally {
    await observers.unlisten();
    await served.close();
    await observers.stop();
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

async function openGuard({ guard: limits }: ServePlan, parts: Omit<GuardParts, "limits">) {
  if (limits === undefined) return undefined;
  const { ConnectionGuard } = await import("../../server/protection/connection-guard.ts");
  return new ConnectionGuard({ ...parts, limits });
}

/** The configured address and, for a disk store, the socket in the store directory. */
async function listeners(plan: ServePlan, telemetry: Telemetry): Promise<ListenPlan[]> {
  const { parseStoreUrl } = await import("../../storage/store-url.ts");
  const parsed = parseStoreUrl(plan.storeUrl);
  if (parsed.kind !== "disk") return [plan.listen];
  const path = `${parsed.directory}/${ownerSocketName}`;
  if (Buffer.byteLength(path) < socketPathBytesMax) return [plan.listen, { proto: "unix", path }];
  telemetry.warn("server.lifecycle.init", "owner_socket.path_too_long", { path });
  return [plan.listen];
}

/**
 * Resolves on the first SIGINT or SIGTERM, even during startup, for a clean shutdown. A second
 * signal exits the process at once.
 */
function endSignal(): Promise<void> {
  return new Promise((resolve) => {
    let count = 0;
    const onSignal = (name: NodeJS.Signals): void => {
      count += 1;
      if (count === 1) resolve();
      else process.exit(name === "SIGINT" ? 130 : 143);
    };
    new SignalWatch(["SIGINT", "SIGTERM"], onSignal);
  });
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

/** Records the drain histograms; only a scrape during shutdown sees them. */
function noteDrain(measures: LockdMetrics | undefined, drain: DrainSummary): void {
  if (measures === undefined) return;
  measures.observe("lockd.shutdown.drain.active_leases", drain.activeLeases, {});
  measures.observe("lockd.shutdown.drain.remaining_leases", drain.remainingLeases, {});
  measures.observe("lockd.shutdown.drain.elapsed_seconds", drain.elapsedMs / 1000, {});
}

interface IdleSweepParts {
  readonly plan: ServePlan;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly engine: { sweep(budget: SweepBudget): Promise<object> };
  readonly idleMs: () => number;
}

/** Runs the sweeper while the server is idle, and stops it as soon as a request arrives. */
async function idleSweep(parts: IdleSweepParts, ended: AbortSignal): Promise<void> {
  const { plan, clock, telemetry, engine, idleMs } = parts;
  while (!ended.aborted) {
    await pause(clock, plan.sweepIntervalMs, ended);
    if (ended.aborted || idleMs() < plan.sweepGraceMs || plan.sweepOpsMax === 0) continue;
    const startedMs = clock.monotonicMs();
    const signal = {
      get aborted() {
        // A request arrived after this sweep started.
        return ended.aborted || idleMs() < clock.monotonicMs() - startedMs;
      },
    };
    const budget = { opsMax: plan.sweepOpsMax, runtimeMsMax: plan.sweepRuntimeMsMax, signal };
    try {
      const summary = await engine.sweep(budget);
      telemetry.debug("server.lifecycle.core", "sweeper.summary", { ...summary });
    } catch (error) {
      telemetry.warn("server.lifecycle.core", "sweeper.failed", { error: String(error) });
    }
  }
}
