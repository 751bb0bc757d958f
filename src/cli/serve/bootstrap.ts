/**
 * `--bootstrap DIR`: derives the paths and the first config file from flags and environment, and
 * prints how to connect.
 */

import { existsSync } from "node:fs";
import { hostname, networkInterfaces } from "node:os";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { expandHome } from "../../platform/files/home-directory.ts";
import { shellWord, withoutSecrets } from "../../platform/text.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { admissionOf, bundleProblems } from "../../security/inspect-bundle.ts";
import type { BootstrapFiles, BootstrapStore } from "../../server/node/bootstrap.ts";
import { resolveConfigPath, serverPathsIn } from "../auth/bundle-paths.ts";
import { type LoadedConfig, loadConfig } from "../connection/config-file.ts";
import { asLines } from "../output/plain-text.ts";
import { blobSettingsOf } from "../store/blob-settings.ts";
import { bootstrapConfigText } from "./bootstrap-config.ts";
import type { ConfigConflict } from "./config-conflicts.ts";
import { selfOf } from "./ha-options.ts";
import { listenAddressOf } from "./listener-options.ts";
import { serveOptionsOf } from "./serve-options.ts";
import { readSettings, requiredStoreUrl, type SettingValues } from "./settings.ts";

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
  // A missing or mistyped store, or a mistyped address, leaves no file behind.
  parseStoreUrl(requiredStoreUrl(await settingsOf(files, input), env));
  if (!existsSync(files.config)) listenAddressOf(provided, true);
  const { bootstrapNode } = await import("../../server/node/bootstrap.ts");
  await bootstrapNode({
    files,
    configText: () => checkedConfigText(files, input),
    store: () => storeOf(files, input),
    hosts: () => certifiedHosts(files, input),
    nowMs,
    telemetry,
  });
  env.LOCKD_CONFIG_DIR ||= path.dirname(files.ca);
  return files;
}

