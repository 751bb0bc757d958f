/** `lockd serve` from its flags: bootstrap if asked, read the settings, run the server. */
import { openTelemetry, parseLogLevel } from "../../platform/telemetry.ts";
import { loadConfig } from "../connection/config-file.ts";
import { writeOut } from "../output/output.ts";
import type { BootstrapFiles } from "./bootstrap.ts";
import { type Override, overridesOf } from "./overrides.ts";
import { missedSettings } from "./retired-settings.ts";
import { runServer } from "./run-server.ts";
import { type ServePlan, servePlan } from "./serve-plan.ts";
import { readSettings, type SettingName, type SettingValues, unknownKeys } from "./settings.ts";

export interface ServeInput {
  readonly bootstrap: string | undefined;
  readonly config: string | undefined;
  readonly typed: Partial<Record<SettingName, string>>;
  /** All flags, also the retired ones. */
  readonly flags: Readonly<Record<string, unknown>>;
  readonly isRestored: boolean;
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
  const plan = servePlan(settings, env, { isRestored: input.isRestored });
  const overrides = await overridesOf(settings, config, env);
  for (const override of overrides) {
    logAt(plan.logLevel).warn("cli.root", "config.overridden", { ...override });
  }
  for (const key of missedSettings(input.flags, env, config)) {
    logAt(plan.logLevel).warn("cli.root", "config.no_effect", { key });
  }
  return await runServer({
    plan,
    version: input.version,
    ...logForm(env),
    configPath: config.path,
    unknownKeys: unknownKeys(config),
    beside: files && (({ endpoints }) => announce(files, settings, endpoints[0] ?? "", overrides)),
  });
}

function logForm(env: NodeJS.ProcessEnv) {
  return {
    logMode: env.LOCKD_LOG_MODE === "console" ? "console" : "json",
    verboseFields: env.LOCKD_LOG_VERBOSE_FIELDS === "1",
  } as const;
}

function logAt(level: ServePlan["logLevel"]) {
  const { logMode: mode, verboseFields } = logForm(process.env);
  return openTelemetry({ level, mode, verboseFields });
}

async function prepare(directory: string, { config, typed }: ServeInput): Promise<BootstrapFiles> {
  const { env } = process;
  const { bootstrap } = await import("./bootstrap.ts");
  const early = readSettings({ flags: typed, env, config: { path: undefined, values: {} } });
  return await bootstrap({
    directory,
    config: config || undefined,
    given: early,
    env,
    nowMs: Date.now(),
    telemetry: logAt(parseLogLevel(early["log-level"].text) ?? "info"),
  });
}

/** Never resolves, because that would stop the server. */
async function announce(
  files: BootstrapFiles,
  settings: SettingValues,
  endpoint: string,
  overrides: readonly Override[],
) {
  const { invite } = await import("./invitation.ts");
  // A closed pipe ends other commands; a server goes on without a reader.
  process.stdout.removeAllListeners("error").on("error", () => {});
  await writeOut(invite(files, settings, endpoint, overrides)).catch(() => {});
  return await new Promise<never>(() => {});
}
