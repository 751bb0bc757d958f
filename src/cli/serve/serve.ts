/** `lockd serve` from its flags: bootstrap if asked, read the settings, run the server. */
import { openTelemetry, parseLogLevel } from "../../host/telemetry.ts";
import { loadConfig } from "../connection/config-file.ts";
import { writeOut } from "../output/output.ts";
import type { BootstrapFiles } from "./bootstrap.ts";
import { runServer, type Served } from "./run-server.ts";
import { servePlan } from "./serve-plan.ts";
import { readSettings, type SettingName, type SettingValues, unknownKeys } from "./settings.ts";

export interface ServeInput {
  readonly bootstrap: string | undefined;
  readonly config: string | undefined;
  readonly typed: Partial<Record<SettingName, string>>;
  readonly version: string;
}

/** Serves until it is told to end; returns the exit code. */
export async function serve(input: ServeInput): Promise<number> {
  const { env } = process;
  const files = input.bootstrap === undefined ? undefined : await prepare(input.bootstrap, input);
  const config = await loadConfig(files?.config ?? input.config, env);
  const given = readSettings({ flags: input.typed, env, config });
  // A config file that was there before may name no bundle.
  const settings =
    files === undefined || given.bundle.text !== ""
      ? given
      : { ...given, bundle: { text: files.server, source: "file" as const } };
  return await runServer({
    plan: servePlan(settings, env),
    version: input.version,
    ...logForm(env),
    configPath: config.path,
    unknownKeys: unknownKeys(config),
    beside: files && ((served) => announce(files, settings, served)),
  });
}

function logForm(env: NodeJS.ProcessEnv) {
  return {
    logMode: env.LOCKD_LOG_MODE === "console" ? "console" : "json",
    verboseFields: env.LOCKD_LOG_VERBOSE_FIELDS === "1",
  } as const;
}

async function prepare(directory: string, { config, typed }: ServeInput): Promise<BootstrapFiles> {
  const { env } = process;
  const { bootstrap } = await import("./bootstrap.ts");
  const early = readSettings({ flags: typed, env, config: { path: undefined, values: {} } });
  const level = parseLogLevel(early["log-level"].text) ?? "info";
  const { logMode: mode, verboseFields } = logForm(env);
  return await bootstrap({
    directory,
    config: config || undefined,
    store: early.store.text.trim() || undefined,
    env,
    nowMs: Date.now(),
    telemetry: openTelemetry({ level, mode, verboseFields }),
  });
}

/** Never resolves, because that would stop the server. */
async function announce(files: BootstrapFiles, settings: SettingValues, { endpoints }: Served) {
  const { invite } = await import("./invitation.ts");
  // A closed pipe ends other commands; a server goes on without a reader.
  process.stdout.removeAllListeners("error").on("error", () => {});
  await writeOut(invite(files, settings, endpoints[0] ?? "")).catch(() => {});
  return await new Promise<never>(() => {});
}
