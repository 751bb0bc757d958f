/**
 * What `tc init` and `tc join TOKEN` share. They check everything before they write a file, and
 * write the config file last, so that running them again completes an interrupted run.
 */
import type { X509Certificate } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { createServer } from "node:net";
import path from "node:path";
import { printJson } from "../../../../api/json-text.ts";
import { UsageError } from "../../../../api/usage-error.ts";
import { resolveConfigPath, serverPathsIn } from "../../../../cli/auth/bundle-paths.ts";
import {
  type LoadedConfig,
  loadConfig,
  serverValue,
} from "../../../../cli/connection/config-file.ts";
import { type ConnectInput, defaultStoreUrl } from "../../../../cli/connection/mode.ts";
import { parseYaml } from "../../../../cli/input/yaml-json.ts";
import { type FormatFlags, formatOf, note, writeOut } from "../../../../cli/output/output.ts";
import { asLines } from "../../../../cli/output/plain-text.ts";
import { publicText } from "../../../../cli/serve/bootstrap-config.ts";
import { isLoopback, listenAddressOf } from "../../../../cli/serve/listener-options.ts";
import { serve } from "../../../../cli/serve/serve.ts";
import { serveOptionsOf } from "../../../../cli/serve/serve-options.ts";
import {
  flagSettings,
  readSettings,
  requiredStoreUrl,
  type SettingName,
  type SettingValues,
  settingReaders,
} from "../../../../cli/serve/settings.ts";
import { readText } from "../../../../platform/bytes/text-encoding.ts";
import { configDirectory, homeDirectory } from "../../../../platform/files/home-directory.ts";
import { replaceFile, writing } from "../../../../platform/files/replace-file.ts";
import { otherLocks, withoutSecrets } from "../../../../platform/text.ts";
import { certificatesIn } from "../../../../security/bundle.ts";
import { bundleFamilies, bundlesIn } from "../../../../security/bundle-file.ts";
import type { PemBlock } from "../../../../security/pem.ts";
import { blocksAt } from "../../../../security/save-bundle.ts";
import { rootKeysIn } from "../../../../security/storage-keys.ts";
import type { ServingNode } from "../../../../server/node/node.ts";
import type { NodeOptions } from "../../../../server/node/options.ts";
import type { ListedServer } from "../../ports/island-list.ts";
import { endpointInput } from "../cluster-servers.ts";
import { selfAt } from "./invitations.ts";

type SettingTexts = Partial<Record<SettingName, string>>;

export interface IslandSetup {
  readonly input: ConnectInput;
  readonly directory: string;
  readonly configFile: string;
  /** The config file as it was before this command. */
  readonly config: LoadedConfig;
  /** The island to which the directory already belongs. */
  readonly knownName: string | undefined;
  readonly self: string;
  /** The settings that override the config file, with their secrets. */
  readonly provided: SettingTexts;
  readonly options: Pick<NodeOptions, "storeUrl" | "blobs">;
}

/** Reads and validates the settings; changes nothing. @throws UsageError, invalid_store */
export async function readSetup(input: ConnectInput): Promise<IslandSetup> {
  const { flags, typed, env } = input;
  const directory = configDirectory(env);
  const configFile = resolveConfigPath(flags.config || undefined, "config.yaml", env);
  const config = existsSync(configFile)
    ? await loadConfig(configFile, env)
    : { path: undefined, values: {} };
  const typedFlags = Object.entries(flags).filter(([name]) => typed.has(name));
  const given = flagSettings(Object.fromEntries(typedFlags));
  const found = readSettings({ flags: given, env, config });
  const knownName = serverValue(config, "island-name");
  refuseOtherServer(found, { directory, knownName, env });
  const addresses = addressesOf(found, config);
  const { text: store, source } = found.store;
  // A config file may name mem://, which would lose the island's votes.
  const isDefault = store === "" || (source === "file" && !knownName && /^mem/i.test(store));
  const provided = {
    ...given,
    ...addresses,
    ...((isDefault || source === "env") && { store: isDefault ? defaultStoreUrl(env) : store }),
  };
  // The certificates may not exist yet, so the other settings are validated without them.
  const plain = { ...provided, bundle: "", "tc-join": "", "disable-mtls": "true" };
  const settings = readSettings({ flags: plain, env, config });
  const { parseStoreUrl } = await import("../../../../storage/store-url.ts");
  parseStoreUrl(requiredStoreUrl(settings, env));
  const { storeUrl, blobs } = serveOptionsOf(settings, env, { isPlain: true });
  // A person waits for the checks, so they give up sooner than a server does.
  const options = { storeUrl, blobs: { ...blobs, retry: { ...blobs.retry, attempts: 3 } } };
  const { self } = addresses;
  return { input, directory, configFile, config, knownName, self, provided, options };
}

