/** `lockd tc init`: makes this machine the first island of a cluster. */
import { existsSync } from "node:fs";
import path from "node:path";
import { isatty } from "node:tty";
import { pathToFileURL } from "node:url";
import { checkIslandName } from "../../../../api/island-name.ts";
import { orUndefined } from "../../../../api/or-undefined.ts";
import { UsageError } from "../../../../api/usage-error.ts";
import { serverValue } from "../../../../cli/connection/config-file.ts";
import { type ConnectInput, defaultStoreUrl } from "../../../../cli/connection/mode.ts";
import { note } from "../../../../cli/output/output.ts";
import { columns } from "../../../../cli/output/plain-text.ts";
import { storeIdentity } from "../../../../cli/serve/config-conflicts.ts";
import { expandStoreUrl } from "../../../../platform/files/home-directory.ts";
import {
  describeFailure,
  otherLocks,
  shellWord,
  withoutSecrets,
} from "../../../../platform/text.ts";
import { listItems } from "../../../../platform/values.ts";
import { bundleFilesIn, readCa, readClient } from "../../../../security/bundle-file.ts";
import { isEnrolled, kindOf } from "../../../../security/certificate.ts";
import { createFirstIsland, namesInUse } from "../../client/invite.ts";
import { invite } from "./invitations.ts";
import {
  type IslandSetup,
  probeWitness,
  readSetup,
  refuseOtherCa,
  refuseUnreadableStore,
  type SetupReport,
  saveSettings,
  serveIsland,
} from "./island-setup.ts";

export interface InitRequest {
  readonly name: string;
  readonly invite: readonly string[];
  readonly witness: string | undefined;
  readonly serves: boolean;
  readonly version: string;
}

/** Returns the exit code. @throws UsageError */
export async function initIsland(input: ConnectInput, request: InitRequest): Promise<number> {
  const name = checkIslandName(request.name);
  const invited = [...new Set(listItems(request.invite))];
  for (const one of invited) checkIslandName(one, "--invite");
  if (invited.includes(name)) throw new UsageError(`--invite ${name} names this island itself`);
  const setup = await readSetup(input);
  const { directory, self, knownName, config, configFile } = setup;
  if (knownName !== undefined && (knownName !== name || serverValue(config, "tc-join"))) {
    const way = "start it with lockd serve, or set LOCKD_CONFIG_DIR to a new directory";
    const what = knownName === name ? ", which has joined a cluster" : "";
    const fact = `${configFile} belongs to the island ${knownName}${what}`;
    throw new UsageError(`${fact}; ${way}; but ${otherLocks}`);
  }
  const caFile = path.join(directory, "ca.pem");
  const ca = existsSync(caFile) ? readCa(caFile).certificate : undefined;
  // The island runs without its CA, which may have been moved to a safer place.
  const isCaAway = ca === undefined && knownName !== undefined;
  if (!isCaAway) refuseOtherCa(directory, ({ raw }) => ca?.raw.equals(raw) === true);
  refuseHandMadeIsland(directory);
  await refuseUnreadableStore(setup);
  await warnOfNewStore(setup);
  const witness = request.witness && (await checkedWitness(setup, request.witness));
  if (!isCaAway) await createFirstIsland({ directory, name, self, nowMs: Date.now() });
  await saveSettings(setup, { "island-name": name, ...(witness && { "tc-witness": witness }) });
  const joined = await namesInUse(directory);
  const open = invited.filter((one) => !joined.includes(one));
  return await serveIsland(setup, { ...request, name }, async () =>
    isCaAway ? { json: {}, lines: [] } : await invitationsFor(setup, open),
  );
}

/** New certificates would make a second island of the name, and replace `tc-client.pem`. */
function refuseHandMadeIsland(directory: string): void {
  if (existsSync(path.join(directory, "server.pem"))) return;
  const found = bundleFilesIn(directory, "").find((file) => {
    const leaf = orUndefined(() => readClient(file).leaf);
    if (leaf === undefined || isEnrolled(leaf)) return false;
    return kindOf(leaf) === "server" || path.basename(file) === "tc-client.pem";
  });
  if (found === undefined) return;
  throw new UsageError(
    `${found} belongs to a server that was set up by hand. To go on with that server, copy its ` +
      "bundle to server.pem, and repeat this with its --store and --self; for a new cluster, " +
      `move the file away, or set LOCKD_CONFIG_DIR to a new directory; but ${otherLocks}`,
  );
}

/** A server that has run with flags alone has left no sign of where its store is. */
async function warnOfNewStore({
  directory,
  input,
  knownName,
  options,
}: IslandSetup): Promise<void> {
  const { storeUrl } = options;
  const isDefault = storeUrl === defaultStoreUrl(input.env) && !input.typed.has("store");
  if (!isDefault || knownName !== undefined || !existsSync(path.join(directory, "server.pem")))
    return;
  const { storeExists } = await import("../../../../storage/open.ts");
  if (await storeExists(storeUrl, { settings: options.blobs })) return;
  note(`warning: ${storeUrl} is a new store; if this server has data, repeat this with --store`);
}

/** The witness's canonical URL. @throws UsageError if it cannot serve this cluster */
async function checkedWitness(setup: IslandSetup, text: string): Promise<string> {
  const { input, options, config } = setup;
  const { witnessUrl } = await import("../../storage/open-witness.ts");
  try {
    if (!text.includes("://")) {
      const meant = `disk://${pathToFileURL(withoutSecrets(text)).pathname}`;
      throw new Error(`it must be a URL; for a directory, write ${shellWord(meant)}`);
    }
    const url = witnessUrl(expandStoreUrl(text, input.env), options.blobs);
    // A witness that is down must not keep its island from starting again.
    if (url === serverValue(config, "tc-witness")) return url;
    if (
      (await storeIdentity(url, input.env)) === (await storeIdentity(options.storeUrl, input.env))
    ) {
      throw new Error("it is this island's store; name a store in a third place");
    }
    if (!(await probeWitness(setup, url))) return url;
    const { IslandFile } = await import("../../storage/island-file.ts");
    const { servers } = new IslandFile(setup.directory).current;
    // A machine that replaces a lost one finds its own cluster's votes. The server checks that.
    if (setup.knownName === undefined && servers.some(({ clusterId }) => clusterId)) return url;
    throw new Error("it has the votes of another cluster; use a new prefix");
  } catch (error) {
    const { detail } = describeFailure(error);
    throw new UsageError(`the witness ${withoutSecrets(text)} cannot be used: ${detail}`, error);
  }
}

/** Tokens go only to a terminal: the output of a server often ends up in a log. */
async function invitationsFor(
  { input, configFile: config, self }: IslandSetup,
  islands: readonly string[],
): Promise<SetupReport> {
  if (!isatty(1)) {
    const commands = [...islands, "--client NAME"].map((one) => `  lockd tc invite ${one}`);
    return {
      json: {},
      lines: ["Tokens are shown only on a terminal. Get them with:", ...commands],
    };
  }
  const here = { ...input, flags: { config } };
  const invitations = [];
  for (const name of islands) invitations.push(await invite(here, { kind: "island", name }, self));
  invitations.push(await invite(here, { kind: "client", name: "lockd-client" }, self));
  const rows = invitations.map(({ kind, name, command }) => {
    return [`  on ${kind === "client" ? "a client" : name}:`, command];
  });
  const lines = [
    "Each of these works once, within an hour:",
    ...columns(rows).trimEnd().split("\n"),
  ];
  return { json: { invitations }, lines };
}
