/** `lockd tc join TOKEN`: enrols this machine as an island or a standby, and serves it. */

import path from "node:path";
import type { Enrolment } from "../../../../api/enrolment.ts";
import { failure } from "../../../../api/errors.ts";
import type { IslandPeerStatus, IslandsStatus } from "../../../../api/islands.ts";
import type { Lockd } from "../../../../api/lockd.ts";
import { reasonOf, UsageError } from "../../../../api/usage-error.ts";
import { resolveConfigPath } from "../../../../cli/auth/bundle-paths.ts";
import { type ConnectInput, defaultStoreUrl } from "../../../../cli/connection/mode.ts";
import { note } from "../../../../cli/output/output.ts";
import { SystemClock } from "../../../../platform/clock.ts";
import { describeFailure, shellWord, withoutSecrets } from "../../../../platform/text.ts";
import { pause } from "../../../../ports/clock.ts";
import { readBlocks } from "../../../../security/bundle-file.ts";
import { isStorageBlock } from "../../../../security/storage-keys.ts";
import { duplicateRefusal } from "../../api/duplicate-advice.ts";
import {
  islandProblems,
  isNoMember,
  quorumOf,
  reusedAddressText,
  sameWitnessAdvice,
} from "../../api/island-health.ts";
import { statusOf } from "../../client/cluster.ts";
import { enrolServer } from "../../client/enrol.ts";
import { isPinnedCa, type Token } from "../../security/token.ts";
import { clientOf } from "./connect-client.ts";
import {
  type IslandSetup,
  probeWitness,
  readSetup,
  refuseOtherCa,
  refuseRunningServer,
  refuseUnreadableStore,
  type SetupReport,
  saveSettings,
  serveIsland,
} from "./island-setup.ts";
import { refuseDuplicateStore, refuseUnusableCertificates } from "./join-refusals.ts";

const pollMs = 100;

/** After its admission, a newcomer waits this long for the change of voters that it causes. */
const votersWaitMs = 15_000;

export interface JoinRequest {
  readonly token: Token;
  readonly storageKeyFile: string | undefined;
  readonly waitMs: number;
  readonly serves: boolean;
  readonly version: string;
}

/** Returns the exit code. @throws UsageError, tc_not_joined, and as `enrolServer` */
export async function joinIsland(input: ConnectInput, request: JoinRequest): Promise<number> {
  const { token } = request;
  if (token.kind === "client") throw new UsageError("this token is a client's; use lockd connect");
  const setup = await readSetup(input);
  const { directory, self, knownName: expectedName } = setup;
  if (self === `https://${token.address}`) {
    const way = "run this on the new machine, or give it another LOCKD_CONFIG_DIR and --listen";
    throw new UsageError(`${self} is the server that made the token; ${way}${cloneAdvice(setup)}`);
  }
  refuseOtherCa(directory, (ca) => isPinnedCa(token, ca));
  if (request.serves) await refuseRunningServer(setup);
  const storageBlocks = await storageKeysFor(setup, request);
  const enrolling = enrolServer({ directory, token, self, storageBlocks, expectedName });
  const enrolment = await enrolling.catch((cause: unknown) => {
    const { detail } = describeFailure(cause);
    if (!detail.endsWith("belongs to another island")) throw cause;
    throw failure("invitation_invalid", detail + cloneAdvice(setup), { cause });
  });
  const { name, witness, inviterEndpoint: inviter } = enrolment;
  if (!request.serves) await refuseUnusableCertificates(directory, enrolment);
  if (token.kind === "island") await refuseDuplicateStore(setup, enrolment);
  if (enrolment.formerIsland && expectedName === undefined) {
    note(`warning: ${reusedAddressText(self, enrolment.formerIsland)}`);
  }
  // With this list, the server knows whom to ask even without islands.json.
  const list = [self, inviter].join();
  await saveSettings(setup, { "island-name": name, "tc-join": list, "tc-only-join": "true" });
  if (witness !== undefined) {
    await probeWitness(setup, witness).catch((error: unknown) => {
      const fix = "without its credentials this server cannot decide while another is down";
      note(`warning: the witness ${witness} does not open: ${reasonOf(error)}; ${fix}`);
    });
  }
  return await serveIsland(setup, { ...request, name }, async (node, ended) => {
    if (node === undefined) return { json: {}, lines: [] };
    const other = clientOf(inviter, path.join(directory, "tc-client.pem"));
    const join = { ...enrolment, waitMs: request.waitMs, self, other, ended };
    const read = async () => node.lockd.islands.status({});
    // A standby's token also replaces the expired certificates of an island's only server.
    const isStandby = token.kind === "standby" && !(await read().catch(() => false));
    const report = isStandby ? standBy(setup, join) : admission(read, join);
    return await report.finally(() => other.close());
  });
}

