/**
 * All server settings, by flag name without the leading dashes, which is also the key in the config
 * file. `serve`, `config gen` and `config show` are derived from this table.
 */
import { UsageError } from "../../api/usage-error.ts";
import { expandStoreUrl } from "../../platform/files/home-directory.ts";
import { withoutSecrets } from "../../platform/text.ts";
import { parseDuration, parseSwitch, parseWhole } from "../../platform/values.ts";
import {
  type LoadedConfig,
  loadConfig,
  serverValue,
  variableOf,
} from "../connection/config-file.ts";
import { asLines } from "../output/plain-text.ts";
import { retiredSettings } from "./retired-settings.ts";

/** The default (which also gives the type), the help text, and optionally the allowed values. */
export type ServerSetting = readonly [
  value: string | number | boolean,
  help: string,
  options?: readonly string[],
];

/** The soft and the hard limit of one measure of load. */
function limits<const Measure extends string, const Unit extends string>(
  measure: Measure,
  unit: Unit,
  what: string,
  [soft, hard]: readonly [string | number, string | number],
) {
  return {
    [`${measure}-soft-limit${unit}`]: [soft, `soft limit of ${what}`],
    [`${measure}-hard-limit${unit}`]: [hard, `hard limit of ${what}`],
  } as unknown as Record<`${Measure}-${"soft" | "hard"}-limit${Unit}`, ServerSetting>;
}