function filesOf({ directory: named, config, env }: BootstrapInput): BootstrapFiles {
  const directory = resolveConfigPath(named, "--bootstrap", env);
  const at = (name: string): string => path.join(directory, name);
  // A new config file must not shadow one that the server would read anyway.
  const defaults = env.LOCKD_CONFIG_DIR ? resolveConfigPath(undefined, "config.yaml", env) : "";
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

/** The settings that the server will use, with those of an existing config file. */
async function settingsOf(files: BootstrapFiles, { provided, env }: BootstrapInput) {
  const none = { path: undefined, values: {} };
  const config = existsSync(files.config) ? await loadConfig(files.config, env) : none;
  return settingsWith(config, provided, env);
}

/** lockd's clients need no name in the server's certificate, but curl and Python check it. */
async function certifiedHosts(files: BootstrapFiles, input: BootstrapInput): Promise<string[]> {
  const { hostsOf } = await import("../auth/new-bundle.ts");
  // A mistyped URL is refused now, because the next start would not replace the certificate.
  const self = selfOf((await settingsOf(files, input)).self.text.trim());
  // A machine may have a name that no certificate can hold, such as "(none)".
  const named = [hostname(), URL.parse(self ?? "")?.hostname ?? ""].flatMap(
    (host) => orUndefined(() => hostsOf([host.replace(/\.$/, "")])) ?? [],
  );
  return hostsOf(["*", "localhost", "127.0.0.1", "::1", ...named]);
}

async function storeOf(files: BootstrapFiles, input: BootstrapInput): Promise<BootstrapStore> {
  const { env } = input;
  const settings = await settingsOf(files, input);
  const label = withoutSecrets(settings.store.text.trim());
  return { url: requiredStoreUrl(settings, env), label, blobs: blobSettingsOf(settings, env) };
}

/** A later run does not change the file, so it gets only settings that a server accepts. */
function checkedConfigText(files: BootstrapFiles, { provided, env }: BootstrapInput): string {
  const values = {
    bundle: files.server,
    "denylist-path": files.denylist,
    "tc-client-bundle": files.tcClient,
  };
  serveOptionsOf(settingsWith({ path: files.config, values }, provided, env), env);
  return bootstrapConfigText(provided, values, env);
}

function settingsWith(config: LoadedConfig, provided: SettingValues, env: NodeJS.ProcessEnv) {
  const explicit = Object.entries(provided).filter(([, { source }]) => source !== "default");
  const flags = Object.fromEntries(explicit.map(([name, { text }]) => [name, text]));
  return readSettings({ flags, env, config });
}

/** What a bootstrapped server prints once it listens: how to connect the next machine. */
export interface ConnectHelp {
  /** As the server reports it, such as `https://[::]:9341`. */
  readonly endpoint: string;
  readonly machine: { readonly name: string; readonly address: string | undefined };
  readonly files: Pick<BootstrapFiles, "ca" | "server" | "client" | "config">;
  readonly store: string;
  /** True if the CA is on this machine. */
  readonly canInvite?: boolean;
  /** What to do first, if the server would not accept the client bundle. */
  readonly obstacle: readonly string[] | undefined;
  readonly conflicts: readonly ConfigConflict[];
}

export function connectHelpText(help: ConnectHelp): string {
  const { files, store, conflicts } = help;
  const keyFile = existsSync(files.ca) ? files.ca : files.server;
  const dataAdvice = /^\s*mem(ory)?:/i.test(store)
    ? [
        "Nothing is kept: the store is mem://, and is gone when this server stops.",
        `To keep it, set store in ${files.config} to a directory, such as disk:///var/lib/lockd.`,
      ]
    : [`Back up ${keyFile}: without its key an encrypted store cannot be read.`];
  const warnings = conflicts.flatMap(({ problem, fix }) => [
    `Warning: ${problem}`,
    `  fix: ${fix}`,
    "",
  ]);
  return asLines(["", ...connectLines(help), "", ...dataAdvice, "", ...warnings]);
}

function connectLines({ endpoint, machine, files, obstacle, canInvite }: ConnectHelp): string[] {
  const [, scheme, bound = "", port] = /^(https?):\/\/(.*):(\d+)$/.exec(endpoint) ?? [];
  const isEverywhere = ["", "[::]", "0.0.0.0"].includes(bound);
  const url =
    scheme === undefined ? endpoint : `${scheme}://${isEverywhere ? machine.name : bound}:${port}`;
  const command = `lockd status hello --server ${shellWord(url)}`;
  if (scheme !== "https") return ["This server asks for no certificate. Try it:", `  ${command}`];
  const first = obstacle === undefined ? [] : [...obstacle, ""];
  if (/^(127\.|\[::1\]$|localhost$)/.test(bound)) {
    return [
      ...first,
      `Only this machine can connect; for others, start with --listen :${port}. Try it:`,
      `  ${command} --bundle ${shellWord(files.client)}`,
    ];
  }
  const { address } = machine;
  const directory = `LOCKD_CONFIG_DIR=${shellWord(path.dirname(files.ca))}`;
  const invite = [
    "To connect another machine, run this here, and there the command that it prints:",
    `  ${directory} lockd tc invite --client NAME --self ${shellWord(url)}`,
  ];
  const copy = `copy ${files.client} to it, and run there:`;
  return [
    ...first,
    ...(canInvite ? [...invite, `Or ${copy}`] : [`To connect another machine, ${copy}`]),
    `  ${command} --bundle client.pem`,
    ...(isEverywhere && address !== undefined
      ? [`If the name ${machine.name} is unknown there, use ${address}.`]
      : []),
  ];
}

/** The text for this machine, with the client bundle checked against the running server's. */
export function connectHelpFor(
  files: BootstrapFiles,
  settings: SettingValues,
  endpoint: string,
  conflicts: readonly ConfigConflict[] = [],
): string {
  const places = serverPathsIn(settings, process.env);
  const admission = orUndefined(() => admissionOf(places.bundle(), places));
  const problems = bundleProblems(files.client, "client", { nowMs: Date.now(), admission });
  const failed = problems.find(({ level }) => level === "fail");
  const external = Object.values(orUndefined(networkInterfaces) ?? {})
    .flat()
    .find((one) => one?.family === "IPv4" && !one.internal);
  return connectHelpText({
    endpoint,
    machine: { name: hostname(), address: external?.address },
    files,
    store: settings.store.text,
    canInvite: existsSync(files.ca),
    conflicts,
    obstacle: failed && [failed.text, `  fix: ${failed.fix}`],
  });
}
