/** Validates the settings of the connection guard and of load shedding. */

import { UsageError } from "../../api/usage-error.ts";
import { parseDuration, parseSize } from "../../platform/values.ts";
import type { GuardLimits } from "../../server/protection/connection-guard.ts";
import type { SheddingOptions } from "../../server/protection/load-shedder.ts";
import type { Limits } from "../../server/protection/shedding-rules.ts";
import { defaultOf, type SettingName, type SettingValues, settingReaders } from "./settings.ts";

/** The default soft limit of consumers, as a share of the hard one. */
const consumerSoftShare = 0.75;

export interface ProtectedServer {
  /** It listens on a loopback address, without TLS. */
  readonly isPlainLoopback: boolean;
  readonly consumersMax: number;
}

/** `guard` and `shedding` are undefined when off. @throws UsageError naming the setting */
export function protectionOptionsOf(settings: SettingValues, server: ProtectedServer) {
  const shedding = sheddingOptionsOf(settings, server.consumersMax);
  return {
    guard: guardLimitsOf(settings, server.isPlainLoopback),
    shedding: settingReaders(settings).isOn("qrf-disabled") ? undefined : shedding,
  };
}

function guardLimitsOf(settings: SettingValues, isPlainLoopback: boolean): GuardLimits | undefined {
  const { text, whole, isOn } = settingReaders(settings);
  const limits = {
    threshold: whole("connguard-failure-threshold", 2),
    windowMs: msOrDefault(settings, "connguard-failure-window"),
    blockMs: msOrDefault(settings, "connguard-block-duration"),
    probeMs: msOrDefault(settings, "connguard-probe-timeout"),
  };
  if (!isOn("connguard-enabled")) return undefined;
  const isExplicit = isChosen(settings, "connguard-enabled");
  if (text("listen-proto") === "unix") {
    if (!isExplicit) return undefined;
    throw new UsageError(
      "connguard-enabled needs a TCP listener, as the clients of a unix socket have no address: " +
        "leave it out",
    );
  }
  // All local programs share one address, so a port check by one would lock out the others.
  return isPlainLoopback && !isExplicit ? undefined : limits;
}

function sheddingOptionsOf(settings: SettingValues, consumersMax: number): SheddingOptions {
  const { ms, whole } = settingReaders(settings);
  const delays = ["qrf-soft-delay", "qrf-engaged-delay", "qrf-recovery-delay"] as const;
  const defaultLimit = (name: SettingName): number => Number(defaultOf(name));
  const headroom = "qrf-memory-strict-headroom-percent";
  return {
    limits: limitsOf(settings, defaultLimit, consumersMax),
    chosenLimits: limitsOf(settings, () => 0, 0),
    delaysMs: { soft_arm: ms(delays[0]), engaged: ms(delays[1]), recovery: ms(delays[2]) },
    hasChosenDelays: delays.some((name) => isChosen(settings, name)),
    waitMsMax: ms("qrf-max-wait"),
    recoverySamples: whole("qrf-recovery-samples", 0) || defaultLimit("qrf-recovery-samples"),
    headroomPercent: numberOf(settings, headroom) || defaultLimit(headroom),
    sampleMs: msOrDefault(settings, "lsf-sample-interval"),
    logMs: ms("lsf-log-interval"),
  };
}

/** The limits that the operator chose; `defaultLimit` and `consumersMax` supply the others. */
function limitsOf(
  settings: SettingValues,
  defaultLimit: (name: SettingName) => number,
  consumersMax: number,
): Limits {
  const { text, whole } = settingReaders(settings);
  const both = (read: (level: "soft" | "hard") => number) => ({
    soft: read("soft"),
    hard: read("hard"),
  });
  const calls = (kind: "queue" | "queue-consumer" | "lock" | "query") =>
    both((level) => whole(`qrf-${kind}-${level}-limit`, 0));
  const bytes = (name: SettingName): number => parseSize(text(name) || "0", name);
  const offAtZero = (name: SettingName): number =>
    isChosen(settings, name) ? numberOf(settings, name) : defaultLimit(name);
  const alwaysOn = (name: SettingName): number =>
    (/^-[\d.]+$/.test(text(name)) ? 0 : offAtZero(name)) || defaultLimit(name);
  const consumers = calls("queue-consumer");
  const hard = consumers.hard || consumersMax;
  return {
    queue: capSoftLimit(calls("queue")),
    consumer: capSoftLimit({ soft: consumers.soft || Math.floor(consumerSoftShare * hard), hard }),
    lock: capSoftLimit(calls("lock")),
    query: capSoftLimit(calls("query")),
    memoryPercent: both((level) => alwaysOn(`qrf-memory-${level}-limit-percent`)),
    rssBytes: both((level) => bytes(`qrf-memory-${level}-limit`)),
    swapPercent: both((level) => offAtZero(`qrf-swap-${level}-limit-percent`)),
    swapBytes: both((level) => bytes(`qrf-swap-${level}-limit`)),
    cpuPercent: both((level) => offAtZero(`qrf-cpu-${level}-limit`)),
    loadMultiplier: both((level) => alwaysOn(`qrf-load-${level}-limit-multiplier`)),
  };
}

/** Lowers the soft limit to the hard one if it is unset or higher. */
function capSoftLimit({ soft, hard }: Limits["lock"]): Limits["lock"] {
  return { soft: hard > 0 && (soft === 0 || soft > hard) ? hard : soft, hard };
}

/**
 * True if the operator chose the value. Generated config files list every default, so a default
 * value in a file does not count.
 */
function isChosen(settings: SettingValues, name: SettingName): boolean {
  const { source, text } = settings[name];
  return source === "file" ? text.trim() !== defaultOf(name) : source !== "default";
}

function msOrDefault(settings: SettingValues, name: SettingName): number {
  return settingReaders(settings).ms(name) || parseDuration(defaultOf(name), name);
}

function numberOf(settings: SettingValues, name: SettingName): number {
  const text = settingReaders(settings).text(name);
  if (/^\d+(\.\d+)?$/.test(text)) return Number(text);
  throw new UsageError(`${name} "${text}" must be a number of at least 0, such as 80 or 2.5`);
}
