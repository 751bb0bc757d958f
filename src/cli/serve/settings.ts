/**
 * All server settings, by flag name without the leading dashes, which is also the key in the config
 * file. `serve`, `config gen` and `config show` are derived from this table.
 */
import {
  expandStoreUrl,
  type LoadedConfig,
  loadConfig,
  serverValue,
} from "../connection/config-file.ts";
import { Flags } from "../flags.ts";
import { UsageError } from "../usage-error.ts";

/** The default (which also gives the type), the help text, and optionally the allowed values. */
type ServerSetting = readonly [
  value: string | number | boolean,
  help: string,
  options?: readonly string[],
];

const settings = {
  store: ["", "where everything is kept: disk:///path or mem://"],
  listen: ["127.0.0.1:9341", "address, or socket path with listen-proto unix"],
  "listen-proto": ["tcp", "kind of the address", ["tcp", "tcp4", "tcp6", "unix"]],
  "disable-mtls": [false, "plain HTTP also beyond this machine; only with an explicit listen"],
  "default-namespace": ["default", "namespace of requests that name none"],
  "json-max": ["100MiB", "largest JSON state"],
  "json-util": [
    "lockd",
    "accepted for existing configurations; all give the same bytes",
    ["lockd", "jsonv2", "stdlib"],
  ],
  "payload-spool-mem": [
    "4MiB",
    "accepted for existing configurations; bodies above 8KiB stream to the store",
  ],
  "default-ttl": ["30s", "lease time when the caller names none"],
  "max-ttl": ["30m", "longest lease time; longer ones are clamped"],
  "acquire-block": ["60s", "how long an acquire waits when the caller sets no limit"],
  "drain-grace": ["10s", "time held leases get to finish at shutdown; 0s for none"],
  "shutdown-timeout": ["10s", "time of the whole shutdown; 0s for no limit"],
  "body-idle-timeout": ["0", "end a request whose body stalls so long; 0 for never"],
  "sweeper-interval": ["5m", "how often to look for something to tidy up"],
  "idle-sweep-grace": ["5m", "tidy up only after so long without a request"],
  "idle-sweep-max-ops": [1000, "objects looked at in one run"],
  "idle-sweep-max-runtime": ["30s", "longest time of one run"],
  "txn-replay-interval": [
    "5s",
    "minimum pause between checks for unfinished transactions, while there is traffic",
  ],
  "tc-decision-retention": ["24h", "how long the end of a transaction is remembered"],
  "metrics-listen": [
    "",
    "private host:port for Prometheus metrics, /healthz and /readyz; empty for none",
  ],
  "enable-profiling-metrics": [
    false,
    "also metrics of the runtime: heap, garbage collection, event loop",
  ],
  "otlp-endpoint": [
    "",
    "collector of traces: http(s)://host:4318, or host:4317 for gRPC; empty for none",
  ],
  "log-level": ["info", "trace, debug, info, warn, error, fatal or none"],
  "queue-max-consumers": [
    0,
    "consumers that may wait at once; 0 for 64 a CPU, 128 at least, 4096 at most",
  ],
  "queue-poll-interval": ["3s", "poll interval for a queue that other processes may write"],
  "queue-poll-jitter": ["500ms", "added to that pause at random, at most; 0 for none"],
  "queue-resilient-poll-interval": ["5m", "that pause while the store reports changes by itself"],
  "queue-list-page-size": [128, "messages read per poll of such a queue"],
  "disk-queue-watch": [true, "learn of other writers of a disk store from its change feed"],
  "disable-mem-queue-watch": [false, "only poll queues in memory, without change notifications"],
  "queue-decision-cache-ttl": ["60s", "accepted for existing configurations"],
  "queue-decision-max-apply": [50, "accepted for existing configurations"],
  "queue-decision-apply-timeout": ["2s", "accepted for existing configurations"],
} as const satisfies Readonly<Record<string, ServerSetting>>;

export type SettingName = keyof typeof settings;

export const serverSettings = Object.entries(settings) as [SettingName, ServerSetting][];

