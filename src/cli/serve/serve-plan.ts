/** Validates the settings and turns them into the server's options. */

import { isIPv4 } from "node:net";
import { type OtlpEndpoint, parseOtlpEndpoint } from "../../platform/otlp/otlp-endpoint.ts";
import { parseLogLevel } from "../../platform/telemetry.ts";
import type { ListenerAddress } from "../../server/listener.ts";
import { blobSettingsOf } from "../store/blob-settings.ts";
import { UsageError } from "../usage-error.ts";
import { parseSize } from "../values.ts";
import { encryptionPlan } from "./encryption-plan.ts";
import { haPlan } from "./ha-plan.ts";
import { islandPlan } from "./island-plan.ts";
import { protectionPlan } from "./protection-plan.ts";
import { givenStore, readers, type SettingName, type SettingValues } from "./settings.ts";
import { serverBundlePath, tlsPlan, usualListen } from "./tls-plan.ts";

export type ListenPlan = ListenerAddress;

export type ServePlan = ReturnType<typeof servePlan>;

/** With `isPlain`, bundles are not even looked for. @throws UsageError naming the setting */
export function servePlan(
  settings: SettingValues,
  env: NodeJS.ProcessEnv,
  { isPlain = false, isRestored = false } = {},
) {
  const { text, ms, whole, isOn } = readers(settings);
  const wholeSeconds = (name: SettingName): number => Math.max(1, Math.ceil(ms(name) / 1000));
  const storeUrl = givenStore(settings, env);
  const defaultTtlSeconds = wholeSeconds("default-ttl");
  const maxTtlSeconds = wholeSeconds("max-ttl");
  if (maxTtlSeconds < defaultTtlSeconds) {
    throw new UsageError(`max-ttl ${text("max-ttl")} is below default-ttl ${text("default-ttl")}`);
  }
  checkUnused(settings);
  const profilingMetrics = isOn("enable-profiling-metrics");
  if (profilingMetrics && text("metrics-listen") === "") {
    throw new UsageError("enable-profiling-metrics needs metrics-listen");
  }
  const tls = isPlain ? undefined : tlsPlan(settings, env);
  const listen = listenPlan(settings, tls !== undefined);
  const queues = queuesPlan(settings, storeUrl);
  const protection = (isPlainLoopback: boolean) =>
    protectionPlan(settings, { isPlainLoopback, consumersMax: queues.consumersMax });
  return {
    storeUrl,
    encryption: encryptionPlan(settings, env, serverBundlePath(settings, env)),
    ha: haPlan(settings),
    /** Undefined: transactions stay on this store. */
    island: islandPlan(settings, env, { hasTls: tls !== undefined, isRestored }),
    blobs: blobSettingsOf(settings, env),
    listen,
    /** Undefined: plain HTTP. */
    tls,
    ...protection(tls === undefined && listen.proto !== "unix" && isLoopback(listen.host)),
    /** Local programs fare the same whether or not a plain listener also takes remote ones. */
    sparesLoopback: protection(true).guard === undefined,
    defaultNamespace: text("default-namespace"),
    jsonBytesMax: parseSize(text("json-max"), "json-max"),
    attachmentBytesMax: parseSize(text("attachment-max"), "attachment-max"),
    defaultTtlSeconds,
    maxTtlSeconds,
    acquireBlockSeconds: wholeSeconds("acquire-block"),
    drainGraceMs: ms("drain-grace"),
    shutdownTimeoutMs: ms("shutdown-timeout"),
    bodyIdleTimeoutMs: text("body-idle-timeout") === "" ? undefined : ms("body-idle-timeout"),
    sweepIntervalMs: ms("sweeper-interval"),
    sweepGraceMs: ms("idle-sweep-grace"),
    sweepOpsMax: whole("idle-sweep-max-ops", 0),
    sweepRuntimeMsMax: ms("idle-sweep-max-runtime"),
    transactions: {
      retentionSeconds: wholeSeconds("tc-decision-retention"),
      // Unless set explicitly, replays run at least as often as the sweeper.
      replayIntervalMs:
        settings["txn-replay-interval"].source === "default"
          ? Math.min(ms("txn-replay-interval"), ms("sweeper-interval"))
          : ms("txn-replay-interval"),
    },
    logLevel: logLevelPlan(text("log-level")),
    /** Undefined: metrics are off. */
    metricsListen: metricsListenPlan(text("metrics-listen")),
    profilingMetrics,
    /** Undefined: tracing is off. */
    otlpEndpoint: otlpPlan(text("otlp-endpoint")),
    queues,
  };
}

