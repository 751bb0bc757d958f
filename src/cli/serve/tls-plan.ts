/** Whether the server speaks mutual TLS, and from which files. */
import { lstatSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { expandPath, readBundleFile } from "../../security/bundle-file.ts";
import { defaultServerBundle, knownConfigDirectory } from "../connection/config-file.ts";
import { readers, type SettingName, type SettingValues } from "./settings.ts";

export type TlsPlan = NonNullable<ReturnType<typeof tlsPlan>>;

/** Undefined for plain HTTP. @throws UsageError, invalid_bundle */
export function tlsPlan(settings: SettingValues, env: NodeJS.ProcessEnv) {
  const { text, whole, isOn } = readers(settings);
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
    return undefined;
  }
  return {
    bundlePath,
    denylistPath: named("denylist-path"),
    trustDirectory: named("tc-trust-dir") ?? (directory && path.join(directory, "tc-trust.d")),
    streamsMax,
    rules,
  };
}

/** The named bundle, else the one in its default place. @throws invalid_bundle if it is missing */
export function serverBundlePath(settings: SettingValues, env: NodeJS.ProcessEnv) {
  const named = readers(settings).text("bundle");
  if (named !== "") {
    const file = expandPath(named, env);
    readBundleFile(file, "server");
    return file;
  }
  const usual = defaultServerBundle(env);
  // A dangling link counts: it must be an error, not a server without TLS.
  return usual && orUndefined(() => lstatSync(usual)) !== undefined ? usual : undefined;
}

/** Only a server that asks for certificates is open to other machines by default. */
export function usualListen(hasTls: boolean): string {
  return hasTls ? ":9341" : "127.0.0.1:9341";
}

/** The address that a server started with these settings takes when none is given. */
export function usualListenFor(settings: SettingValues, env: NodeJS.ProcessEnv): string {
  return usualListen(orUndefined(() => tlsPlan(settings, env)) !== undefined);
}
