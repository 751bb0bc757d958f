/**
 * Where traces go and how they are sampled, from `otlp-endpoint` and OpenTelemetry's standard
 * variables. Those may be set for another program, so a bad value gets a warning and never stops
 * the server. No warning quotes a value, which may hold a secret.
 */
import { type OtlpEndpoint, parseOtlpEndpoint } from "./otlp-endpoint.ts";

export interface Sampling {
  /** The share of traces that is recorded, from 0 to 1. */
  readonly ratio: number;
  /** Whether a caller's `traceparent` header decides instead of the ratio. */
  readonly followsParent: boolean;
}

export interface TracingSettings {
  /** Undefined: tracing is off. */
  readonly endpoint: OtlpEndpoint | undefined;
  readonly sampling: Sampling;
  /** The variables that are ignored, and why. */
  readonly ignored: readonly { readonly variable: string; readonly reason: string }[];
}

type Ignore = (variable: string, reason: string) => undefined;

/** `own` is lockd's setting, which wins; "off" if it was given as empty. */
export function tracingSettingsOf(
  own: OtlpEndpoint | "off" | undefined,
  env: NodeJS.ProcessEnv,
): TracingSettings {
  const ignored: { variable: string; reason: string }[] = [];
  const ignore: Ignore = (variable, reason) => void ignored.push({ variable, reason });
  const endpoint = own === "off" ? undefined : (own ?? endpointOf(env, ignore));
  const off = endpoint && switchedOffBy(env);
  if (off !== undefined) ignore(off, "otlp-endpoint is set, so tracing stays on");
  return { endpoint, sampling: samplingOf(endpoint === undefined ? {} : env, ignore), ignored };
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
  if (!["", "http/json"].includes(wordOf(protocol.text))) {
    ignore(protocol.variable, "only grpc and http/json are supported; spans are sent as http/json");
  }
  if (!isForTraces) url.pathname = url.pathname.replace(/\/?$/, "/v1/traces");
  return { protocol: "http", url: url.href };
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
