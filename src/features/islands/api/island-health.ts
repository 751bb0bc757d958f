/**
 * Diagnoses what stops a cluster from deciding transactions, and suggests fixes. Pure functions.
 */
import { shortHash } from "../../../api/island-name.ts";
import type {
  IslandPeerStatus,
  IslandsStatus,
  Voter,
  VoterPeerStatus,
  WitnessPeerStatus,
} from "../../../api/islands.ts";
import { addressesText, duplicateCure, duplicateProblem } from "./duplicate-advice.ts";

/** A voter's name in logs and errors. */
export function voterName(voter: Omit<Voter, "storeId"> & Pick<IslandPeerStatus, "name">): string {
  const { backendHash = "", store, name } = voter;
  return store ?? `island ${name ?? shortHash(backendHash)}`;
}

export function islandName(
  island: Pick<IslandPeerStatus, "backendHash" | "name" | "endpoint">,
): string {
  return `${voterName(island)}${island.endpoint === undefined ? "" : ` (${island.endpoint})`}`;
}

interface Islands {
  readonly islands: readonly Pick<IslandPeerStatus, "backendHash" | "name" | "endpoints">[];
}

/** The island's name, unless it has none or shares it with another island. */
export function uniqueName(
  { islands }: Islands,
  backendHash: string | undefined,
): string | undefined {
  const { name } = islands.find((one) => one.backendHash === backendHash) ?? {};
  return islands.filter((one) => one.name === name).length === 1 ? name : undefined;
}

/** As `voterName`, with the name that the status has for the island. */
export function voterIn(status: Islands, voter: Omit<Voter, "storeId">): string {
  return voterName({ ...voter, name: uniqueName(status, voter.backendHash) });
}

/** `eu (https://eu:9341)` for a server of a named island, else the endpoint alone. */
export function serverIn({ islands }: Islands, endpoint: string): string {
  const { name } = islands.find((one) => one.endpoints?.includes(endpoint)) ?? {};
  return name === undefined ? endpoint : `${name} (${endpoint})`;
}

/** Why the leader does not lead, although its lease still runs; undefined if it seems to. */
export function leaderTrouble(status: IslandsStatus): "does not respond" | "has left" | undefined {
  const { leaderEndpoint: leader, islands, members } = status;
  if (leader === undefined || islands.length === 0) return undefined;
  const at = islands.filter(({ endpoint }) => endpoint === leader);
  if (at.length > 0) return at.some(({ reachable }) => reachable) ? undefined : "does not respond";
  const mayBeAt = ({ endpoint, endpoints }: IslandPeerStatus) =>
    endpoint === undefined || endpoints?.includes(leader);
  return members.includes(leader) || islands.some(mayBeAt) ? undefined : "has left";
}

/** `term 3`, or `term 3, does not respond`. */
export function termText(status: IslandsStatus): string {
  const trouble = leaderTrouble(status);
  const term = status.term === undefined ? "no term" : `term ${status.term}`;
  return `${term}${trouble === undefined ? "" : `, ${trouble}`}`;
}

export function majorityOf(voters: readonly unknown[]): number {
  return Math.floor(voters.length / 2) + 1;
}

export interface Quorum {
  readonly voters: number;
  /** Voters that responded to the last poll, and have started voting. */
  readonly responding: number;
  readonly needed: number;
  /** The names of the remaining voters. */
  readonly missing: readonly string[];
}

export function quorumOf({ config, islands, witnesses }: IslandsStatus): Quorum {
  const voters = config?.voters ?? [];
  const votes = (seen?: VoterPeerStatus): boolean =>
    seen?.reachable === true && seen.role === "voter";
  const missing = voters.flatMap((voter) => {
    const island = islands.find(({ backendHash }) => backendHash === voter.backendHash);
    if (votes(island ?? witnesses.find(({ store }) => store === voter.store))) return [];
    return island === undefined ? voterName(voter) : islandName(island);
  });
  const responding = voters.length - missing.length;
  return { voters: voters.length, responding, needed: majorityOf(voters), missing };
}

/** `2 of 3 voters respond`. */
export function quorumText({ responding, voters }: Quorum): string {
  if (voters === 1) return `the only voter ${responding === 1 ? "responds" : "does not respond"}`;
  return `${responding} of ${voters} voters respond`;
}