/** @throws UsageError for settings that describe a server which these commands do not set up */
function refuseOtherServer(
  settings: SettingValues,
  {
    directory,
    knownName,
    env,
  }: Pick<IslandSetup, "directory" | "knownName"> & Pick<ConnectInput, "env">,
): void {
  const { text, isOn } = settingReaders(settings);
  const refuse = (name: SettingName, why: string): never => {
    const where = { flag: "a flag", env: "the environment" }[settings[name].source as string];
    throw new UsageError(`${name} is set in ${where ?? "the config file"}, but ${why}`);
  };
  if (isOn("disable-mtls")) refuse("disable-mtls", "islands need mutual TLS");
  if (text("listen-proto") === "unix") refuse("listen-proto", "islands listen on TCP");
  const bundle = path.join(directory, "server.pem");
  if (serverPathsIn(settings, env).bundle() !== bundle) {
    refuse("bundle", `this command works with ${bundle}; see LOCKD_CONFIG_DIR`);
  }
  if (
    text("tc-join") !== "" &&
    (knownName === undefined || settings["tc-join"].source !== "file")
  ) {
    refuse("tc-join", "that list is for a cluster that is set up by hand; use lockd serve");
  }
  if (["flag", "env"].includes(settings["island-name"].source)) {
    refuse("island-name", "this command sets the name itself");
  }
}

function listenAt(self: string): string {
  const { hostname: host, port } = new URL(self);
  return `${isLoopback(host.replace(/^\[|\]$/g, "")) ? host : ""}:${port || 443}`;
}

/**
 * Each of `self` and `listen` defaults to what the other implies. A saved value that was such a
 * default follows a change of the other, so that one flag corrects a wrong address. In a
 * repeated command, a `--listen` that names a host replaces any saved `self`.
 */
function addressesOf(settings: SettingValues, config: LoadedConfig) {
  const saved = readSettings({ flags: {}, env: {}, config });
  const isOpen = (name: "self" | "listen", implied: () => string): boolean =>
    settings[name].text === "" ||
    (settings[name].source === "file" && saved.self.text !== "" && saved[name].text === implied());
  const namesHost =
    settings.listen.source === "flag" && !/^(|0\.0\.0\.0|\[::\]):\d+$/.test(settings.listen.text);
  const isRepeated = saved["island-name"].text !== "" && settings.self.source === "file";
  const isSelfOpen = (isRepeated && namesHost) || isOpen("self", () => selfAt(saved));
  const self = isSelfOpen ? selfAt(settings) : endpointInput(settings.self.text, "--self");
  if (!self.startsWith("https:")) throw new UsageError(`--self must be https://, not ${self}`);
  const isListenOpen = !isSelfOpen && isOpen("listen", () => listenAt(saved.self.text));
  return { self, listen: isListenOpen ? listenAt(self) : settings.listen.text || listenAt(self) };
}

/** @throws UsageError if a bundle of the directory trusts no CA that passes the test */
export function refuseOtherCa(directory: string, isOwn: (ca: X509Certificate) => boolean): void {
  const other = bundleFamilies
    .flatMap((family) => bundlesIn(directory, family))
    .find((file) => !certificatesIn(blocksAt(file), file).some((one) => one.ca && isOwn(one)));
  if (other === undefined) return;
  const way = "move it away, or set LOCKD_CONFIG_DIR to a new directory";
  throw new UsageError(`${other} belongs to another CA; ${way}`);
}

/** @throws UsageError if the directory has an island, and its address is taken */
export async function refuseRunningServer({ knownName, provided }: IslandSetup): Promise<void> {
  if (knownName === undefined) return;
  const config = { path: undefined, values: {} };
  const settings = readSettings({ flags: { listen: provided.listen }, env: {}, config });
  const address = listenAddressOf(settings, true);
  if (address.proto === "unix") return;
  const isTaken = await new Promise<boolean>((resolve) => {
    const probe = createServer((socket) => socket.destroy());
    probe.on("error", ({ code }: NodeJS.ErrnoException) => resolve(code === "EADDRINUSE"));
    probe.listen(address.port, address.host || undefined, () => probe.close(() => resolve(false)));
  });
  if (!isTaken) return;
  const way = `stop the server of ${knownName} first; if none runs, choose another --listen`;
  throw new UsageError(`${provided.listen} is in use; ${way}`);
}

/** A new bundle has a new storage key. @throws UsageError if the store needs another key */
export async function refuseUnreadableStore(setup: IslandSetup, more: readonly PemBlock[] = []) {
  const { storeUrl, blobs } = setup.options;
  const bundle = path.join(setup.directory, "server.pem");
  const own = rootKeysIn([...blocksAt(bundle), ...more], bundle).map(({ id }) => id);
  const { storeEncryption } = await import("../../../../storage/open.ts");
  const needed = (await storeEncryption(storeUrl, { settings: blobs }))?.keyIds ?? [];
  const lacking = needed.filter((id) => !own.includes(id));
  if (lacking.length === 0) return;
  throw new UsageError(
    `${withoutSecrets(storeUrl)} is encrypted with the storage key ${lacking.join(" and ")}, ` +
      `which this server lacks; restore ${bundle} from its backup, or name another --store; ` +
      `but ${otherLocks}`,
  );
}

