/** Warnings for a server that other machines are meant to reach, but cannot. */
import type { Telemetry } from "../../ports/telemetry.ts";
import { isLoopbackAddress, type ListenerAddress } from "../listener.ts";

function isLoopbackHost(host: string): boolean {
  return /(^|\.)localhost\.?$/i.test(host) || isLoopbackAddress(host);
}

function isLoopbackUrl(url = ""): boolean {
  return isLoopbackHost(URL.parse(url)?.hostname.replace(/^\[|\]$/g, "") ?? "");
}

/** Debian and Ubuntu resolve a machine's own name to 127.0.1.1. `endpoint` is the bound address. */
export function warnIfNameIsLoopback(
  listen: ListenerAddress,
  endpoint: string | undefined,
  telemetry: Telemetry,
): void {
  if (listen.proto === "unix" || isLoopbackHost(listen.host) || !isLoopbackUrl(endpoint)) return;
  telemetry.warn("server.lifecycle.init", "listen.loopback", {
    endpoint,
    problem: `${listen.host} resolves to a loopback address here, so other machines cannot connect`,
    fix: `give --listen an address that they reach, or :${listen.port} for all addresses`,
  });
}

/** Every user of a shared log must reach its owner, at the address that the log names. */
export function warnIfLocalOnly(
  endpoints: readonly (string | undefined)[],
  telemetry: Telemetry,
): void {
  const endpoint = endpoints.find((url) => url?.startsWith("unix:") || isLoopbackUrl(url));
  if (endpoint === undefined) return;
  telemetry.warn("server.lifecycle.init", "ha.loopback", {
    endpoint,
    problem: "other machines cannot use this shared log while a server on loopback owns it",
    fix: "give --listen and --self addresses that they reach, unless --self names a proxy",
  });
}