function logLevelPlan(text: string) {
  const level = parseLogLevel(text);
  if (level !== undefined) return level;
  const known = "trace, debug, info, warn, error, fatal or none";
  throw new UsageError(`log-level "${text}" must be ${known}`);
}

/** An idle consumer costs memory but no CPU, so the default does not depend on the processors. */
const consumersMaxDefault = 10_000;

function queuesPlan(settings: SettingValues, storeUrl: string) {
  const { ms, whole, isOn } = readers(settings);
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
  const { text, ms, whole, isOn } = readers(settings);
  oneOf("json-util", text("json-util"), ["lockd", "jsonv2", "stdlib"]);
  parseSize(text("payload-spool-mem"), "payload-spool-mem");
  ms("queue-decision-cache-ttl");
  ms("queue-decision-apply-timeout");
  whole("queue-decision-max-apply", 0);
  isOn("disk-queue-watch");
  isOn("disable-mem-queue-watch");
}

function oneOf<const Word extends string>(
  name: SettingName,
  text: string,
  words: readonly Word[],
): Word {
  const found = words.find((word) => word === text);
  if (found !== undefined) return found;
  throw new UsageError(`${name} "${text}" must be one of ${words.join(", ")}`);
}

export function listenPlan(settings: SettingValues, hasTls: boolean): ListenPlan {
  const { text, isOn } = readers(settings);
  const listen = text("listen") || usualListen(hasTls);
  const protos = ["tcp", "tcp4", "tcp6", "unix"] as const;
  const proto = oneOf("listen-proto", settings["listen-proto"].text, protos);
  if (proto === "unix") {
    if (text("listen") === "") {
      throw new UsageError("listen-proto unix needs --listen PATH");
    }
    return { proto, path: listen };
  }
  const { host, port } = hostAndPort(listen, "listen", "127.0.0.1:9341");
  if (!hasTls && !isOn("disable-mtls") && !isLoopback(host)) {
    throw new UsageError(
      `listen ${listen} is reachable from other machines, and there is no server bundle: make ` +
        "one with 'lockd serve --bootstrap DIR', name one with --bundle, or say " +
        "--disable-mtls to use plain HTTP there",
    );
  }
  return { proto, host, port };
}

/** Metrics always use plain HTTP, so a non-loopback address needs no `--disable-mtls`. */
function metricsListenPlan(listen: string): ListenPlan | undefined {
  if (listen === "") return undefined;
  return { proto: "tcp", ...hostAndPort(listen, "metrics-listen", "127.0.0.1:9342") };
}

function otlpPlan(text: string): OtlpEndpoint | undefined {
  if (text === "") return undefined;
  const endpoint = parseOtlpEndpoint(text);
  if (endpoint !== undefined) return endpoint;
  throw new UsageError(
    `otlp-endpoint "${text}" must be http(s)://host:4318 (OTLP over HTTP), or host:4317 or ` +
      "grpc(s)://host:4317 (OTLP over gRPC)",
  );
}

function hostAndPort(text: string, what: string, example: string) {
  const match = /^(?:\[([^\]]*)\]|([^:]*)):(\d{1,5})$/.exec(text);
  const port = Number(match?.[3]);
  if (match === null || port > 65_535) {
    const isPath = what === "listen" && /^(unix:|\/|\.)/.test(text);
    const socket = isPath ? "; for a socket say --listen-proto unix --listen /run/lockd.sock" : "";
    throw new UsageError(`${what} "${text}" must be host:port, for example ${example}${socket}`);
  }
  return { host: match[1] ?? match[2] ?? "", port };
}

function isLoopback(host: string): boolean {
  if (host === "localhost" || host === "::1") return true;
  return isIPv4(host) && host.startsWith("127.");
}