const settings = {
  store: [
    "",
    "where the data is stored: disk:///path, s3://host/bucket, aws://bucket, " +
      "azure://account/container, postgres://user@host/database or mem://",
  ],
  ha: [
    "failover",
    "while another server owns the store: failover and auto stand by, concurrent forwards " +
      "requests to it (needs a shared log); single expects no other",
    ["failover", "concurrent", "single", "auto"],
  ],
  "ha-lease-ttl": [
    "10s",
    "how long the owner may be silent before a standby takes over; 5s to 30m, on PostgreSQL from 1s",
  ],
  "ha-single-presence-ttl": ["5m", "ha-lease-ttl for ha single; 0 for the default, 30m at most"],
  "island-name": ["", "name by which clients and other islands know this island; needs self"],
  self: ["", "URL at which other servers and commands reach this server"],
  "tc-join": ["", "URLs of the servers of all islands, separated by commas; needs self"],
  "tc-only-join": [
    false,
    "never bootstrap a cluster, but wait for an island of --join to admit it",
  ],
  "tc-witness": ["", "store that votes with the first two islands, unless the voters are named"],
  listen: [
    "",
    "address, or socket path with listen-proto unix; default :9341 with mTLS, else 127.0.0.1:9341",
  ],
  "listen-proto": ["tcp", "kind of listen address", ["tcp", "tcp4", "tcp6", "unix"]],
  bundle: [
    "",
    "server bundle, for mTLS and encryption; default <config-dir>/server.pem if it exists",
  ],
  "tls-cert": ["", "server certificate and its intermediate CAs, in place of a bundle"],
  "tls-key": ["", "private key of tls-cert"],
  "tls-ca": ["", "the CAs of clients and of other servers, with tls-cert"],
  "storage-key-file": [
    "",
    "file with the key that encrypts the store; default: that of the bundle",
  ],
  "disable-mtls": [false, "plain HTTP without identities, also beyond this machine"],
  "denylist-path": ["", "file of revoked serials, one a line, in addition to the bundle's"],
  "rights-file": ["", "file that gives rights to SPIFFE ids, DNS names and common names"],
  "http2-max-concurrent-streams": [1024, "concurrent requests on one HTTP/2 connection"],
  "tc-trust-dir": ["", "directory of further trusted CAs; default <config-dir>/tc-trust.d"],
  "tc-allow-default-ca": [false, "certificates of the bundle's own CA may coordinate transactions"],
  "tc-require-spiffe": [
    false,
    "only TC client and server certificates may coordinate transactions",
  ],
  "tc-disable-auth": [false, "every certificate may coordinate transactions, within its claims"],
  "tc-client-bundle": [
    "",
    "bundle that this server presents to other islands; default <config-dir>/tc-client*.pem",
  ],
  "tc-fanout-timeout": ["5s", "timeout of one call to another server"],
  "tc-fanout-attempts": [4, "attempts to send an outcome to another island"],
  "tc-fanout-base-delay": ["100ms", "pause after the first fan-out attempt"],
  "tc-fanout-max-delay": ["2s", "longest pause between fan-out attempts"],
  "tc-fanout-multiplier": [2, "factor by which the pause grows with each attempt"],
  "disable-storage-encryption": [
    false,
    "create a new store in plaintext although there is a bundle",
  ],
  "storage-encryption-snappy": [false, "compress before encrypting"],
  "disable-krypto-pool": [false, "accepted for existing configurations"],
  "s3-sse": [
    "",
    "encryption by S3: AES256, aws:kms or aws:kms:dsse; empty for the bucket's default",
  ],
  "s3-kms-key-id": ["", "KMS key for s3://, and for aws:// unless aws-kms-key-id is set"],
  "s3-max-part-size": ["16MiB", "accepted for existing configurations"],
  "s3-encrypt-buffer-budget": ["64MiB", "memory for uploads whose length is not known yet"],
  "aws-region": ["", "region of aws://; default AWS_REGION, AWS_DEFAULT_REGION or ?region="],
  "aws-kms-key-id": ["", "KMS key for aws://"],
  "azure-key": ["", "shared key of the Azure account; default LOCKD_AZURE_ACCOUNT_KEY"],
  "azure-endpoint": [
    "",
    "URL of Azure's blob service; default https://<account>.blob.core.windows.net",
  ],
  "azure-sas-token": ["", "SAS token for Azure; wins over the shared key"],
  "azure-sas-token-file": ["", "file with the SAS token; it is read again, so renew it in place"],
  "storage-retry-attempts": [
    "",
    "attempts at a request to a shared store; default 6, on a bucket 12",
  ],
  "storage-retry-base-delay": [
    "",
    "pause after the first attempt; default 100ms, on a bucket 500ms",
  ],
  "storage-retry-max-delay": ["", "longest pause between attempts; default 5s, on a bucket 15s"],
  "storage-retry-multiplier": [2, "factor by which the pause grows with each attempt"],
  "default-namespace": ["default", "namespace of requests that name none"],
  "json-max": ["100MiB", "largest JSON state"],
  "attachment-max": ["1TiB", "largest attachment when the caller names no limit; 0 for none"],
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
  "drain-grace": [
    "10s",
    "time held leases get at shutdown, up to 80 % of its timeout; 0s for none",
  ],
  "shutdown-timeout": ["10s", "timeout of the whole shutdown; 0s for no limit"],
  "body-idle-timeout": [
    "",
    "end a request whose body stalls this long; 0 for never; default 1m, 5m without a length",
  ],
  "sweeper-interval": ["5m", "pause between two sweeps, which delete expired data"],
  "idle-sweep-grace": ["5m", "sweep at full speed only after this long without a request"],
  "idle-sweep-max-ops": [1000, "objects examined in one sweep at full speed"],
  "idle-sweep-max-runtime": ["30s", "time limit of one sweep at full speed"],
  "txn-replay-interval": [
    "5s",
    "minimum pause between checks for unfinished transactions, while there is traffic",
  ],
  "tc-decision-retention": ["24h", "how long a transaction's outcome is retained"],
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
    "consumers that may wait at once; one certificate gets three quarters at most; 0 for 10000",
  ],
  "queue-poll-interval": ["3s", "poll interval for a queue that other processes may write"],
  "queue-poll-jitter": ["500ms", "longest random addition to the poll interval; 0 for none"],
  "queue-resilient-poll-interval": ["5m", "poll interval while the store reports changes"],
  "queue-list-page-size": [128, "messages read in one poll of a queue"],
  "disk-queue-watch": [true, "learn of other writers of a disk store from its change feed"],
  "disable-mem-queue-watch": [false, "only poll queues in memory, without change notifications"],
  "queue-decision-cache-ttl": ["60s", "accepted for existing configurations"],
  "queue-decision-max-apply": [50, "accepted for existing configurations"],
  "queue-decision-apply-timeout": ["2s", "accepted for existing configurations"],
  "connguard-enabled": [true, "limit addresses whose handshakes keep being refused"],
  "connguard-failure-threshold": [5, "refused handshakes that block an address; 2 at least"],
  "connguard-failure-window": ["30s", "window in which refused handshakes are counted"],
  "connguard-block-duration": ["5m", "how long an address stays blocked"],
  "connguard-probe-timeout": ["10s", "wait for the first byte on a plain connection"],
  "qrf-disabled": [false, "never slow down or refuse requests under load"],
  "lsf-sample-interval": ["200ms", "how often load is measured"],
  "lsf-log-interval": ["15s", "how often a measurement is logged at trace level; 0 for never"],
  ...limits("qrf-queue", "", "queue calls in flight; 0 for none", [0, 0]),
  "qrf-queue-consumer-soft-limit": [0, "soft limit of consumers; 0 for 75 % of the hard one"],
  "qrf-queue-consumer-hard-limit": [0, "hard limit of consumers; 0 for queue-max-consumers"],
  ...limits("qrf-lock", "", "lease, state and attachment calls in flight; 0 for none", [0, 0]),
  ...limits("qrf-query", "", "queries in flight; 0 for none", [0, 0]),
  ...limits("qrf-memory", "", "the server's resident memory, such as 2GiB", ["", ""]),
  ...limits("qrf-memory", "-percent", "the machine's memory in use", [75, 85]),
  "qrf-memory-strict-headroom-percent": [
    15,
    "subtracted from the memory in use on systems that count caches as used",
  ],
  ...limits("qrf-swap", "", "swap in use, such as 1GiB", ["", ""]),
  ...limits("qrf-swap", "-percent", "swap in use; 0 for none", [0, 0]),
  ...limits("qrf-cpu", "", "the machine's CPU in percent; 0 for none", [70, 85]),
  ...limits("qrf-load", "-multiplier", "the machine's load, relative to its usual one", [4, 8]),
  "qrf-recovery-samples": [5, "healthy measurements in a row before pacing eases"],
  "qrf-soft-delay": ["50ms", "longest delay of a request above a soft limit"],
  "qrf-engaged-delay": ["250ms", "longest delay of a request above a hard limit"],
  "qrf-recovery-delay": ["200ms", "longest delay of a request while recovering"],
  "qrf-max-wait": ["5s", "refuse a request rather than delay it longer than this"],
} as const satisfies Readonly<Record<string, ServerSetting>>;

