/**
 * `--bootstrap DIR`: makes the files that a first server needs. Each is written whole, after those
 * it depends on, and none is ever replaced; so a run that was killed is finished by the next.
 */
import { existsSync } from "node:fs";
import path from "node:path";
import { UsageError } from "../../api/usage-error.ts";
import type { Telemetry } from "../../engine/ports/telemetry.ts";
import { expandHome, expandStoreUrl } from "../../platform/home-directory.ts";
import { replaceFile, writing } from "../../platform/replace-file.ts";
import { withoutSecrets, withoutToken } from "../../platform/text.ts";
import { claimsFrom } from "../../security/claims.ts";
import { placeOf } from "../auth/bundle-places.ts";
import { bundleProblems } from "../auth/bundle-problems.ts";
import { familyOf, readCa } from "../auth/read-bundle.ts";
import { changeBundlesIn } from "../auth/save-bundle.ts";
import { loadConfig } from "../connection/config-file.ts";
import { blobSettingsOf } from "../store/blob-settings.ts";
import { listenAddressOf } from "./listener-options.ts";
import { configText, readers, readSettings, type SettingValues } from "./settings.ts";

export interface BootstrapInput {
  readonly directory: string;
  /** Named by flag or environment. */
  readonly config: string | undefined;
  /** From flags and environment, without a config file. */
  readonly given: SettingValues;
  /** Gets `LOCKD_CONFIG_DIR`, unless it has one. */
  readonly env: NodeJS.ProcessEnv;
  readonly nowMs: number;
  readonly telemetry: Telemetry;
}

export type BootstrapFiles = ReturnType<typeof filesOf>;

const sys = "cli.bootstrap";
const yearMs = 8760 * 3_600_000;

function filesOf({ directory: given, config, env }: BootstrapInput) {
  const directory = placeOf(given, "--bootstrap", env);
  const at = (name: string): string => path.join(directory, name);
  // A config file that the server would read anyway is not shadowed by a new one.
  const usual = env.LOCKD_CONFIG_DIR ? placeOf(undefined, "config.yaml", env) : "";
  const found = existsSync(usual) ? usual : at("config.yaml");
  return {
    ca: at("ca.pem"),
    server: at("server.pem"),
    client: at("client.pem"),
    tcClient: at("tc-client.pem"),
    denylist: at("server.denylist"),
    config: config === undefined ? found : path.resolve(expandHome(config, env)),
  };
}

/** @throws UsageError, invalid_bundle, invalid_store, file_unwritable */
export async function bootstrap(input: BootstrapInput): Promise<BootstrapFiles> {
  const { env, nowMs, telemetry } = input;
  const files = filesOf(input);
  const directory = path.dirname(files.ca);
  const { parseStoreUrl } = await import("../../storage/store-url.ts");
  // A mistyped store must not end up in the file.
  const store = input.given.store.text.trim() || undefined;
  if (store !== undefined) parseStoreUrl(expandStoreUrl(store, env));
  if (missing(files).includes("ca")) await refuseEncrypted(files, input);
  // With nothing to make, the directory may be read-only.
  if (missing(files).length > 0) {
    const makers = await makersOf(files, input);
    await changeBundlesIn(directory, async () => {
      for (const name of missing(files)) {
        await makers[name](files[name]);
        telemetry.info(sys, "bootstrap.created", { path: files[name] });
      }
    });
  }
  env.LOCKD_CONFIG_DIR ||= directory;
  for (const file of [files.ca, files.server, files.client, files.tcClient].filter(existsSync)) {
    for (const { text, fix } of bundleProblems(file, familyOf(file), { nowMs })) {
      telemetry.warn(sys, "bootstrap.bundle_problem", { path: file, problem: text, fix });
    }
  }
  return files;
}

/**
 * A server bundle without its CA means that the CA is kept elsewhere. Clients of a new CA would be
 * refused by that server, so none are made.
 */
function missing(files: BootstrapFiles): (keyof BootstrapFiles)[] {
  const canIssue = existsSync(files.ca) || !existsSync(files.server);
  const bundles = canIssue ? (["ca", "server", "client", "tcClient"] as const) : [];
  return ([...bundles, "denylist", "config"] as const).filter((name) => !existsSync(files[name]));
}

/** A new CA comes with a new storage key, and would pass for the one that is lost. */
async function refuseEncrypted(
  files: BootstrapFiles,
  { given, env }: BootstrapInput,
): Promise<void> {
  const none = { path: undefined, values: {} };
  const config = existsSync(files.config) ? await loadConfig(files.config, env) : none;
  const typed = Object.entries(given).filter(([, { source }]) => source !== "default");
  const flags = Object.fromEntries(typed.map(([name, { text }]) => [name, text]));
  const settings = readSettings({ flags, env, config });
  const store = settings.store.text.trim();
  if (store === "") return;
  const { storeEncryption } = await import("../../storage/open.ts");
  const log = { settings: blobSettingsOf(settings, env) };
  const keyIds = (await storeEncryption(expandStoreUrl(store, env), log))?.keyIds;
  // Another server that starts at the same time may have made both the CA and the store.
  if (keyIds === undefined || existsSync(files.ca)) return;
  throw new UsageError(
    `${withoutSecrets(store)} is encrypted with the storage key ${keyIds.join(" and ")}, which a ` +
      `new CA would not have, so none is made; put ${files.ca} back from your backup, or serve ` +
      "another store",
  );
}

/** How to reach the server, so that a later start without flags opens no other address. */
function addressOf(given: SettingValues) {
  const { text, isOn } = readers(given);
  const listen = listenAddressOf(given, true);
  const usual = {
    "listen-proto": listen.proto,
    ...(isOn("disable-mtls") && { "disable-mtls": "true" }),
  };
  if (listen.proto === "unix") return { ...usual, listen: path.resolve(listen.path) };
  return listen.port === 0 ? usual : { ...usual, listen: text("listen") };
}

async function makersOf(files: BootstrapFiles, { given, nowMs }: BootstrapInput) {
  const { writeCa, writeClient, writeServer } = await import("../auth/new-bundles.ts");
  const { makeDirectory } = await import("../../storage/make-directory.ts");
  const terms = (commonName: string, years: number) => ({
    commonName,
    nowMs,
    validForMs: years * yearMs,
  });
  const claims = claimsFrom([["default", "rw"]]);
  const ca = () => readCa(files.ca);
  const settings = {
    // Like a key, a token is given anew at each start.
    store: withoutToken(given.store.text.trim()) || "mem://",
    ...(existsSync(files.config) ? {} : addressOf(given)),
    bundle: files.server,
    "denylist-path": files.denylist,
    "tc-client-bundle": files.tcClient,
  };
  return {
    ca: (file: string) => writeCa(file, terms("lockd-root", 10)),
    server: (file: string) =>
      writeServer(file, ca(), { ...terms("lockd-anywhere", 2), hosts: ["*"] }),
    client: (file: string) => writeClient(file, ca(), { ...terms("lockd-client", 1), claims }),
    tcClient: (file: string) => writeClient(file, ca(), terms("lockd-tc-client", 1)),
    denylist: (file: string) => replaceFile(file, "", { durable: true }),
    async config(file: string) {
      await writing(file, () => makeDirectory(path.dirname(file), 0o700, "owner"));
      await replaceFile(file, configText(settings), { durable: true });
    },
  };
}
