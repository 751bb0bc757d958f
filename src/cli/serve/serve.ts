/** `lockd serve` from its flags: bootstrap if requested, read the settings, run the server. */

import { isatty } from "node:tty";
import { type LogLevel, openTelemetry, parseLogLevel } from "../../platform/telemetry.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { SignalWatch } from "../../runner/process/signals.ts";
import type { BootstrapFiles } from "../../server/node/bootstrap.ts";
import type { ProcessControl } from "../../server/node/life-cycle.ts";
import type { ServingNode } from "../../server/node/node.ts";
import type { NodeOptions } from "../../server/node/options.ts";
import { type LoadedConfig, loadConfig } from "../connection/config-file.ts";
import { exitNow, waitForServerOutput } from "../exit.ts";
import { writeOut } from "../output/output.ts";
import { unblockServerOutput } from "../output/shared-pipe.ts";
import { unsavedSettings } from "./bootstrap-config.ts";
import { configConflictsOf } from "./config-conflicts.ts";
import { ignoredSettings } from "./retired-settings.ts";
import { serveOptionsOf } from "./serve-options.ts";
import { readSettings, type SettingName, unknownKeys } from "./settings.ts";

export interface ServeInput {
  readonly bootstrap: string | undefined;
  readonly config: string | undefined;
  readonly typed: Partial<Record<SettingName, string>>;
  /** All flags, also the retired ones. */
  readonly flags: Readonly<Record<string, unknown>>;
  readonly isRestored: boolean;
  /** The command line has named no command. */
  readonly isImplicit?: boolean;
  readonly version: string;
  /** Prints for the user once the server listens. If it fails, the server stops. */
  readonly announce?: (node: ServingNode) => Promise<void>;
}

/** Serves until a signal stops the server; returns the exit code. */
export async function serve(input: ServeInput): Promise<number> {
  unblockServerOutput();
  const { env } = process;
  const files = input.bootstrap === undefined ? undefined : await prepare(input.bootstrap, input);
  const config = await loadConfig(files?.config ?? input.config, env);
  const provided = readSettings({ flags: input.typed, env, config });
  // A config file that predates the bootstrap may name no bundle.
  const settings =
    files === undefined || provided.bundle.text !== ""
      ? provided
      : { ...provided, bundle: { text: files.server, source: "file" as const } };
  const options = serveOptionsOf(settings, env, { isRestored: input.isRestored });
  if (input.isImplicit && isatty(2)) {
    const { noteImplicitStart } = await import("./implicit-start.ts");
    const signal = endSignal();
    await noteImplicitStart(options.storeUrl, signal);
    if (signal.aborted) return 0;
  }
  // On a terminal, the log of the start would bury what `announce` prints.
  const isQuiet =
    input.announce &&
    isatty(2) &&
    settings["log-level"].text === "info" &&
    settings["log-level"].source !== "flag";
  const telemetry = openLog(isQuiet ? "warn" : options.logLevel);
  const conflicts = await configConflictsOf(settings, config, env);
  if (files !== undefined) conflicts.push(...unsavedSettings(settings, config, env));
  for (const conflict of conflicts)
    telemetry.warn("cli.root", "config.overridden", { ...conflict });
  for (const key of ignoredSettings(input.flags, env, config)) {
    telemetry.warn("cli.root", "config.no_effect", { key });
  }
  if (!/^(default)?$/i.test(options.defaultNamespace.trim())) {
    telemetry.warn("cli.root", "config.default_namespace", {
      problem: "the library and commands without a server use default, so a name has two holders",
      fix: "replace default-namespace with LOCKD_CLIENT_NAMESPACE and the namespace option",
    });
  }
  const print =
    files === undefined
      ? input.announce
      : async ({ server }: ServingNode) => {
          const { connectHelpFor } = await import("./bootstrap.ts");
          const text = connectHelpFor(files, settings, server.endpoints[0] ?? "", conflicts);
          await writeOut(text).catch(() => {});
        };
  return await runServer(options, {
    version: input.version,
    telemetry,
    config,
    onReload: onHangUp,
    stopsOnFailure: true,
    task: print && ((node) => announce(() => print(node))),
  });
}

/** Runs a node until SIGINT or SIGTERM; returns the exit code. */
export async function runServer(
  options: NodeOptions,
  { config, ...control }: Omit<ProcessControl, "signal"> & { readonly config: LoadedConfig },
): Promise<number> {
  const signal = endSignal();
  logStart(control.version, config, control.telemetry);
  const { runNode } = await import("../../server/node/life-cycle.ts");
  return await runNode(options, { ...control, signal }).finally(waitForServerOutput);
}

function logStart(version: string, config: LoadedConfig, telemetry: Telemetry): void {
  telemetry.info("server.lifecycle.init", `welcome to lockd ${version}`, {
    version,
    pid: process.pid,
    uid: process.getuid?.(),
    gid: process.getgid?.(),
  });
  const { path } = config;
  if (path !== undefined) telemetry.info("cli.root", "loaded config file", { path });
  telemetry.info("server.lifecycle.init", "json compaction configured", { impl: "lockd" });
  for (const key of unknownKeys(config)) telemetry.warn("cli.root", "config.unknown_key", { key });
}

function openLog(level: LogLevel): Telemetry {
  const { LOCKD_LOG_MODE: mode, LOCKD_LOG_VERBOSE_FIELDS: verbose } = process.env;
  return openTelemetry({
    level,
    mode: mode === "console" ? "console" : "json",
    verboseFields: verbose === "1",
  });
}

/**
 * Aborts on the first SIGINT or SIGTERM, even during startup, for a clean shutdown. A second
 * signal exits the process at once.
 */
function endSignal(): AbortSignal {
  const ending = new AbortController();
  const onSignal = (name: NodeJS.Signals): void => {
    if (ending.signal.aborted) exitNow(name === "SIGINT" ? 130 : 143);
    ending.abort();
  };
  // A script that starts a server in the background may end it with SIGINT.
  new SignalWatch(["SIGINT", "SIGTERM"], onSignal, { evenIgnored: true });
  return ending.signal;
}

/**
 * Calls `onReload` on SIGHUP. If the signal means that the terminal has closed, the process exits.
 */
function onHangUp(onReload: () => void): void {
  const hadTerminal = isatty(2);
  const onSignal = (): void => {
    if (hadTerminal && !isatty(2)) process.off("SIGHUP", onSignal).kill(process.pid, "SIGHUP");
    else onReload();
  };
  process.on("SIGHUP", onSignal);
}

async function prepare(directory: string, { config, typed }: ServeInput): Promise<BootstrapFiles> {
  const { env } = process;
  const { bootstrap } = await import("./bootstrap.ts");
  const early = readSettings({ flags: typed, env, config: { path: undefined, values: {} } });
  return await bootstrap({
    directory,
    config: config || undefined,
    provided: early,
    env,
    nowMs: Date.now(),
    telemetry: openLog(parseLogLevel(early["log-level"].text) ?? "info"),
  });
}

/** Never resolves, because that would stop the server. */
async function announce(print: () => Promise<void>): Promise<never> {
  // Other commands exit when stdout is closed; a server must keep running.
  process.stdout.removeAllListeners("error").on("error", () => {});
  await print();
  return await new Promise<never>(() => {});
}
