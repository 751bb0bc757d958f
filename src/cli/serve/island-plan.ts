/** The settings that make a server an island among others. */
import { endpointRule, normalEndpoint } from "../../api/endpoints.ts";
import type { FanOutSettings } from "../../engine/ports/peers.ts";
import { expandPath } from "../../security/bundle-file.ts";
import { knownConfigDirectory } from "../connection/config-file.ts";
import { UsageError } from "../usage-error.ts";
import { parseDuration, parseTimeLimit, parseWhole } from "../values.ts";
import { defaultOf, readers, type SettingName, type SettingValues } from "./settings.ts";

export type IslandPlan = NonNullable<ReturnType<typeof islandPlan>>;

/**
 * Undefined without a `self` that other islands could call: a socket serves only for failover.
 * @throws UsageError naming the setting
 */
export function islandPlan(
  settings: SettingValues,
  env: NodeJS.ProcessEnv,
  server: { readonly hasTls: boolean; readonly isRestored: boolean },
) {
  const { text } = readers(settings);
  const self = normalEndpoint(text("self"));
  const join = joinList(text("tc-join"));
  const fanOut = fanOutOf(settings);
  if (self === undefined) {
    if (join.length === 0 && !server.isRestored) return undefined;
    const flag = join.length === 0 ? "--restored" : "--join";
    throw new UsageError(`${flag} needs --self, the https:// URL at which the others reach it`);
  }
  const others = join.filter((endpoint) => endpoint !== self);
  if (others.length > 0) checkSecure([self, ...others], server.hasTls);
  const named = text("tc-client-bundle");
  return {
    self,
    join,
    joinsOthers: others.length > 0,
    isRestored: server.isRestored,
    fanOut,
    /** Undefined: it is looked for in `configDirectory`. @throws invalid_bundle */
    tcBundlePath: () => (named === "" ? undefined : expandPath(named, env)),
    configDirectory: knownConfigDirectory(env),
    ...testHooks(env),
  };
}

function joinList(text: string): string[] {
  const given = text.split(",").filter((one) => one.trim() !== "");
  const endpoints = given.map((one, index) => {
    const endpoint = normalEndpoint(one);
    if (endpoint !== undefined) return endpoint;
    // It is not repeated, since a password is one of the reasons.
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

/** A value that would turn its setting off means the default. */
function fanOutOf(settings: SettingValues): FanOutSettings {
  const read = (name: SettingName, parse: (text: string, name: string) => number, above = 0) => {
    const text = readers(settings).text(name);
    const value = /^-\d/.test(text) ? 0 : parse(text, name);
    return value > above ? value : parse(defaultOf(name), name);
  };
  return {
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
  const given = (name: string) => (env.LOCKD_TEST === "1" && env[name]) || undefined;
  const lease = given("LOCKD_TEST_TC_LEASE_TTL");
  return {
    /** Undefined: the default. */
    leaseMs: lease === undefined ? undefined : parseTimeLimit(lease, "LOCKD_TEST_TC_LEASE_TTL"),
    fanOutGate: given("LOCKD_TEST_FANOUT_GATE"),
  };
}