/** The text that follows `quorumText`; empty if there is only one voter. */
export function neededText({ needed }: Quorum): string {
  return needed > 1 ? `, and it takes ${needed}` : "";
}

export interface IslandProblem {
  readonly kind:
    | "not served"
    | "not founded"
    | "no majority"
    | "no leader"
    | "left"
    | "leaving"
    | "replaced"
    | "served twice"
    | "shared name"
    | "held back"
    | "foreign"
    | "away"
    | "joining"
    | "no witness";
  /** True if this island can decide no distributed transaction until the problem is fixed. */
  readonly blocks: boolean;
  readonly text: string;
  readonly fix: string;
}

/** The problems, blocking ones first. None for a store that is not part of a cluster. */
export function islandProblems(status: IslandsStatus): readonly IslandProblem[] {
  const { config, selfEndpoint } = status;
  if (selfEndpoint === undefined) return isClustered(status) ? [notServed] : [];
  if (status.duplicates?.length) {
    return [{ kind: "served twice", blocks: true, ...duplicateProblem(status.duplicates) }];
  }
  if (config === undefined) return [notBootstrapped(status)];
  const exclusion = exclusionOf(status);
  if (exclusion !== undefined) return [exclusion];
  const quorum = quorumOf(status);
  const lacksMajority = quorum.responding < quorum.needed;
  const lacksLeader = status.leaderEndpoint === undefined && isClustered(status);
  return [
    ...(lacksMajority
      ? [
          {
            ...noMajority(quorum),
            ...whileExpired(status, quorum),
            ...whileCatchingUp(status, quorum),
          },
        ]
      : []),
    ...(lacksLeader ? [noLeader] : []),
    ...status.islands.flatMap((island) => {
      const isNamed = lacksMajority && quorum.missing.includes(islandName(island));
      return isNamed && !successorOf(island.backendHash, status) ? [] : problemsOf(island, status);
    }),
    ...sharedNames(status),
    ...status.witnesses
      .filter(({ reachable }) => !reachable && !lacksMajority)
      .map(({ store }) => silentWitness(store)),
    ...status.witnesses.flatMap((witness) => silentElsewhere(status, witness)),
    ...missingWitness(status),
  ];
}

/** Why this island takes no part in the cluster. Its view of the others says nothing then. */
function exclusionOf(status: IslandsStatus): IslandProblem | undefined {
  const { backendHash, selfEndpoint = "", members, config, islands } = status;
  const problem = (text: string, fix: string) =>
    ({ kind: "left", blocks: true, text, fix }) as const;
  if (selfEndpoint !== "" && !members.includes(selfEndpoint)) {
    const fix = "lockd tc join, or a restart, brings it back";
    return problem("this server has left the cluster", fix);
  }
  const own = islands.find((one) => one.backendHash === backendHash);
  if (own === undefined || own.leaving === true) return undefined;
  const others = islands.filter((one) => one !== own);
  if (others.some(({ refuses }) => refuses) && !others.some(({ reachable }) => reachable)) {
    const leave = `lockd tc leave ${own.name ?? argumentFor(own, status)} --finish`;
    return problem(
      "the other islands refuse this server's certificate: it is revoked, or not trusted there",
      `if this island was made to leave, run ${leave} on another island; ` +
        "otherwise see tc.peer.refused in this server's log",
    );
  }
  if (config?.islands.includes(backendHash) !== false) return undefined;
  const fix = "they admit it again within seconds of reaching it; if that lasts, lockd tc join";
  return problem("the other islands have removed this one", fix);
}

/** The island that now responds at this one's endpoint, as after a restore into another store. */
export function successorOf(backendHash: string, { islands }: IslandsStatus): string | undefined {
  const { endpoint, reachable } = islands.find((one) => one.backendHash === backendHash) ?? {};
  if (endpoint === undefined || reachable) return undefined;
  return islands.find((one) => one.endpoint === endpoint && one.reachable)?.backendHash;
}

/** How a command names the island. */
function argumentFor({ endpoint, backendHash }: IslandPeerStatus, status: Islands): string {
  return uniqueName(status, backendHash) ?? endpoint ?? backendHash;
}