/** A machine from the image of another has that one's config directory. */
function cloneAdvice({ directory, knownName }: IslandSetup): string {
  if (knownName === undefined) return "";
  const way = "if it was copied from that machine, move it away, and use the same token again";
  return `; ${directory} belongs to the island ${knownName}: ${way}`;
}

/** The blocks of `--storage-key`. @throws UsageError if they do not open the store */
async function storageKeysFor(setup: IslandSetup, { token, storageKeyFile }: JoinRequest) {
  const { input, options, knownName } = setup;
  const file = storageKeyFile && resolveConfigPath(storageKeyFile, "--storage-key", input.env);
  const blocks = file ? readBlocks(file, "server").filter(isStorageBlock) : undefined;
  const source = "lockd auth export-storage-key writes it on the island's first server";
  if (blocks?.length === 0) throw new UsageError(`${file} holds no storage key; ${source}`);
  if (token.kind === "standby") {
    if (blocks === undefined && knownName === undefined) {
      throw new UsageError(`a standby needs --storage-key FILE; ${source}`);
    }
    // A standby on a store of its own would be a second island of the same name.
    const { storeExists } = await import("../../../../storage/open.ts");
    const store = withoutSecrets(options.storeUrl);
    const way = "give a standby the --store of its island";
    if (!(await storeExists(options.storeUrl, { settings: options.blobs }))) {
      throw new UsageError(`no island is in ${store}; ${way}, once that has started`);
    }
    const isDefault = options.storeUrl === defaultStoreUrl(input.env) && !input.typed.has("store");
    if (isDefault && knownName === undefined) {
      throw new UsageError(
        `${way}; if that is the store on this machine, add --store ${shellWord(store)}`,
      );
    }
  }
  await refuseUnreadableStore(setup, blocks);
  return blocks;
}

interface Joining extends Enrolment {
  readonly waitMs: number;
  readonly self: string;
  /** A client of the inviter. */
  readonly other: Lockd;
  readonly ended: AbortSignal;
}

/** The first status that passes the test; undefined if none does in time. */
async function statusWhen(
  read: () => Promise<IslandsStatus>,
  test: (status: IslandsStatus) => boolean,
  { waitMs, ended }: Pick<Joining, "waitMs" | "ended">,
): Promise<IslandsStatus | undefined> {
  const clock = new SystemClock();
  for (const endMs = clock.monotonicMs() + waitMs; ; await pause(clock, pollMs, ended)) {
    ended.throwIfAborted();
    const status = await read().catch(() => undefined);
    if (status !== undefined && test(status)) return status;
    if (clock.monotonicMs() >= endMs) return undefined;
  }
}

async function standBy(setup: IslandSetup, join: Joining): Promise<SetupReport> {
  const { name, self, other } = join;
  const status = await statusWhen(
    () => statusOf(other),
    ({ members }) => members.includes(self),
    join,
  );
  if (status === undefined) throw await notJoined(join);
  // A standby polls no witness, so nothing else would show this before a takeover.
  for (const { store, role } of status.witnesses) {
    if (role !== "voter" || (await probeWitness(setup, store).catch(() => true))) continue;
    note(`warning: the witness ${store} is empty here; ${sameWitnessAdvice}`);
  }
  return { json: { joined: true }, lines: [`Joined as a standby of ${name}.`] };
}

