/** The config file of `--bootstrap`: which settings it saves, and in which form. */

import path from "node:path";
import { withoutSecrets, withoutToken } from "../../platform/text.ts";
import { expandPath } from "../../security/bundle-file.ts";
import { type LoadedConfig, variableOf } from "../connection/config-file.ts";
import { asLines } from "../output/plain-text.ts";
import type { ConfigConflict } from "./config-conflicts.ts";
import {
  readSettings,
  type SettingName,
  type SettingValues,
  secretSettings,
  serverSettings,
} from "./settings.ts";

/** Also saved from the environment, since commands on this host find the server by them. */
const locating: readonly SettingName[] = ["store", "listen", "listen-proto", "disable-mtls"];

const pathSetting = /(bundle|-path|-dir|-file)$|^tls-(cert|key|ca)$/;

/** A URL with more than host and port, or than OTLP's usual path, may hold a token. */
const bareEndpoint = /^(\w+:\/\/)?[^/@?#]*(\/|\/v1\/traces)?$/;

function givenNames(settings: SettingValues): SettingName[] {
  return serverSettings.flatMap(([name]) => {
    const { source } = settings[name];
    return source === "flag" || (source === "env" && locating.includes(name)) ? [name] : [];
  });
}

/** The value without secrets; undefined if they cannot be taken out. */
export function publicText(name: SettingName, text: string): string | undefined {
  if (secretSettings.includes(name)) return undefined;
  if (name === "store" || name === "tc-witness") return withoutToken(text);
  if (name === "otlp-endpoint") return bareEndpoint.test(text) ? text : undefined;
  return withoutSecrets(text) === text ? text : undefined;
}

/** The settings that were given, in a form that holds in any working directory. */
function savedSettings(settings: SettingValues, env: NodeJS.ProcessEnv): Map<SettingName, string> {
  const saved = new Map<SettingName, string>();
  for (const name of givenNames(settings)) {
    const text = publicText(name, settings[name].text.trim());
    if (!text) continue;
    if (pathSetting.test(name)) saved.set(name, expandPath(text, env));
    else if (name === "listen" && settings["listen-proto"].text === "unix") {
      saved.set(name, path.resolve(text));
      // Port 0 asks for any free port, which no later start or command could find.
    } else if (!(name.endsWith("listen") && /:0+$/.test(text))) saved.set(name, text);
  }
  return saved;
}

/** @param defaults written unless they were given */
export function bootstrapConfigText(
  settings: SettingValues,
  defaults: Readonly<Partial<Record<SettingName, string>>>,
  env: NodeJS.ProcessEnv,
): string {
  const saved = savedSettings(settings, env);
  const given = givenNames(settings);
  const entries = serverSettings.flatMap(([name, [, help]]) => {
    const value = saved.get(name) ?? defaults[name];
    const text = settings[name].text.trim();
    const isCut = given.includes(name) && publicText(name, text) !== text;
    const lines = [
      ...(isCut ? [`# Secrets are not saved: give ${variableOf(name)} at each start.`] : []),
      ...(value === undefined ? [] : [`${name}: ${JSON.stringify(value)}`]),
    ];
    return lines.length === 0 ? [] : ["", `# ${help}`, ...lines];
  });
  return asLines([
    "# lockd configuration. Flags and environment variables win over this file.",
    "# 'lockd config gen --stdout' shows all settings.",
    ...entries,
  ]);
}

/** Reports the given settings that the config file lacks, because it was there before. */
export function unsavedSettings(
  settings: SettingValues,
  config: LoadedConfig,
  env: NodeJS.ProcessEnv,
): ConfigConflict[] {
  const inFile = readSettings({ flags: {}, env: {}, config });
  const lines = [...savedSettings(settings, env)]
    .filter(([name, text]) => ![text, settings[name].text].includes(inFile[name].text))
    .map(([name, text]) => `${name}: ${JSON.stringify(text)}`);
  if (lines.length === 0) return [];
  return [
    {
      problem: `${config.path} was not changed: --bootstrap saves only the flags of its first run`,
      fix: `to keep those of this run, write there ${lines.join(" and ")}`,
    },
  ];
}
