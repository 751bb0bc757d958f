/** What `lockd tc list` and the changes of the voters print. */
import type {
  IslandSighting,
  IslandsStatus,
  Voter,
  VoterConfig,
  VoterSighting,
} from "../../api/islands.ts";
import { writeMembers } from "../../api/operations/fields.ts";
import { islandCalls } from "../../api/operations/islands.ts";
import { type FormFlags, writeResult } from "../output/output.ts";
import { columns, numbered, plainText, spanText, table } from "../output/plain-text.ts";
import { type IslandNames, shortHash } from "./island-names.ts";

function labels(some: readonly Omit<Voter, "storeId">[], names: IslandNames): string {
  return some.map(({ backendHash = "", store }) => store ?? names.label(backendHash)).join(", ");
}

function sightingOf(status: IslandsStatus, voter: Voter): VoterSighting | undefined {
  return voter.store === undefined
    ? status.islands.find(({ backendHash }) => backendHash === voter.backendHash)
    : status.witnesses.find(({ store }) => store === voter.store);
}

/** The voters that cannot vote at the moment, and how many of all it takes to decide. */
function turnout(status: IslandsStatus) {
  const { voters = [] } = status.config ?? {};
  const missing = voters.filter((voter) => {
    const seen = sightingOf(status, voter);
    return seen?.reachable !== true || seen.role !== "voter";
  });
  const needed = Math.floor(voters.length / 2) + 1;
  return { all: voters.length, present: voters.length - missing.length, needed, missing };
}

/** The one thing that most needs an operator's attention, if any does. */
export function adviceOf(status: IslandsStatus, names: IslandNames): string | undefined {
  return obstacleOf(status, names) ?? (status.config && riskOf(status, status.config, names));
}

/** Why nothing over islands can be decided here at the moment. */
export function obstacleOf(status: IslandsStatus, names: IslandNames): string | undefined {
  const { config, islands, members, selfEndpoint, awaited = [] } = status;
  if (selfEndpoint === undefined) {
    return "this server runs without --self; give it one to join other islands";
  }
  if (selfEndpoint !== "" && !members.includes(selfEndpoint)) {
    return "this server has left the cluster; lockd tc join, or a restart, brings it back";
  }
  if (config !== undefined) return lackOfVoters(status, names);
  if (awaited.length > 0) {
    const who = awaited.map((endpoint) => names.server(endpoint)).join(", ");
    return `founding waits for ${who}: all of --join must run, and trust each other's CA`;
  }
  if (islands.length === 0 && selfEndpoint === "") return "a standby knows no more; ask its owner";
  return "this island waits to be admitted; if that lasts, see the logs of the servers";
}

function lackOfVoters(status: IslandsStatus, names: IslandNames): string | undefined {
  const { all, present, needed, missing } = turnout(status);
  const silent = missing.filter((voter) => sightingOf(status, voter)?.reachable !== true);
  if (all - silent.length < needed) {
    return (
      "no majority, so no transaction over islands is decided: bring back " +
      `${labels(silent, names)}; lockd tc recover is for voters that are lost for good`
    );
  }
  return present < needed ? `decisions wait until ${labels(missing, names)} can vote` : undefined;
}