export type SettingName = keyof typeof settings;

export const serverSettings = Object.entries(settings) as [SettingName, ServerSetting][];

export function defaultOf(name: SettingName): string {
  return String(settings[name][0]);
}

/** The one setting whose flag has another name; its variable may have either. */
export const joinFlag = { setting: "tc-join", flag: "join" } as const;

export function flagNameOf(name: SettingName): string {
  return name === joinFlag.setting ? joinFlag.flag : name;
}

/** Switches that have an opposite name in the environment and the file, which takes precedence. */
const opposites: Readonly<Partial<Record<SettingName, string>>> = {
  "disable-mtls": "mtls",
  "disable-storage-encryption": "storage-encryption",
};

export interface SettingValue {
  readonly text: string;
  readonly source: "flag" | "env" | "file" | "default";
}

export type SettingValues = Readonly<Record<SettingName, SettingValue>>;

/** Flag > environment > file > default, for every server setting. */
export function readSettings(sources: {
  /** Values given on the command line. */
  readonly flags: Readonly<Partial<Record<SettingName, string | undefined>>>;
  readonly env: NodeJS.ProcessEnv;
  readonly config: LoadedConfig;
}): SettingValues {
  const { flags, env, config } = sources;
  const read = (name: SettingName, value: ServerSetting[0]): SettingValue => {
    const flag = flags[name];
    if (flag !== undefined) return { text: flag, source: "flag" };
    const inEnv = (key: string) => env[variableOf(key)] || undefined;
    const fromEnv = valueIn(inEnv, name) ?? inEnv(flagNameOf(name));
    if (fromEnv !== undefined) return { text: fromEnv, source: "env" };
    const fromFile = valueIn((key) => serverValue(config, key), name);
    if (fromFile !== undefined) return { text: fromFile, source: "file" };
    return { text: String(value), source: "default" };
  };
  const values = serverSettings.map(([name, [value]]) => [name, read(name, value)]);
  return Object.fromEntries(values) as SettingValues;
}

