/**
 * Where traces go and how they are sampled, from `otlp-endpoint` and OpenTelemetry's standard
 * variables. Those may be set for another program, so a bad value gets a warning and never stops
 * the server. No warning quotes a value, which may hold a secret.
 */

import { orUndefined } from "../../../api/or-undefined.ts";
import { readSmallFile } from "../../../platform/files/small-file.ts";
import type { Telemetry } from "../../../ports/telemetry.ts";
import type { OtlpEndpoint, Sampling, TracingSettings } from "../../../ports/tracing-settings.ts";
import { parseOtlpEndpoint } from "./otlp-endpoint.ts";

const timeoutMsDefault = 10_000;

type Ignore = (variable: string, reason: string) => undefined;

/** `own` is lockd's setting, which wins; "off" if it was given as empty. */
export function tracingSettingsOf(
  own: OtlpEndpoint | "off" | undefined,
  env: NodeJS.ProcessEnv,
): TracingSettings {
  const ignored: { variable: string; reason: string }[] = [];
  const ignore: Ignore = (variable, reason) => void ignored.push({ variable, reason });
  const target = own === "off" ? undefined : (own ?? endpointOf(env, ignore));
  const isProtobuf = wordOf(exporterOption(env, "PROTOCOL").text) === "http/protobuf";
  const endpoint: OtlpEndpoint | undefined =
    isProtobuf && target?.protocol === "http" ? { ...target, protocol: "http/protobuf" } : target;
  const off = endpoint && switchedOffBy(env);
  if (off !== undefined) ignore(off, "otlp-endpoint is set, so tracing stays on");
  const used = endpoint === undefined ? {} : env;
  checkSdkOptions(used, ignore);
  const timeoutMs = timeoutOf(used, ignore);
  return { endpoint, sampling: samplingOf(used, ignore), timeoutMs, ignored };
}

/** Logs the variables that are ignored, whether tracing is on or off. */
export function warnOfIgnoredVariables({ ignored }: TracingSettings, telemetry: Telemetry): void {
  for (const fields of ignored) {
    telemetry.warn("observability.telemetry.exporter", "telemetry.variable.ignored", fields);
  }
}

function wordOf(text: string | undefined): string {
  return text?.trim().toLowerCase() ?? "";
}

function switchedOffBy(env: NodeJS.ProcessEnv): string | undefined {
  if (wordOf(env.OTEL_SDK_DISABLED) === "true") return "OTEL_SDK_DISABLED";
  return wordOf(env.OTEL_TRACES_EXPORTER) === "none" ? "OTEL_TRACES_EXPORTER" : undefined;
}

/** An option of the exporter: the variable for traces if it is set, or that for all signals. */
function exporterOption(env: NodeJS.ProcessEnv, name: string) {
  const forTraces = `OTEL_EXPORTER_OTLP_TRACES_${name}`;
  const isForTraces = wordOf(env[forTraces]) !== "";
  const variable = isForTraces ? forTraces : `OTEL_EXPORTER_OTLP_${name}`;
  return { variable, isForTraces, text: env[variable]?.trim() ?? "" };
}

function endpointOf(env: NodeJS.ProcessEnv, ignore: Ignore): OtlpEndpoint | undefined {
  const { variable, isForTraces, text } = exporterOption(env, "ENDPOINT");
  if (text === "" || switchedOffBy(env) !== undefined) return undefined;
  const exporters = (env.OTEL_TRACES_EXPORTER?.trim() || "otlp").split(",").map(wordOf);
  if (!exporters.includes("otlp")) {
    return ignore("OTEL_TRACES_EXPORTER", "only otlp and none are supported, so tracing is off");
  }
  const protocol = exporterOption(env, "PROTOCOL");
  const isGrpc = wordOf(protocol.text) === "grpc";
  const isInsecure = wordOf(exporterOption(env, "INSECURE").text) === "true";
  // Unlike in `otlp-endpoint`, an address without a scheme means TLS, and a URL gets no port.
  const isBare = isGrpc && !text.includes("://");
  const bare = isBare ? parseOtlpEndpoint(`${isInsecure ? "grpc" : "grpcs"}://${text}`) : undefined;
  const url = URL.parse(bare?.url ?? text);
  if (url === null || !/^https?:$/.test(url.protocol)) {
    return ignore(variable, "it is not a URL such as http://collector:4318, so tracing is off");
  }
  if (isGrpc) return { protocol: "grpc", url: url.origin };
  if (!["", "http/json", "http/protobuf"].includes(wordOf(protocol.text))) {
    ignore(protocol.variable, "it is not grpc, http/protobuf or http/json; using http/json");
  }
  if (!isForTraces) url.pathname = url.pathname.replace(/\/?$/, "/v1/traces");
  return { protocol: "http", url: url.href };
}

/** The SDK reads these itself, and is silent about those that it cannot use. */
function checkSdkOptions(env: NodeJS.ProcessEnv, ignore: Ignore): void {
  for (const name of ["CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"]) {
    const { variable, text } = exporterOption(env, name);
    if (text && !orUndefined(() => readSmallFile(text)))
      ignore(variable, "its file cannot be read");
  }
  const { variable, text } = exporterOption(env, "COMPRESSION");
  if (!["", "none", "gzip"].includes(text)) ignore(variable, "it is not gzip or none");
}

function timeoutOf(env: NodeJS.ProcessEnv, ignore: Ignore): number {
  const { variable, text } = exporterOption(env, "TIMEOUT");
  if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
  if (text) ignore(variable, `it is not a number of milliseconds; using ${timeoutMsDefault}`);
  return timeoutMsDefault;
}

function samplingOf(env: NodeJS.ProcessEnv, ignore: Ignore): Sampling {
  const name = wordOf(env.OTEL_TRACES_SAMPLER) || "parentbased_always_on";
  const [, parent, root] = /^(parentbased_)?(always_on|always_off|traceidratio)$/.exec(name) ?? [];
  if (root === undefined) {
    const known = "always_on, always_off and traceidratio, also after parentbased_";
    ignore("OTEL_TRACES_SAMPLER", `only ${known}, are supported; using parentbased_always_on`);
    return { ratio: 1, followsParent: true };
  }
  const followsParent = parent !== undefined;
  if (root !== "traceidratio") return { ratio: root === "always_on" ? 1 : 0, followsParent };
  const ratio = Number(wordOf(env.OTEL_TRACES_SAMPLER_ARG) || 1);
  if (ratio >= 0 && ratio <= 1) return { ratio, followsParent };
  ignore("OTEL_TRACES_SAMPLER_ARG", "it is not a number from 0 to 1; using 1");
  return { ratio: 1, followsParent };
}
