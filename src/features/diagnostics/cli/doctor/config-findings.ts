/** Checks the configuration file and the permissions in its directory. */

import { readdirSync, type Stats, statSync } from "node:fs";
import { nearest } from "../../../../api/nearest.ts";
import { orUndefined } from "../../../../api/or-undefined.ts";
import { reasonOf } from "../../../../api/usage-error.ts";
import {
  clientValue,
  type LoadedConfig,
  serverValue,
} from "../../../../cli/connection/config-file.ts";
import {
  type Finding,
  failFinding,
  okFinding,
  warnFinding,
} from "../../../../cli/output/finding.ts";
import { serveOptionsOf } from "../../../../cli/serve/serve-options.ts";
import {
  readSettings,
  secretSettings,
  serverSettings,
  unknownKeys,
} from "../../../../cli/serve/settings.ts";
import { knownConfigDirectory } from "../../../../platform/files/home-directory.ts";
import { shellWord, withoutSecrets } from "../../../../platform/text.ts";
import { bundleFilesIn, readBlocks } from "../../../../security/bundle-file.ts";
import { isOpenToOthers } from "../../../../security/key-file-mode.ts";

/** Valid keys under `client:`. */
const clientKeys = [
  "server",
  "store",
  "island",
  "islands",
  "bundle",
  "disable_mtls",
  "timeout",
  "close_timeout",
  "keepalive_timeout",
  "drain_aware_shutdown",
  "log_level",
  "log_output",
  "retries",
  "endpoint_shuffle",
  "tui",
  "wire",
  "postgres",
  "tls_cert",
  "tls_key",
  "tls_ca",
];

/** Limit on the `.pem` files checked in the configuration directory. */
export const bundlesMax = 100;

const groupOrOthersWrite = 0o022;
const groupOrOthers = 0o077;

export function configFindings(config: LoadedConfig, env: NodeJS.ProcessEnv): Finding[] {
  if (config.path === undefined) {
    return [okFinding("config", "no file, defaults are in effect"), ...directoryFindings(env)];
  }
  const wrong = [
    ...unknownFindings(config),
    ...valueFindings(config, env),
    ...fileFindings(config.path, config),
  ];
  const good = wrong.length === 0 ? [okFinding("config", config.path)] : [];
  return [...good, ...wrong, ...directoryFindings(env)];
}

function unknownFindings(config: LoadedConfig): Finding[] {
  const { client } = config.values;
  const ofClient = typeof client === "object" && client !== null ? Object.keys(client) : [];
  const known: readonly string[] = serverSettings.map(([name]) => name);
  const mistyped = Object.keys(config.values).filter(
    (key) => !known.includes(key) && nearest(key, known) !== undefined,
  );
  const server = new Set([...unknownKeys(config), ...mistyped]);
  return [
    ...[...server].map((key) => unknownFinding(key, key, [...known, "client"])),
    ...ofClient
      .filter((key) => !clientKeys.includes(key))
      .map((key) => unknownFinding(`client.${key}`, key, clientKeys)),
  ];
}

function unknownFinding(shown: string, key: string, known: readonly string[]): Finding {
  const near = nearest(key, known);
  const fix = near === undefined ? "see lockd config gen --stdout" : `did you mean ${near}?`;
  return warnFinding("config", `${shown} means nothing to lockd and is ignored`, fix);
}

/** Reports values that `serve` would reject. */
function valueFindings(config: LoadedConfig, env: NodeJS.ProcessEnv): Finding[] {
  try {
    const settings = readSettings({ flags: {}, env, config });
    // The server may get its store by a flag, so assume the kind that allows the most values.
    const store = { ...settings.store, text: settings.store.text || "postgres://host/database" };
    serveOptionsOf({ ...settings, store }, env);
    return [];
  } catch (error) {
    return [
      failFinding(
        "config",
        reasonOf(error),
        "correct the value; lockd config show names its source",
      ),
    ];
  }
}

function fileFindings(file: string, config: LoadedConfig): Finding[] {
  const stores = `${serverValue(config, "store")} ${clientValue(config, "store")}`;
  const inUrl = withoutSecrets(stores) === stores ? undefined : "a store URL with a token";
  const hasPassword = /:\/\/[^/@:]*:.*@|password=/i.test(clientValue(config, "postgres") ?? "");
  const inDatabase = hasPassword ? "a database's password" : inUrl;
  const secret = secretSettings.find((key) => serverValue(config, key) !== undefined) ?? inDatabase;
  const mask = secret === undefined ? groupOrOthersWrite : groupOrOthers;
  const found = statOf(file);
  if (found === undefined || (found.mode & mask) === 0) return [];
  if (secret !== undefined) {
    const text = `${file} has ${secret} in it and others may read it (${modeText(found)})`;
    return [failFinding("config", text, `chmod 600 ${shellWord(file)}`)];
  }
  const text = `others may change ${file} (${modeText(found)})`;
  return [failFinding("config", text, `chmod go-w ${shellWord(file)}`)];
}

/** The directory must be writable, and its keys and certificates readable, by the owner only. */
function directoryFindings(env: NodeJS.ProcessEnv): Finding[] {
  const directory = knownConfigDirectory(env);
  if (directory === undefined || statOf(directory) === undefined) return [];
  if (namesIn(directory) === undefined) {
    return [
      failFinding("config", `${directory} cannot be listed`, `ls -ld ${shellWord(directory)}`),
    ];
  }
  const bundles = bundleFilesIn(directory, "").slice(0, bundlesMax);
  const loose = readableFindings(bundles);
  const isPrivate = bundles.length > 0 && loose.length === 0;
  return [
    ...openDirectoryFindings(directory),
    ...loose,
    ...(isPrivate ? [okFinding("credentials", `${bundles.length} in ${directory}, private`)] : []),
  ];
}

/** Fails a directory that others may write, because they could plant their own files there. */
export function openDirectoryFindings(directory: string): Finding[] {
  const found = statOf(directory);
  if (found === undefined || (found.mode & groupOrOthersWrite) === 0) return [];
  const text = `others may change ${directory} (${modeText(found)})`;
  return [failFinding("config", text, `chmod go-w ${shellWord(directory)}`)];
}

/** A file with nothing but certificates, such as an exported CA, is public. */
export function readableFindings(files: readonly string[]): Finding[] {
  const isPublic = (file: string): boolean => {
    const labels = orUndefined(() => readBlocks(file, "client").map(({ label }) => label));
    return [...new Set(labels)].join() === "CERTIFICATE";
  };
  return files
    .filter((file) => isOpenToOthers(file) && !isPublic(file))
    .map((file) =>
      failFinding("credentials", `others may read ${file}`, `chmod 600 ${shellWord(file)}`),
    );
}

export function statOf(file: string): Stats | undefined {
  return orUndefined(() => statSync(file));
}

/** Undefined when the directory cannot be listed. */
export function namesIn(directory: string): readonly string[] | undefined {
  return orUndefined(() => readdirSync(directory));
}

export function modeText({ mode }: Stats): string {
  return `mode ${(mode & 0o7777).toString(8).padStart(4, "0")}`;
}