/** Reads a setting from one source: the environment or the file. @throws UsageError */
function valueIn(source: (key: string) => string | undefined, name: SettingName) {
  const opposite = opposites[name];
  const text = opposite === undefined ? undefined : source(opposite);
  return text === undefined ? source(name) : String(!parseSwitch(text, opposite ?? name));
}

/** Typed accessors for the settings; they throw a UsageError naming the setting. */
export function settingReaders(settings: SettingValues) {
  const text = (name: SettingName): string => settings[name].text.trim();
  return {
    text,
    ms: (name: SettingName): number => parseDuration(text(name), name),
    whole: (name: SettingName, min: number): number => parseWhole(text(name), name, min),
    isOn: (name: SettingName): boolean => parseSwitch(text(name), name),
  };
}

/** The store for commands that open it directly. @throws UsageError when none is set */
export async function serverStore(
  flags: { readonly config?: string | undefined; readonly store?: string | undefined },
  env: NodeJS.ProcessEnv,
): Promise<string> {
  const config = await loadConfig(flags.config, env);
  return requiredStoreUrl(readSettings({ flags: { store: flags.store }, env, config }), env);
}

/** @throws UsageError when none is set */
export function requiredStoreUrl({ store }: SettingValues, env: NodeJS.ProcessEnv): string {
  const url = store.text.trim();
  if (url !== "") return expandStoreUrl(url, env);
  throw new UsageError("--store is required (or set LOCKD_STORE), such as disk:///var/lib/lockd");
}

/** Keys of other lockd versions and of planned features; accepted without a warning. */
const otherKeys = /^(client|mcp|mtls|ha|tc|s3|aws|azure|storage|disk|logstore|queue|indexer)\b/;

/** Top-level keys that no lockd version knows. */
export function unknownKeys(config: LoadedConfig): string[] {
  const keys = Object.keys(config.values);
  const isKnown = (key: string) =>
    Object.hasOwn(settings, key) || Object.hasOwn(retiredSettings, key);
  return keys.filter((key) => !isKnown(key) && !otherKeys.test(key));
}

/** The settings that hold secrets; their values are never shown. */
export const secretSettings: readonly SettingName[] = ["azure-key", "azure-sas-token"];

/** The settings with their secrets masked. */
export function maskedSettings(provided: SettingValues): SettingValues {
  const shown = serverSettings.map(([name]) => {
    const { text, source } = provided[name];
    const isSecret = text !== "" && secretSettings.includes(name);
    return [name, { text: isSecret ? "***" : withoutSecrets(text), source }];
  });
  return Object.fromEntries(shown) as SettingValues;
}

/** The settings given on the command line, as strings. */
export function flagSettings(
  flags: Readonly<Record<string, unknown>>,
): Partial<Record<SettingName, string>> {
  const provided = serverSettings.filter(([name]) => flags[flagNameOf(name)] !== undefined);
  return Object.fromEntries(provided.map(([name]) => [name, String(flags[flagNameOf(name)])]));
}

type SettingTexts = Readonly<Partial<Record<SettingName, string>>>;

/** The default configuration as YAML, with a comment on each key; a valid config file. */
export function configText(provided: SettingTexts = {}): string {
  const lines = ["# lockd configuration. Flags and environment variables win over this file."];
  for (const [name, [defaultValue, help]] of serverSettings) {
    const value = provided[name] ?? defaultValue;
    lines.push("", `# ${help} [env: ${variableOf(name)}]`);
    lines.push(`${value === "" ? "# " : ""}${name}: ${JSON.stringify(value)}`);
  }
  return asLines(lines);
}

/** The default configuration as JSON; also a valid config file, since JSON is YAML. */
export function configJson(provided: SettingTexts): Readonly<Record<string, ServerSetting[0]>> {
  return Object.fromEntries(
    serverSettings.map(([name, [defaultValue]]) => [name, provided[name] ?? defaultValue]),
  );
}
