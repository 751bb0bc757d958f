/** Settings of older configurations. They are validated and accepted, but have no effect. */

import { parseDuration, parseSize, parseSwitch, parseWhole } from "../../platform/values.ts";
import { type LoadedConfig, serverValue, variableOf } from "../connection/config-file.ts";

const parseCount = (text: string, what: string) => parseWhole(text, what, Number.MIN_SAFE_INTEGER);

type Parser = (text: string, what: string) => unknown;

export const retiredSettings: Readonly<Record<string, Parser>> = {
  "pprof-listen": (text) => text,
  "state-cache-bytes": parseSize,
  "query-doc-prefetch": parseCount,
  "idle-sweep-op-delay": parseDuration,
  "indexer-flush-docs": parseCount,
  "indexer-flush-interval": parseDuration,
  "disk-retention": parseDuration,
  "disk-janitor-interval": parseDuration,
  "disk-lock-file-cache-size": parseCount,
  "logstore-commit-max-ops": parseCount,
  "logstore-segment-size": parseSize,
  "logstore-compaction": parseSwitch,
  "logstore-compaction-interval": parseDuration,
  "logstore-compaction-min-segments": parseCount,
  "logstore-compaction-min-reclaim-size": parseSize,
  "logstore-compaction-delete-grace": parseDuration,
  "logstore-compaction-max-io-bytes-per-sec": parseSize,
  "disable-logstore-compaction-throttling": parseSwitch,
};

/** These promise a feature, not just tuning, so ignoring them deserves a warning. */
const warnedSettings = ["pprof-listen", "disk-retention"];

/** The retired settings that are set and deserve a warning. @throws UsageError for a bad flag */
export function ignoredSettings(
  flags: Readonly<Record<string, unknown>>,
  env: NodeJS.ProcessEnv,
  config: LoadedConfig,
): string[] {
  for (const [name, parse] of Object.entries(retiredSettings)) {
    if (flags[name]) parse(String(flags[name]), name);
  }
  return warnedSettings.filter((name) => {
    const text = flags[name] ?? (env[variableOf(name)] || serverValue(config, name));
    return /[1-9:]/.test(String(text ?? ""));
  });
}
