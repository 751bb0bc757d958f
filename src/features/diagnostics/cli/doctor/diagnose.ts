/** Runs all checks of `lockd doctor`, in the order they are printed. */

import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { HaStatus } from "../../../../api/observation.ts";
import { reasonOf, UsageError } from "../../../../api/usage-error.ts";
import { namedBundle } from "../../../../cli/connection/client-bundle.ts";
import {
  type LoadedConfig,
  loadConfig,
  serverValue,
} from "../../../../cli/connection/config-file.ts";
import { connectEach } from "../../../../cli/connection/connect.ts";
import {
  type ConnectInput,
  clientConfig,
  inputAt,
  islandNames,
  type Mode,
  selectMode,
} from "../../../../cli/connection/mode.ts";
import { type Finding, failFinding, warnFinding } from "../../../../cli/output/finding.ts";
import { haOptionsOf } from "../../../../cli/serve/ha-options.ts";
import { readSettings } from "../../../../cli/serve/settings.ts";
import { encryptionOptionsOf } from "../../../../cli/store/encryption-options.ts";
import { logOptionsOf } from "../../../../cli/store/store-options.ts";
import {
  expandStoreUrl,
  homeStoreWarning,
  knownConfigDirectory,
} from "../../../../platform/files/home-directory.ts";
import { shellWord } from "../../../../platform/text.ts";
import { expandPath } from "../../../../security/bundle-file.ts";
import { checkKeys, inlineKeys } from "../../../encryption/entry.ts";
import { contextFindings, lostCaFindings, respondingInput } from "../../../islands/entry.ts";
import { haStatusOf } from "../server-status.ts";
import { configFindings } from "./config-findings.ts";
import { credentialFindings } from "./credential-findings.ts";
import { type Diagnosis, diagnosisOf } from "./diagnosis.ts";
import { logFindings } from "./log-findings.ts";
import {
  clockFinding,
  clockWatchMs,
  leftoverFinding,
  openFilesFinding,
  readClocks,
  readLimits,
  versionFindings,
} from "./machine-findings.ts";
import {
  isListening,
  serverFindings,
  storeSocket,
  unnamedOwnerFindings,
} from "./server-findings.ts";
import { missingStoreFinding, storeFindings, vanishedFinding } from "./store-findings.ts";

/** The most servers that one run checks. */
const serversMax = 16;

/**
 * Problems are returned as findings, not thrown.
 * @param databaseFindings checks the application's database, if the settings name one
 */
export async function diagnose(
  input: ConnectInput,
  version: string,
  databaseFindings: (input: ConnectInput) => Promise<Finding[]>,
): Promise<Diagnosis> {
  const before = readClocks();
  const findings = await versionFindings(version);
  const config = await readConfig(input, findings);
  if (config !== undefined) {
    findings.push(...configFindings(config, input.env));
    findings.push(...(await targetFindings(input, version)));
    findings.push(...(await databaseFindings(input)));
  }
  findings.push(...openFilesFinding(readLimits()), leftoverFinding());
  // The clock check compares the wall clock with the monotonic one over at least `clockWatchMs`.
  const watchedMs = readClocks().monotonicMs - before.monotonicMs;
  if (watchedMs < clockWatchMs) await sleep(clockWatchMs - watchedMs);
  findings.push(clockFinding(before, readClocks()));
  return diagnosisOf(findings);
}

async function readConfig(
  { flags, env }: ConnectInput,
  findings: Finding[],
): Promise<LoadedConfig | undefined> {
  try {
    return await loadConfig(flags.config, env);
  } catch (error) {
    findings.push(
      failFinding("config", reasonOf(error), "fix it, or make a new one: lockd config gen"),
    );
    return undefined;
  }
}