export function variableOf(name: SettingName): string {
  return `LOCKD_${name.toUpperCase().replaceAll("-", "_")}`;
}

export interface SettingValue {
  readonly text: string;
  readonly source: "flag" | "env" | "file" | "default";
}

export type SettingValues = Readonly<Record<SettingName, SettingValue>>;

/** Flag > environment > file > default, for every server setting. */
export function readSettings(parts: {
  /** Values given on the command line. */
  readonly flags: Readonly<Partial<Record<SettingName, string | undefined>>>;
  readonly env: NodeJS.ProcessEnv;
  readonly config: LoadedConfig;
}): SettingValues {
  const { flags, env, config } = parts;
  const read = (name: SettingName, value: ServerSetting[0]): SettingValue => {
    const flag = flags[name];
    if (flag !== undefined) return { text: flag, source: "flag" };
    const fromEnv = env[variableOf(name)];
    if (fromEnv !== undefined && fromEnv !== "") return { text: fromEnv, source: "env" };
    const fromFile = serverValue(config, name);
    if (fromFile !== undefined) return { text: fromFile, source: "file" };
    return { text: String(value), source: "default" };
  };
  const values = serverSettings.map(([name, [value]]) => [name, read(name, value)]);
  return Object.fromEntries(values) as SettingValues;
}

/** The store for commands that open it directly. @throws UsageError when none is set */
export async function serverStore(
  flags: { readonly config?: string | undefined; readonly store?: string | undefined },
  env: NodeJS.ProcessEnv,
): Promise<string> {
  const config = await loadConfig(flags.config, env);
  return givenStore(readSettings({ flags: { store: flags.store }, env, config }), env);
}

/** @throws UsageError when none is set */
export function givenStore({ store }: SettingValues, env: NodeJS.ProcessEnv): string {
  const url = store.text.trim();
  if (url !== "") return expandStoreUrl(url, env);
  throw new UsageError("--store is required (or set LOCKD_STORE), such as disk:///var/lib/lockd");
}

/** Keys of other lockd versions and of planned features; accepted without a warning. */
const otherKeys = /^(client|mcp|ha|tc|qrf|lsf|s3|aws|azure|storage|disk|logstore|queue|indexer)\b/;

/** Top-level keys that no lockd version knows. */
export function unknownKeys(config: LoadedConfig): string[] {
  const keys = Object.keys(config.values);
  return keys.filter((key) => !Object.hasOwn(settings, key) && !otherKeys.test(key));
}

/** Flags have no default: `readSettings` applies it, to track each value's source. */
function flagOf(name: SettingName, [value, help, options]: ServerSetting) {
  const shown = value === "" ? "" : `; default ${value}`;
  const description = `${help}${shown} [env: ${variableOf(name)}]`;
  if (typeof value === "boolean") return Flags.boolean({ description, allowNo: true });
  const char = name === "default-namespace" ? { char: "n" as const } : {};
  return Flags.string({ ...char, ...(options && { options: [...options] }), description });
}

export const serveFlags = Object.fromEntries(
  serverSettings.map(([name, setting]) => [name, flagOf(name, setting)]),
);

/** The settings given on the command line, as strings. */
export function typedSettings(
  flags: Readonly<Record<string, unknown>>,
): Partial<Record<SettingName, string>> {
  const given = serverSettings.filter(([name]) => flags[name] !== undefined);
  return Object.fromEntries(given.map(([name]) => [name, String(flags[name])]));
}

/** The default configuration as YAML, with a comment on each key; a valid config file. */
export function configText(): string {
  const lines = ["# lockd configuration. Flags and environment variables win over this file."];
  for (const [name, [value, help]] of serverSettings) {
    lines.push("", `# ${help} [env: ${variableOf(name)}]`);
    lines.push(`${value === "" ? "# " : ""}${name}: ${JSON.stringify(value)}`);
  }
  return `${lines.join("\n")}\n`;
}

/** The default configuration as JSON; also a valid config file, since JSON is YAML. */
export function configJson(): Readonly<Record<string, string | number | boolean>> {
  return Object.fromEntries(serverSettings.map(([name, [value]]) => [name, value]));
}
