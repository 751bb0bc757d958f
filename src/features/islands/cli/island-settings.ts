/** Validates the settings with which a server joins a cluster of islands. */

import { endpointRule, normalEndpoint } from "../../../api/endpoints.ts";
import { checkIslandName } from "../../../api/island-name.ts";
import { UsageError } from "../../../api/usage-error.ts";
import {
  defaultOf,
  type SettingName,
  type SettingValues,
  settingReaders,
} from "../../../cli/serve/settings.ts";
import { expandStoreUrl, knownConfigDirectory } from "../../../platform/files/home-directory.ts";
import { parseDuration, parseTimeLimit, parseWhole } from "../../../platform/values.ts";
import { expandPath } from "../../../security/bundle-file.ts";
import type { IslandSettings } from "../../../server/node/options.ts";
import type { FanOutSettings } from "../ports/peers.ts";

/**
 * Undefined unless `self` is a URL that other islands could call. A unix socket as `self` serves
 * only for failover.
 * @throws UsageError naming the setting
 */
export function islandSettingsOf(
  settings: SettingValues,
  env: NodeJS.ProcessEnv,
  server: { readonly hasTls: boolean; readonly isRestored: boolean },
): IslandSettings | undefined {
  const { text, isOn } = settingReaders(settings);
  const self = normalEndpoint(text("self"));
  const join = joinList(text("tc-join"));
  const fanOut = fanOutOf(settings);
  const name = text("island-name") || undefined;
  if (self === undefined) {
    const needing = { "--join": join[0], "--restored": server.isRestored, "--island-name": name };
    const [flag] = Object.entries(needing).find(([, isSet]) => isSet) ?? [];
    if (flag === undefined) return undefined;
    throw new UsageError(`${flag} needs --self, the https:// URL at which the others reach it`);
  }
  const others = join.filter((endpoint) => endpoint !== self);
  if (others.length > 0) checkSecure([self, ...others], server.hasTls);
  const named = text("tc-client-bundle");
  return {
    self,
    islandName: name && checkIslandName(name, "island-name"),
    join,
    joinsOthers: others.length > 0,
    isRestored: server.isRestored,
    onlyJoins: isOn("tc-only-join"),
    witness: expandStoreUrl(text("tc-witness"), env) || undefined,
    fanOut,
    tcBundlePath: () => (named === "" ? undefined : expandPath(named, env)),
    configDirectory: knownConfigDirectory(env),
    ...testHooks(env),
  };
}

function joinList(text: string): string[] {
  const provided = text.split(",").filter((one) => one.trim() !== "");
  const endpoints = provided.map((one, index) => {
    const endpoint = normalEndpoint(one);
    if (endpoint !== undefined) return endpoint;
    // The message omits the entry, because it may be invalid for containing a password.
    throw new UsageError(`entry ${index + 1} of --join must be ${endpointRule}`);
  });
  const twice = endpoints.find((endpoint, index) => endpoints.indexOf(endpoint) !== index);
  if (twice !== undefined) throw new UsageError(`--join names ${twice} twice`);
  return endpoints;
}

function checkSecure(endpoints: readonly string[], hasTls: boolean): void {
  if (!hasTls) {
    throw new UsageError(
      "--join of other servers needs mTLS, by which servers know each other: make a bundle with " +
        "'lockd serve --bootstrap DIR', or name one with --bundle",
    );
  }
  const plain = endpoints.find((endpoint) => !endpoint.startsWith("https:"));
  if (plain === undefined) return;
  throw new UsageError(`servers that join each other use mTLS, so ${plain} must be https://`);
}

/** Milliseconds. With the time to notice a frozen leader, a commit returns within 3 s. */
const fanOutClientWaitMs = 2_000;

/** A value that would disable its setting, such as 0, selects the default. */
function fanOutOf(settings: SettingValues): FanOutSettings {
  const read = (name: SettingName, parse: (text: string, name: string) => number, above = 0) => {
    const text = settingReaders(settings).text(name);
    const value = /^-\d/.test(text) ? 0 : parse(text, name);
    return value > above ? value : parse(defaultOf(name), name);
  };
  // A generated config file lists every default, which is no choice of the operator's.
  const isTuned = Object.entries(settings).some(([name, { source, text }]) => {
    const isChosen =
      source === "flag" || source === "env" || text !== defaultOf(name as SettingName);
    return name.startsWith("tc-fanout-") && isChosen;
  });
  return {
    ...(!isTuned && { clientWaitMs: fanOutClientWaitMs }),
    timeoutMs: read("tc-fanout-timeout", parseDuration),
    attempts: read("tc-fanout-attempts", (text, name) => parseWhole(text, name, 0)),
    baseDelayMs: read("tc-fanout-base-delay", parseDuration),
    maxDelayMs: read("tc-fanout-max-delay", parseDuration),
    multiplier: read("tc-fanout-multiplier", parseFactor, 1),
  };
}

function parseFactor(text: string, name: string): number {
  if (/^\d+(\.\d+)?$/.test(text)) return Number(text);
  throw new UsageError(`${name} "${text}" must be a number such as 1.5`);
}

function testHooks(env: NodeJS.ProcessEnv) {
  const provided = (name: string) => (env.LOCKD_TEST === "1" && env[name]) || undefined;
  const lease = provided("LOCKD_TEST_TC_LEASE_TTL");
  return {
    leaseMs: lease === undefined ? undefined : parseTimeLimit(lease, "LOCKD_TEST_TC_LEASE_TTL"),
    fanOutGate: provided("LOCKD_TEST_FANOUT_GATE"),
  };
}