function riskOf(status: IslandsStatus, config: VoterConfig, names: IslandNames) {
  const which = (fits: (island: IslandSighting) => boolean) =>
    labels(status.islands.filter(fits), names);
  const foreign = which(({ role }) => role === "foreign");
  if (foreign !== "") {
    return `${foreign} is of another cluster, and clusters do not merge; check --join on both`;
  }
  const away = [...status.islands, ...status.witnesses].filter(({ reachable }) => !reachable);
  if (away.length > 0) {
    const { all, present, needed } = turnout(status);
    const spare = present === needed && present < all ? ", and no voter is to spare" : "";
    const way = "if that is for good, see lockd tc vote and lockd tc remove";
    return `no answer from ${labels(away, names)}${spare}; ${way}`;
  }
  const joining = which(({ role }) => role === "joining" || role === "catching up");
  if (joining !== "") return `${joining} is still coming over; if that lasts, the logs say why`;
  if (config.islands.length > 1 && config.voters.length === 1) {
    const two = config.islands.slice(0, 2).map((hash) => names.label(hash));
    return (
      `only ${labels(config.voters, names)} votes, so nothing over islands is decided without it; ` +
      `add a witness: lockd tc vote ${two.join(" ")} aws://BUCKET/PREFIX`
    );
  }
  const holding = which(({ open, inDoubt }) => open + inDoubt > 0);
  return holding === "" ? undefined : `see lockd txn list --in-doubt on ${holding}`;
}

export function clusterJson(status: IslandsStatus, names: IslandNames) {
  const { members: endpoints, ...json } = writeMembers(islandCalls.status.answer, status);
  const islands = ((json.islands ?? []) as readonly object[]).map((island, at) => {
    return { name: names.nameOf(status.islands[at]?.backendHash ?? ""), ...island };
  });
  return { endpoints, ...json, islands, advice: adviceOf(status, names) };
}

export function clusterText(status: IslandsStatus, names: IslandNames, nowMs: number): string {
  const { leaderEndpoint: leader, term, members, config } = status;
  const servers = members.length === 0 ? ["none"] : members.map((one) => names.server(one));
  const { all, present, needed } = turnout(status);
  const voters = `${present} of ${all} present, ${needed} needed (epoch ${config?.epoch})`;
  const head = columns([
    ["leader", leader === undefined ? "none" : `${names.server(leader)}, term ${term}`],
    ...servers.map((server, at) => [at === 0 ? "members" : "", server]),
    ["voters", config === undefined ? "none" : voters],
  ]);
  const answers = ({ reachable, seenAtMs }: VoterSighting): string => {
    if (reachable) return "yes";
    return seenAtMs === undefined ? "NO" : `NO, for ${spanText(nowMs - seenAtMs)}`;
  };
  const islands = status.islands.map((island) => {
    const { backendHash: hash, endpoint = "-", role, lag } = island;
    const label = names.label(hash) + (hash === status.backendHash ? " (asked)" : "");
    return [label, role, answers(island), String(lag), heldBack(island), shortHash(hash), endpoint];
  });
  const witnesses = status.witnesses.map((one) => {
    return ["(witness)", one.role, answers(one), "-", "-", "-", one.store];
  });
  const titles = ["ISLAND", "ROLE", "ANSWERS", "LAG", "HOLDS BACK", "BACKEND", "WHERE"];
  const advice = adviceOf(status, names);
  const last = advice === undefined ? "" : `advice: ${plainText(advice)}\n`;
  return [head, table(titles, [...islands, ...witnesses]), last].filter(Boolean).join("\n");
}

function heldBack({ open, inDoubt }: IslandSighting): string {
  const old = open > 0 ? [numbered(open, "old transaction")] : [];
  return [...(inDoubt > 0 ? [`${inDoubt} in doubt`] : []), ...old].join(", ") || "-";
}

/** The islands and voters after a change. */
export async function writeConfig(flags: FormFlags, config: VoterConfig, names: IslandNames) {
  const text = columns([
    ["islands", config.islands.map((hash) => names.label(hash)).join(", ")],
    ["voters", labels(config.voters, names)],
    ["epoch", String(config.epoch)],
  ]);
  await writeResult(flags, writeMembers(islandCalls.nameVoters.answer, { config }), text);
}

/** The live members, one a line. */
export async function writeEndpoints(flags: FormFlags, endpoints: readonly string[], more = {}) {
  const lines = endpoints.map((endpoint) => `${plainText(endpoint)}\n`);
  await writeResult(flags, { endpoints, ...more }, lines.join(""));
}