/** Checks the bundles, and the store or the servers that commands would use. */
async function targetFindings(input: ConnectInput, version: string): Promise<Finding[]> {
  const findings: Finding[] = [];
  try {
    const { env } = input;
    const config = await clientConfig(input);
    const mode = selectMode(input, config);
    const settings = readSettings({ flags: {}, env, config });
    const setup = { directory: knownConfigDirectory(env), settings, env, nowMs: Date.now() };
    findings.push(...credentialFindings({ ...setup, named: namedBundles(input, config, mode) }));
    findings.push(...(await lostCaFindings(setup.directory)));
    // A server on this machine may have another store than the one that commands use.
    const served = expandStoreUrl(settings.store.text.trim(), env);
    if (mode.kind === "server" || mode.storeUrl !== served) {
      const log = await logOptionsOf(served, config, env).catch(() => undefined);
      const access = { log, isServed: log !== undefined && mode.kind === "server", isListening };
      const keys = await checkKeys(served, encryptionOptionsOf(settings, env), access);
      findings.push(...keys.findings);
    }
    if (mode.kind === "server") {
      const [own, other] = await Promise.all([
        serversFindings(input, version),
        respondingInput(input),
      ]);
      const ofOther = other === input ? [] : await serversFindings(other, version);
      return [...findings, ...own, ...ofOther, ...(await contextFindings(input, config))];
    }
    findings.push(...homeFindings(mode.storeUrl, env));
    const vanished = await vanishedFinding(mode.storeUrl);
    if (vanished !== undefined) findings.push(vanished);
    if (vanished?.level === "fail") return findings;
    // A client bundle has no storage key, but it is needed to reach the owner of a shared log.
    const { encryption, ignored: clientBundle } = await inlineKeys(input, config);
    // A wrong URL is reported by `storeFindings`.
    const log = await logOptionsOf(mode.storeUrl, config, env).catch((error: unknown) => {
      if (error instanceof UsageError) throw error;
      return undefined;
    });
    const missing = await missingStoreFinding(input, mode.storeUrl, log);
    if (missing !== undefined) return [...findings, missing];
    if (log !== undefined) {
      const target = {
        store: mode.storeUrl,
        encryption,
        log,
        leaseMs: haOptionsOf(settings, served || mode.storeUrl).leaseMs,
      };
      const ask = (server: string) =>
        serversFindings(asClientOf(input, server, clientBundle), version);
      return [...findings, ...(await logFindings(target, ask))];
    }
    const store = await storeFindings(mode.storeUrl, encryption);
    return [...findings, ...store, ...(await ownerFindings(mode.storeUrl, version))];
  } catch (error) {
    return [...findings, failFinding("server", reasonOf(error), "see lockd config show")];
  }
}

function homeFindings(storeUrl: string, env: NodeJS.ProcessEnv): Finding[] {
  const warning = homeStoreWarning(env);
  if (warning === undefined || !storeUrl.endsWith("/.lockd/store")) return [];
  return [warnFinding("home", warning, "export LOCKD_STORE=disk:///path, for all who share keys")];
}

/**
 * The input for connecting to `server`, the owner of a shared log.
 * @param bundle replaces `--bundle`, which may name a server bundle just for its storage key
 */
function asClientOf(input: ConnectInput, server: string, bundle: string | undefined): ConnectInput {
  // The store has led to this server, so it is not ignored.
  const typed = new Set([...input.typed].filter((flag) => flag !== "store"));
  return inputAt({ ...input, typed, flags: { ...input.flags, bundle } }, [server]);
}

/** The client bundles that flags, variables, the context and the config file name. */
function namedBundles(input: ConnectInput, config: LoadedConfig, mode: Mode): string[] {
  const islands = islandNames(config).map(
    (island): Mode => ({ kind: "server", endpoints: "", source: "", island }),
  );
  const clients = [mode, ...islands].flatMap((one) =>
    [input, { ...input, takesTcBundle: true }].map((use) => namedBundle(use, config, one)?.file),
  );
  const tc = input.env.LOCKD_TC_CLIENT_BUNDLE || serverValue(config, "tc-client-bundle");
  // A server that joins no others starts without its `tc-client-bundle`, so skip a missing file.
  const ofServer = tc === undefined ? [] : [expandPath(tc, input.env)].filter(existsSync);
  return [...clients.filter((file) => file !== undefined), ...ofServer];
}

async function serversFindings(input: ConnectInput, version: string): Promise<Finding[]> {
  const each = { each: true, allIslands: false, max: serversMax };
  const connections = await connectEach(input, each);
  const found: Finding[] = [];
  const statuses: (Partial<HaStatus> | undefined)[] = [];
  for (const { label, lockd } of connections) {
    const findings = await serverFindings({ label, lockd, version });
    found.push(...findings);
    // A server that reported no role is not asked again: it may be silent.
    const hasRole = findings.some(({ name }) => name === "server role");
    statuses.push(hasRole ? await haStatusOf(lockd) : undefined);
    await lockd.close();
  }
  const labels = connections.map(({ label }) => label);
  return [...found, ...unnamedOwnerFindings(labels, statuses)];
}

/** Checks the server that owns the store directory, or reports its stale socket. */
async function ownerFindings(storeUrl: string, version: string): Promise<Finding[]> {
  const found = await storeSocket(storeUrl);
  if (found === undefined) return [];
  // `via` is the socket's path, or a shorter way to it if that path is too long to connect to.
  if (found.via === undefined) {
    const text = `${found.socketPath} is too long for a socket, so commands find no server there`;
    return [
      warnFinding("socket", text, "name the store by a shorter path, such as a symbolic link"),
    ];
  }
  const { socketPath, listens } = found;
  if (!listens) {
    const text = `nobody listens on ${socketPath}; harmless, the next server replaces it`;
    return [warnFinding("socket", text, `rm ${shellWord(socketPath)}`)];
  }
  const { HttpLockd } = await import("../../../../client/transports/http/http-lockd.ts");
  const lockd = new HttpLockd({
    socketPath: found.via,
    httpLibrary: "node",
    wire: "never",
    failureRetries: 0,
  });
  try {
    return await serverFindings({ label: socketPath, lockd, version });
  } finally {
    await lockd.close();
  }
}
