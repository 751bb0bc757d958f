/** `--bootstrap DIR`: derives the paths and the first config file from flags and environment. */
import { existsSync } from "node:fs";
import path from "node:path";
import type { Telemetry } from "../../engine/ports/telemetry.ts";
import { expandHome, expandStoreUrl } from "../../platform/home-directory.ts";
import { withoutSecrets, withoutToken } from "../../platform/text.ts";
import type { BootstrapFiles, BootstrapStore } from "../../server/node/bootstrap.ts";
import { placeOf } from "../auth/bundle-places.ts";
import { loadConfig } from "../connection/config-file.ts";
import { blobSettingsOf } from "../store/blob-settings.ts";
import { listenAddressOf } from "./listener-options.ts";
import { configText, readers, readSettings, type SettingValues } from "./settings.ts";

export interface BootstrapInput {
  readonly directory: string;
  /** The path of the config file, if a flag or the environment names one. */
  readonly config: string | undefined;
  /** The settings from flags and environment, without those of a config file. */
  readonly provided: SettingValues;
  /** `LOCKD_CONFIG_DIR` is set here to the directory, unless it is set already. */
  readonly env: NodeJS.ProcessEnv;
  readonly nowMs: number;
  readonly telemetry: Telemetry;
}

/** @throws UsageError, invalid_bundle, invalid_store, file_unwritable */
export async function bootstrap(input: BootstrapInput): Promise<BootstrapFiles> {
  const { provided, env, nowMs, telemetry } = input;
  const files = filesOf(input);
  const { parseStoreUrl } = await import("../../storage/store-url.ts");
  // A mistyped store must not end up in the file.
  const store = provided.store.text.trim();
  if (store !== "") parseStoreUrl(expandStoreUrl(store, env));
  const text = configText({
    // A SAS token is a secret, and has to be provided again at each start.
    store: withoutToken(store) || "mem://",
    ...(existsSync(files.config) ? {} : addressOf(provided)),
    bundle: files.server,
    "denylist-path": files.denylist,
    "tc-client-bundle": files.tcClient,
  });
  const { bootstrapNode } = await import("../../server/node/bootstrap.ts");
  await bootstrapNode({
    files,
    configText: text,
    store: () => storeOf(files, input),
    nowMs,
    telemetry,
  });
  env.LOCKD_CONFIG_DIR ||= path.dirname(files.ca);
  return files;
}

function filesOf({ directory: named, config, env }: BootstrapInput): BootstrapFiles {
  const directory = placeOf(named, "--bootstrap", env);
  const at = (name: string): string => path.join(directory, name);
  // A new config file must not shadow one that the server would read anyway.
  const defaults = env.LOCKD_CONFIG_DIR ? placeOf(undefined, "config.yaml", env) : "";
  const found = existsSync(defaults) ? defaults : at("config.yaml");
  return {
    ca: at("ca.pem"),
    server: at("server.pem"),
    client: at("client.pem"),
    tcClient: at("tc-client.pem"),
    denylist: at("server.denylist"),
    config: config === undefined ? found : path.resolve(expandHome(config, env)),
  };
}

/** The store that the server will use; an existing config file may name it. */
async function storeOf(
  files: BootstrapFiles,
  { provided, env }: BootstrapInput,
): Promise<BootstrapStore | undefined> {
  const none = { path: undefined, values: {} };
  const config = existsSync(files.config) ? await loadConfig(files.config, env) : none;
  const explicit = Object.entries(provided).filter(([, { source }]) => source !== "default");
  const flags = Object.fromEntries(explicit.map(([name, { text }]) => [name, text]));
  const settings = readSettings({ flags, env, config });
  const store = settings.store.text.trim();
  if (store === "") return undefined;
  const blobs = blobSettingsOf(settings, env);
  return { url: expandStoreUrl(store, env), label: withoutSecrets(store), blobs };
}

/** The listener's settings are saved, so that a later start without flags uses this address. */
function addressOf(provided: SettingValues) {
  const { text, isOn } = readers(provided);
  const listen = listenAddressOf(provided, true);
  const defaults = {
    "listen-proto": listen.proto,
    ...(isOn("disable-mtls") && { "disable-mtls": "true" }),
  };
  if (listen.proto === "unix") return { ...defaults, listen: path.resolve(listen.path) };
  return listen.port === 0 ? defaults : { ...defaults, listen: text("listen") };
}