function sharedNames({ islands }: IslandsStatus): readonly IslandProblem[] {
  return [...Map.groupBy(islands, ({ name }) => name)].flatMap(([name, same]) => {
    if (name === undefined || same.length === 1) return [];
    const hashes = same.map(({ backendHash }) => shortHash(backendHash)).join(" and ");
    const text = `the stores ${hashes} are each named ${name}, so clients refuse that name`;
    const fix = "restart one with another --island-name; a standby needs its island's --store";
    return { kind: "shared name", blocks: false, text, fix };
  });
}

/** True if other islands or a witness belong to this store's cluster. */
export function isClustered({ config }: IslandsStatus): boolean {
  if (config === undefined) return false;
  return config.islands.length > 1 || config.voters.some(({ store }) => store !== undefined);
}

const notServed: IslandProblem = {
  kind: "not served",
  blocks: true,
  text: "this store belongs to a cluster of islands, and no server with --self runs it",
  fix: "start lockd serve with --self and --join",
};

const noLeader: IslandProblem = {
  kind: "no leader",
  blocks: false,
  text: "no leader is known, so each island coordinates by itself",
  fix:
    "an election takes up to a minute; if it lasts, see that the servers reach and trust each " +
    "other, and that no two share a bundle (tc.* in the log of each)",
};

function notBootstrapped({ awaited = [], name }: IslandsStatus): IslandProblem {
  const head = { kind: "not founded", blocks: true } as const;
  if (awaited.length === 0) {
    const text = "this island belongs to no cluster yet";
    const fix = "that takes seconds; if it lasts, see tc.* in the logs of the servers of --join";
    return { ...head, text, fix };
  }
  return {
    ...head,
    text: `the founding waits for ${awaited.join(", ")}`,
    fix:
      "every server of --join has to respond once: start it and let it trust this CA " +
      `(lockd tc trust add), or take it off the list${name ? " and out of islands.json" : ""}`,
  };
}

export function noMajority(quorum: Quorum): IslandProblem {
  return {
    kind: "no majority",
    blocks: true,
    text: `no majority: ${quorumText(quorum)}${neededText(quorum)}`,
    fix: `bring back ${quorum.missing.join(" or ")}; if that can never be, lockd tc recover`,
  };
}

/** A voter whose certificate has expired is not lost, so do not advise a recovery. */
function whileExpired({ islands }: IslandsStatus, { missing }: Quorum) {
  const island = islands.find((one) => one.expired && missing.includes(islandName(one)));
  return island && { fix: `${islandName(island)} ${absenceOf(island, "").join("; ")}` };
}

/** Voters that respond but are still catching up are not lost, so do not advise a recovery. */
function whileCatchingUp({ islands, witnesses }: IslandsStatus, { responding, needed }: Quorum) {
  const late = [...islands, ...witnesses].filter(
    (one) => one.reachable && one.role === "catching up",
  );
  if (responding + late.length < needed) return undefined;
  return {
    text: "the voters have changed, and no majority of them is known to have begun",
    fix: "that takes seconds; if it lasts, see tc.voters.waiting in the servers' logs",
  };
}

export function problemsOf(
  island: IslandPeerStatus,
  status: IslandsStatus,
): readonly IslandProblem[] {
  const { backendHash, endpoint, copies = [] } = island;
  const name = islandName(island);
  const leave = `lockd tc leave ${argumentFor(island, status)}`;
  const problem = (kind: IslandProblem["kind"], text: string, fix: string) => [
    { kind, blocks: false, text: `${name} ${text}`, fix },
  ];
  if (successorOf(backendHash, status) !== undefined) {
    // The name and the endpoint now refer to the new store.
    const hash = shortHash(backendHash);
    const text = `the store ${hash} does not respond, and another one has taken ${endpoint}`;
    return [{ kind: "replaced", blocks: false, text, fix: `lockd tc remove ${hash}` }];
  }
  if (island.leaving === true) {
    const isListed = status.config?.islands.includes(backendHash) === true;
    const fix = isListed ? `${leave} completes that` : "lockd txn list there shows them";
    return problem("leaving", isListed ? "is leaving" : "has left, and ends its transactions", fix);
  }
  const away = island.reachable ? [] : problem("away", ...absenceOf(island, leave));
  if (copies.length > 0) {
    const where = addressesText([endpoint, ...copies]);
    const text = `is served from a store and from its copy, at ${where}`;
    const fix = `stop the copy's server; the two stores diverge; ${duplicateCure}`;
    return [...away, ...problem("served twice", text, fix)];
  }
  if (!island.reachable) return away;
  if (island.role === "foreign") {
    const fix = "two clusters never merge: take it off --join, and run lockd tc leave for it";
    return problem("foreign", "belongs to another cluster", fix);
  }
  if (isNoMember(island, status)) {
    const text = "takes no part: its server has left the cluster, or cannot reach this one";
    const fix = "if it has left, transactions with it fail until lockd tc join there, or a restart";
    return problem("away", text, fix);
  }
  if (island.role === "voter" || island.role === "member") {
    if (island.open === 0) return [];
    const text = "holds transactions that are older than --tc-decision-retention";
    return problem("held back", text, `see lockd txn list --in-doubt on ${name}, then txn explain`);
  }
  const fix = "that takes seconds; if it lasts, see tc.*.waiting in the servers' logs";
  return problem("joining", `is still ${island.role}`, fix);
}