/** Another island must agree, because a store that was removed may still know its old cluster. */
function isAdmitted({ config, islands, backendHash: own }: IslandsStatus): boolean {
  const agrees = ({ backendHash, reachable, role, epoch }: IslandPeerStatus): boolean =>
    backendHash !== own && reachable && epoch === config?.epoch && /^(voter|member)$/.test(role);
  return config?.islands.includes(own) === true && islands.some(agrees);
}

async function admission(read: () => Promise<IslandsStatus>, join: Joining): Promise<SetupReport> {
  const admitted = await statusWhen(read, isAdmitted, join);
  if (admitted === undefined) throw await notJoined(join, await read().catch(() => undefined));
  const isSettled = (status: IslandsStatus): boolean => {
    const { islands = [], voters = [], named } = status.config ?? {};
    const candidates = Math.max(islands.length, join.witness === undefined ? 0 : 3);
    // The number of voters is odd, so it grows by two.
    const isDue = candidates >= voters.length + 2;
    const isStarting = [...status.islands, ...status.witnesses].some(
      ({ role, reachable }) => reachable && (role === "joining" || role === "catching up"),
    );
    const hasSeenWitness = status.witnesses.every(({ reachable }) => reachable);
    const hasMetAll = !status.islands.some((island) => isNoMember(island, status));
    return (named === true || !isDue) && !isStarting && hasSeenWitness && hasMetAll;
  };
  const settled = await statusWhen(read, isSettled, { ...join, waitMs: votersWaitMs });
  return joinedReport(settled ?? (await read()));
}

function joinedReport(status: IslandsStatus): SetupReport {
  const { config, islands, backendHash } = status;
  const nameOf = (hash: string): string =>
    islands.find((one) => one.backendHash === hash)?.name ?? hash;
  const voters = (config?.voters ?? []).map(({ backendHash: hash }) =>
    hash ? nameOf(hash) : "witness",
  );
  const { needed, missing } = quorumOf(status);
  const spare = voters.length - needed;
  const isWhole =
    missing.length === 0 && !status.witnesses.some(({ silentTo }) => silentTo?.length);
  const tolerance = spare > 0 && isWhole ? ` Any ${spare === 1 ? "one" : spare} may fail.` : "";
  const lines = [`Joined. Voters: ${voters.join(", ")}.${tolerance}`];
  const own = nameOf(backendHash);
  if (spare > 0 && !voters.includes(own)) {
    lines.push(
      `${own} takes part in transactions without a vote; lockd tc vote changes the voters.`,
    );
  }
  const problems = islandProblems(status).filter(({ kind }) => kind !== "no leader");
  for (const { text, fix } of problems) lines.push(`Warning: ${text}; ${fix}`);
  return { json: { joined: true, voters }, lines };
}

/** Asks the inviter, to find out which of the two addresses is unreachable. */
async function notJoined(join: Joining, own?: IslandsStatus): Promise<Error> {
  const { name, self, inviterEndpoint: inviter, other } = join;
  const why = await statusOf(other).then(
    (status) => {
      const duplicate = own && duplicateRefusal(status, { ...own, name, endpoint: self });
      if (duplicate !== undefined) return duplicate;
      const isReached = status.islands.some((one) => one.endpoint === self && one.reachable);
      if (!isReached)
        return `${inviter} cannot reach ${self}; open that port, or correct --self or --listen`;
      const problem = islandProblems(status).find(({ blocks }) => blocks);
      return problem ? `${problem.text}; ${problem.fix}` : "see tc.*.waiting in the servers' logs";
    },
    (error: unknown) => `${inviter} does not respond: ${reasonOf(error)}`,
  );
  return failure("tc_not_joined", `this server is enrolled, but was not admitted: ${why}`);
}