/** Opens a witness, and returns true if it has voted for a cluster. @throws as `openWitness` */
export async function probeWitness({ options }: IslandSetup, url: string): Promise<boolean> {
  const { openWitness } = await import("../../storage/open-witness.ts");
  const { acceptorStateName } = await import("../../engine/consensus/vote-records.ts");
  const { store } = await openWitness(url, { settings: options.blobs });
  return (await store.get(acceptorStateName).finally(() => store.close())) !== undefined;
}

/** Changes these lines of the config file, and keeps its other settings and comments. */
export async function saveSettings(setup: IslandSetup, island: SettingTexts): Promise<void> {
  const { configFile: file, config, knownName, provided } = setup;
  const before =
    config.path === undefined
      ? "# lockd configuration. Flags and environment variables win over this file.\n"
      : readText(readFileSync(file), file);
  const { yaml, document } = await parseYaml(before, `the config file ${file}`);
  if (!yaml.isMap(document.contents)) Object.assign(document, { contents: new yaml.YAMLMap() });
  // Together these let servers and TC clients coordinate, and no ordinary client.
  const rules = { "tc-allow-default-ca": "true", "tc-require-spiffe": "true" };
  const wanted = { ...island, ...(knownName === undefined && rules), ...provided };
  let hasChanged = false;
  for (const [name, text] of Object.entries(wanted)) {
    const value = savedValue(name as SettingName, text);
    if (value === undefined || value === (serverValue(config, name) ?? "")) continue;
    document.set(
      name,
      /^(true|false)$/.test(value) && name !== "island-name" ? value === "true" : value,
    );
    hasChanged = true;
  }
  if (!hasChanged) return;
  const { IslandFile } = await import("../../storage/island-file.ts");
  const { makeDurableDirectory } = await import("../../../../platform/files/make-directory.ts");
  // An empty store would wait for the server at the former address.
  const former = serverValue(config, "self");
  await new IslandFile(setup.directory).change((list) => {
    const isFormer = ({ endpoint }: ListedServer) => endpoint === former && former !== setup.self;
    return { ...list, servers: list.servers.filter((one) => !isFormer(one)) };
  });
  await writing(file, () => makeDurableDirectory(path.dirname(file), 0o700));
  await replaceFile(file, document.toString({ lineWidth: 0 }));
}

/** The value without its secret, and valid in any working directory. */
function savedValue(name: SettingName, text: string): string | undefined {
  const value = publicText(name, text);
  if (value !== text) note(`note: the secret in ${name} is not saved; lockd serve needs it too`);
  const isPath = /(path|dir|file|bundle)$/.test(name) && /^[^~$]/.test(text);
  return isPath ? path.resolve(text) : value;
}

/** What a command reports besides the island's name, address and files. */
export interface SetupReport {
  readonly json: object;
  readonly lines: readonly string[];
}

/**
 * Serves in the foreground, unless `--no-serve` is given, and returns the exit code. The server
 * stops if `report` fails. `ended` aborts when the server has stopped.
 */
export async function serveIsland(
  setup: IslandSetup,
  command: { readonly name: string; readonly version: string; readonly serves: boolean },
  report: (node: ServingNode | undefined, ended: AbortSignal) => Promise<SetupReport>,
): Promise<number> {
  const { input, directory, configFile: config, self, provided, options } = setup;
  const { name, version, serves } = command;
  const ending = new AbortController();
  const files = ["ca.pem", "server.pem"].map((one) => path.join(directory, one)).filter(existsSync);
  const isJson = formatOf(input.flags as FormatFlags) === "json";
  const print = async (node?: ServingNode): Promise<void> => {
    const head = [
      serves
        ? `Island ${name} serves ${self}. Next time: lockd serve`
        : `Island ${name} is ready to serve ${self}. Start it with: lockd serve`,
      `Back up ${files.map((file) => shortPath(file, input.env)).join(" and ")}.`,
    ];
    if (!isJson) await writeOut(asLines(head));
    const { json, lines } = await report(node, ending.signal);
    const store = withoutSecrets(options.storeUrl);
    const result = { island: name, self, store, config, back_up: files, ...json };
    // One line, because a program reads it while the server goes on.
    await writeOut(isJson ? `${printJson(result)}\n` : asLines(lines));
  };
  if (/^mem/i.test(options.storeUrl))
    note("warning: the store mem:// is lost when the server stops");
  if (!serves) return await print().then(() => 0);
  const run = { config, typed: provided, flags: {}, isRestored: false, bootstrap: undefined };
  return await serve({ ...run, version, announce: print }).finally(() => ending.abort());
}

function shortPath(file: string, env: NodeJS.ProcessEnv): string {
  const home = `${homeDirectory(env)}/`;
  return file.startsWith(home) ? `~/${file.slice(home.length)}` : file;
}
