/** The paths of bundles and of the trust directory, from flags and the server's settings. */

import path from "node:path";
import { UsageError } from "../../api/usage-error.ts";
import { configDirectory, expandHome } from "../../platform/files/home-directory.ts";
import { expandPath } from "../../security/bundle-file.ts";
import { separateBundle, tlsSettings } from "../../security/separate-files.ts";
import { loadConfig } from "../connection/config-file.ts";
import { readSettings, type SettingName, type SettingValues } from "../serve/settings.ts";

/** The path that a flag names, else `name` in the config directory. @throws UsageError */
export function resolveConfigPath(
  provided: string | undefined,
  name: string,
  env: NodeJS.ProcessEnv,
): string {
  if (provided === undefined) return path.join(configDirectory(env), name);
  if (provided.trim() === "") throw new UsageError(`the path in place of ${name} is empty`);
  return path.resolve(expandHome(provided.trim(), env));
}

/** The paths that a server would use if it were started here without flags. @throws UsageError */
export async function loadServerPaths(
  flags: { config?: string | undefined },
  env: NodeJS.ProcessEnv,
) {
  const config = await loadConfig(flags.config, env);
  return serverPathsIn(readSettings({ flags: {}, env, config }), env);
}

/**
 * The paths in a server's settings. Each is a function, because a default path needs a home
 * directory, which not every user has.
 */
export function serverPathsIn(settings: SettingValues, env: NodeJS.ProcessEnv) {
  const set = (name: SettingName): string | undefined => {
    const text = settings[name].text.trim();
    return text === "" ? undefined : expandPath(text, env);
  };
  return {
    bundle: (provided?: string) =>
      resolveConfigPath(provided ?? namedServerBundle(settings, env), "server.pem", env),
    trustDirectory: (provided?: string) =>
      resolveConfigPath(provided ?? set("tc-trust-dir"), "tc-trust.d", env),
    self: () => settings.self.text.trim() || undefined,
    rights: () => set("rights-file"),
    denylist: () => set("denylist-path"),
  };
}

/**
 * The bundle or the separate files that the settings name. If they name both, a flag wins over the
 * environment, and that over the config file. @throws UsageError, invalid_option
 */
export function namedServerBundle(settings: SettingValues, env: NodeJS.ProcessEnv) {
  const pathOf = (name: SettingName): string | undefined => {
    const text = settings[name].text.trim();
    return text === "" ? undefined : expandPath(text, env);
  };
  const rankOf = (name: SettingName): number =>
    settings[name].text.trim() === "" ? -1 : ["file", "env", "flag"].indexOf(settings[name].source);
  const ofBundle = rankOf("bundle");
  const ofFiles = Math.max(...tlsSettings.map(rankOf));
  if (ofFiles > ofBundle) return separateBundle(pathOf, (name) => `--${name}`);
  if (ofFiles < ofBundle || ofFiles === -1) return pathOf("bundle");
  throw new UsageError("set either bundle, or tls-cert, tls-key and tls-ca");
}

export type ServerPaths = ReturnType<typeof serverPathsIn>;