/** True if the island's server responds to polls and does not announce itself, as after a leave. */
export function isNoMember(island: IslandPeerStatus, { members }: IslandsStatus): boolean {
  const { endpoint, reachable, role } = island;
  return reachable && role !== "joining" && endpoint !== undefined && !members.includes(endpoint);
}

/** Why an island is unreachable, and the fix. One that fails in the TLS handshake is running. */
function absenceOf({ name, expired, refuses }: IslandPeerStatus, leave: string): [string, string] {
  if (expired) {
    const enrol = `lockd tc invite ${name ?? "NAME"} --standby where ca.pem is, then lockd tc join`;
    const fix = `${enrol} TOKEN on that server; for other bundles, lockd doctor there has the fix`;
    return ["runs, but its certificate has expired", fix];
  }
  if (refuses) return ["refuses this server's certificate", "see mtls.refused in its log"];
  return ["does not respond", `start it; if it is gone for good, ${leave}`];
}

function silentWitness(store: string): IslandProblem {
  const fix = "see tc.witness.silent in the server's log; lockd tc vote names another one";
  return { kind: "away", blocks: false, text: `the witness ${store} does not respond`, fix };
}

export function reusedAddressText(endpoint: string, formerIsland: string): string {
  const effect = "clients that still name it now use another island, with other locks";
  return `${endpoint} used to belong to the island ${formerIsland}; ${effect}`;
}

export const sameWitnessAdvice =
  "that URL must be the same store on every server, so check the mount or the host name";

/** A witness that other islands cannot reach goes unnoticed until this island is lost. */
function silentElsewhere(
  { islands }: IslandsStatus,
  { store, reachable, silentTo = [] }: WitnessPeerStatus,
): readonly IslandProblem[] {
  const names = islands.filter(({ backendHash }) => silentTo.includes(backendHash)).map(islandName);
  if (!reachable || names.length === 0) return [];
  const text = `${names.join(" and ")} cannot use the witness ${store}`;
  const access = "every server needs its credentials; see tc.witness.silent in the log there";
  const fix = `${sameWitnessAdvice}; ${access}`;
  return [{ kind: "away", blocks: false, text, fix }];
}

/** The problem of two islands of which only one votes; none for any other cluster. */
export function missingWitness(status: IslandsStatus): readonly IslandProblem[] {
  const { config, islands } = status;
  if (config?.islands.length !== 2 || config.voters.length !== 1) return [];
  const [voter = {}] = config.voters;
  const both = config.islands.map((hash) => {
    const island = islands.find(({ backendHash }) => backendHash === hash);
    return island === undefined ? hash : argumentFor(island, status);
  });
  const only = voterIn(status, voter);
  const text = `two islands and no witness: while ${only} is down, nothing is decided`;
  const fix = `lockd tc vote ${both.join(" ")} STORE-URL, with a store in a third place`;
  return [{ kind: "no witness", blocks: false, text, fix }];
}

/** One line with the number of islands, the voters that respond, and the leader. */
export function islandsSummary(status: IslandsStatus): string {
  const { config, leaderEndpoint } = status;
  const leader =
    leaderEndpoint === undefined
      ? "no leader"
      : `leader ${serverIn(status, leaderEndpoint)}, ${termText(status)}`;
  if (config === undefined) return `no cluster yet, ${leader}`;
  const { length } = config.islands;
  const islands = length === 1 ? "1 island" : `${length} islands`;
  return `${islands}, ${quorumText(quorumOf(status))}, ${leader}`;
}
