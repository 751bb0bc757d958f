/** Validates where the server listens, whether it uses mutual TLS, and with which files. */

import { lstatSync } from "node:fs";
import { isIPv4 } from "node:net";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { UsageError } from "../../api/usage-error.ts";
import { defaultServerBundle, knownConfigDirectory } from "../../platform/files/home-directory.ts";
import { expandPath, readBundleFile } from "../../security/bundle-file.ts";
import type { ListenerAddress } from "../../server/listener.ts";
import type { CertificateOptions } from "../../server/node/options.ts";
import { namedServerBundle } from "../auth/bundle-paths.ts";
import { keyFileOf } from "../store/encryption-options.ts";
import { type SettingName, type SettingValues, settingReaders } from "./settings.ts";

/** Undefined for plain HTTP. @throws UsageError, invalid_bundle */
export function certificateOptionsOf(
  settings: SettingValues,
  env: NodeJS.ProcessEnv,
): CertificateOptions | undefined {
  const { text, whole, isOn } = settingReaders(settings);
  const directory = knownConfigDirectory(env);
  const named = (name: SettingName) =>
    text(name) === "" ? undefined : expandPath(text(name), env);
  const streamsMax = whole("http2-max-concurrent-streams", 0);
  const rules = {
    tcAllowDefaultCa: isOn("tc-allow-default-ca"),
    tcRequireSpiffe: isOn("tc-require-spiffe"),
    tcDisableAuth: isOn("tc-disable-auth"),
  };
  const bundlePath = serverBundlePath(settings, env);
  if (isOn("disable-mtls") || text("listen-proto") === "unix" || bundlePath === undefined) {
    if (text("rights-file") === "") return undefined;
    const problem = "without mutual TLS every client has all rights";
    throw new UsageError(`--rights-file has no effect: ${problem}; unset it, or serve with TLS`);
  }
  return {
    bundlePath,
    denylistPath: named("denylist-path"),
    rightsPath: named("rights-file"),
    storageKeyPath: keyFileOf(env, text("storage-key-file")),
    trustDirectory: named("tc-trust-dir") ?? (directory && path.join(directory, "tc-trust.d")),
    streamsMax,
    rules,
  };
}

/** The bundle from the settings, or else the default one. @throws invalid_bundle if missing */
export function serverBundlePath(settings: SettingValues, env: NodeJS.ProcessEnv) {
  const file = namedServerBundle(settings, env);
  if (file !== undefined) {
    readBundleFile(file, "server");
    return file;
  }
  const defaultPath = defaultServerBundle(env);
  // A dangling link counts: it must be an error, not a server without TLS.
  return defaultPath && orUndefined(() => lstatSync(defaultPath)) !== undefined
    ? defaultPath
    : undefined;
}

/** Only a server that asks for certificates is open to other machines by default. */
function defaultListen(hasTls: boolean): string {
  return hasTls ? ":9341" : "127.0.0.1:9341";
}

/** The default listen address of a server with these settings. */
export function defaultListenFor(settings: SettingValues, env: NodeJS.ProcessEnv): string {
  return defaultListen(orUndefined(() => certificateOptionsOf(settings, env)) !== undefined);
}

export function listenAddressOf(settings: SettingValues, hasTls: boolean): ListenerAddress {
  const { text, isOn } = settingReaders(settings);
  const listen = text("listen") || defaultListen(hasTls);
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
        "one with 'lockd serve --bootstrap DIR', name one with --bundle or --tls-cert, or say " +
        "--disable-mtls to use plain HTTP there",
    );
  }
  return { proto, host, port };
}

/** Metrics always use plain HTTP, so a non-loopback address needs no `--disable-mtls`. */
export function metricsAddressOf(listen: string): ListenerAddress | undefined {
  if (listen === "") return undefined;
  return { proto: "tcp", ...hostAndPort(listen, "metrics-listen", "127.0.0.1:9342") };
}

export function hostAndPort(text: string, what: string, example: string) {
  const match = /^(?:\[([^\]]*)\]|([^:]*)):(\d{1,5})$/.exec(text);
  const port = Number(match?.[3]);
  if (match === null || port > 65_535) {
    const isPath = what === "listen" && /^(unix:|\/|\.)/.test(text);
    const socket = isPath ? "; for a socket say --listen-proto unix --listen /run/lockd.sock" : "";
    throw new UsageError(`${what} "${text}" must be host:port, for example ${example}${socket}`);
  }
  return { host: match[1] ?? match[2] ?? "", port };
}

export function isLoopback(host: string): boolean {
  if (host === "localhost" || host === "::1") return true;
  return isIPv4(host) && host.startsWith("127.");
}

export function oneOf<const Word extends string>(
  name: SettingName,
  text: string,
  words: readonly Word[],
): Word {
  const found = words.find((word) => word === text);
  if (found !== undefined) return found;
  throw new UsageError(`${name} "${text}" must be one of ${words.join(", ")}`);
}
