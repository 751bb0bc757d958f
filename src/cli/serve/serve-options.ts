/**
 * Validates the settings and turns them into the server's options. This file puts the core and the
 * features together: islands and tracing read their own settings.
 */

import { UsageError } from "../../api/usage-error.ts";
import { islandSettingsOf } from "../../features/islands/cli/island-settings.ts";
import { parseOtlpEndpoint } from "../../features/telemetry/platform/otlp-endpoint.ts";
import { tracingSettingsOf } from "../../features/telemetry/platform/tracing-settings.ts";
import { type LogLevel, parseLogLevel } from "../../platform/telemetry.ts";
import { parseSize } from "../../platform/values.ts";
import type { OtlpEndpoint } from "../../ports/tracing-settings.ts";
import type { EngineSettings, NodeOptions } from "../../server/node/options.ts";
import { blobSettingsOf } from "../store/blob-settings.ts";
import { encryptionOptionsOf } from "../store/encryption-options.ts";
import { haOptionsOf } from "./ha-options.ts";
import {
  certificateOptionsOf,
  isLoopback,
  listenAddressOf,
  metricsAddressOf,
  oneOf,
  serverBundlePath,
} from "./listener-options.ts";
import { protectionOptionsOf } from "./protection-options.ts";
import {
  requiredStoreUrl,
  type SettingName,
  type SettingValues,
  settingReaders,
} from "./settings.ts";

export interface ServeOptions extends NodeOptions {
  readonly logLevel: LogLevel;
}

/** With `isPlain`, TLS is off even if a bundle exists. @throws UsageError naming the setting */
export function serveOptionsOf(
  settings: SettingValues,
  env: NodeJS.ProcessEnv,
  { isPlain = false, isRestored = false } = {},
): ServeOptions {
  const { text, ms, whole, isOn } = settingReaders(settings);
  const storeUrl = requiredStoreUrl(settings, env);
  const engineSettings = engineSettingsOf(settings);
  checkUnused(settings);
  const profilingMetrics = isOn("enable-profiling-metrics");
  if (profilingMetrics && text("metrics-listen") === "") {
    throw new UsageError("enable-profiling-metrics needs metrics-listen");
  }
  const tls = isPlain ? undefined : certificateOptionsOf(settings, env);
  const listen = listenAddressOf(settings, tls !== undefined);
  const queues = queueSettingsOf(settings, storeUrl);
  const protection = (isPlainLoopback: boolean) =>
    protectionOptionsOf(settings, { isPlainLoopback, consumersMax: queues.consumersMax });
  return {
    storeUrl,
    encryption: encryptionOptionsOf(settings, env, serverBundlePath(settings, env)),
    ha: haOptionsOf(settings, storeUrl),
    island: islandSettingsOf(settings, env, { hasTls: tls !== undefined, isRestored }),
    blobs: blobSettingsOf(settings, env),
    listen,
    tls,
    ...protection(tls === undefined && listen.proto !== "unix" && isLoopback(listen.host)),
    // Local clients are treated the same whether or not the listener also accepts remote ones.
    sparesLoopback: protection(true).guard === undefined,
    defaultNamespace: text("default-namespace"),
    engine: { ...engineSettings, queues },
    drainGraceMs: ms("drain-grace"),
    shutdownTimeoutMs: ms("shutdown-timeout"),
    bodyIdleTimeoutMs: text("body-idle-timeout") === "" ? undefined : ms("body-idle-timeout"),
    sweep: {
      intervalMs: ms("sweeper-interval"),
      idleMsMin: ms("idle-sweep-grace"),
      opsMax: whole("idle-sweep-max-ops", 0),
      runtimeMsMax: ms("idle-sweep-max-runtime"),
    },
    logLevel: logLevelOf(text("log-level")),
    metricsListen: metricsAddressOf(text("metrics-listen")),
    profilingMetrics,
    tracing: tracingSettingsOf(otlpEndpointOf(settings), env),
  };
}

function engineSettingsOf(settings: SettingValues): EngineSettings {
  const { text, ms } = settingReaders(settings);
  const wholeSeconds = (name: SettingName): number => Math.max(1, Math.ceil(ms(name) / 1000));
  const defaultTtlSeconds = wholeSeconds("default-ttl");
  const maxTtlSeconds = wholeSeconds("max-ttl");
  if (maxTtlSeconds < defaultTtlSeconds) {
    throw new UsageError(`max-ttl ${text("max-ttl")} is below default-ttl ${text("default-ttl")}`);
  }
  return {
    jsonBytesMax: parseSize(text("json-max"), "json-max"),
    attachmentBytesMax: parseSize(text("attachment-max"), "attachment-max"),
    defaultTtlSeconds,
    maxTtlSeconds,
    acquireBlockSeconds: wholeSeconds("acquire-block"),
    transactions: {
      retentionSeconds: wholeSeconds("tc-decision-retention"),
      // Unless set explicitly, replays run at least as often as the sweeper.
      replayIntervalMs:
        settings["txn-replay-interval"].source === "default"
          ? Math.min(ms("txn-replay-interval"), ms("sweeper-interval"))
          : ms("txn-replay-interval"),
    },
  };
}

function logLevelOf(text: string) {
  const level = parseLogLevel(text);
  if (level !== undefined) return level;
  const known = "trace, debug, info, warn, error, fatal or none";
  throw new UsageError(`log-level "${text}" must be ${known}`);
}

/** An idle consumer costs memory but no CPU, so the default does not depend on the processors. */
const consumersMaxDefault = 10_000;

function queueSettingsOf(settings: SettingValues, storeUrl: string) {
  const { ms, whole, isOn } = settingReaders(settings);
  return {
    consumersMax: whole("queue-max-consumers", 0) || consumersMaxDefault,
    pollMs: Math.max(1, ms("queue-poll-interval")),
    pollJitterMs: ms("queue-poll-jitter"),
    safetyPollMs: Math.max(1, ms("queue-resilient-poll-interval")),
    pageSize: whole("queue-list-page-size", 1),
    usesWatch: storeUrl.startsWith("mem:")
      ? !isOn("disable-mem-queue-watch")
      : isOn("disk-queue-watch"),
  };
}

/** Validates settings that have no effect, or that apply only to the other kind of store. */
function checkUnused(settings: SettingValues): void {
  const { text, ms, whole, isOn } = settingReaders(settings);
  oneOf("json-util", text("json-util"), ["lockd", "jsonv2", "stdlib"]);
  parseSize(text("payload-spool-mem"), "payload-spool-mem");
  ms("queue-decision-cache-ttl");
  ms("queue-decision-apply-timeout");
  whole("queue-decision-max-apply", 0);
  isOn("disk-queue-watch");
  isOn("disable-mem-queue-watch");
}

function otlpEndpointOf(settings: SettingValues): OtlpEndpoint | "off" | undefined {
  const text = settingReaders(settings).text("otlp-endpoint");
  if (text === "") return settings["otlp-endpoint"].source === "flag" ? "off" : undefined;
  const endpoint = parseOtlpEndpoint(text);
  if (endpoint !== undefined) return endpoint;
  throw new UsageError(
    // The value is not quoted: a collector's URL may hold a token anywhere.
    "otlp-endpoint must be http(s)://host:4318 (OTLP over HTTP), or host:4317 or " +
      "grpc(s)://host:4317 (OTLP over gRPC)",
  );
}
