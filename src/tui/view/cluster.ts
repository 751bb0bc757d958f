/** The cluster screen: servers, who owns their store, the islands' leader, and what is wrong. */

import { shortHash } from "../../api/island-name.ts";
import type { IslandPeerStatus, IslandsStatus, VoterPeerStatus } from "../../api/islands.ts";
import { cut, wrapText } from "../../cli/output/cells.ts";
import {
  islandProblems,
  neededText,
  quorumOf,
  quorumText,
} from "../../features/islands/api/island-health.ts";
import type { StoreServer } from "../../features/shared-log/client/owner-probes.ts";
import { clusterReporter, islandNameAt } from "../view-model/islands.ts";
import { bodyRows } from "../view-model/layout.ts";
import { fitsText } from "../view-model/row.ts";
import {
  type DashboardState,
  focused,
  type ServerState,
  snapshotAgeMs,
} from "../view-model/state.ts";
import {
  emptyLine,
  type Line,
  line,
  lineText,
  type RenderContext,
  type Span,
  scrolledLines,
  span,
  type Tone,
  unicodeGlyphs,
} from "./line.ts";
import { ageText, durationText } from "./numbers.ts";
import { serverTable } from "./server-table.ts";
import { type Column, column, countCell, right, table } from "./table.ts";

const labelWidth = 12;

export function clusterBody(context: RenderContext): readonly Line[] {
  const { state } = context;
  const lines = clusterLines(context);
  const height = bodyRows(state);
  const top = Math.min(state.clusterScroll, Math.max(0, lines.length - height));
  return scrolledLines(lines, top, height);
}

export function clusterExtraScrollMax(state: DashboardState): number {
  return Math.max(0, clusterLines({ state, glyphs: unicodeGlyphs }).length - bodyRows(state));
}

function clusterLines(context: RenderContext): readonly Line[] {
  const groups = [serverTable(context), ownerLines(context), coordination(context)];
  return groups.flatMap((one, at) => (at > 0 && one.length > 0 ? [emptyLine, ...one] : one));
}

/** In local mode there is no election, so there are no terms or members to show. */
function coordination(context: RenderContext): readonly Line[] {
  const { state } = context;
  const ofIsland = islandLines(context);
  if (ofIsland.length > 0) return ofIsland;
  const modes = new Set(state.servers.flatMap(({ snapshot }) => snapshot?.tc.mode ?? []));
  if (modes.size === 0) return [];
  if (modes.has("islands"))
    return fieldLines(state, "islands", "Tab to an island to see its cluster");
  return fieldLines(state, "islands", "none (local mode): transactions stay within this store");
}

/** What each endpoint of a server says about its store. */
function storeServers({ owners, snapshot, label, phase }: ServerState): readonly StoreServer[] {
  if (owners !== undefined) return owners;
  if (phase !== "live" || snapshot?.ha === undefined) return [];
  const endpoint = /^(https?|unix):/.test(label) ? label : snapshot.ha.ownerEndpoints[0];
  return [{ endpoint: endpoint ?? snapshot.ha.node, status: snapshot.ha }];
}

/** Who owns the store and how far each standby is behind; undefined if nothing is known. */
export function ownerText(server: ServerState): string | undefined {
  const all = storeServers(server);
  const known = all.flatMap(({ status }) => status ?? []);
  if (known.length === 0) {
    return server.phase === "live" && server.snapshot?.mode === "inline" ? "no server" : undefined;
  }
  const owner = (known.find(({ active }) => active) ?? known.find((one) => one.owner))?.owner;
  const others = all.flatMap(({ endpoint, status }) => {
    if (status === undefined) return [`${endpoint} does not respond`];
    if (status.active) return [];
    const { behindMs } = status;
    const lag = behindMs === undefined ? "waits" : `is ${durationText(behindMs)} behind`;
    return [`standby ${endpoint} ${lag}`];
  });
  const whose = known.some(({ frame }) => frame !== undefined) ? "nobody" : "another server";
  return [`owned by ${owner ?? whose}`, ...others].join("; ");
}

export function ownerLines({ state }: RenderContext): readonly Line[] {
  const { snapshot } = focused(state);
  // Islands have different stores, so only the selected one's servers belong here.
  const servers = (state.showsIslands ? [focused(state)] : state.servers).flatMap(storeServers);
  const role = ({ status }: StoreServer): Span => {
    if (status === undefined) return span("no response", "bad");
    return status.active ? span("owner", "good") : span("standby");
  };
  const behind = ({ status }: StoreServer): string =>
    status?.active === false && status.behindMs !== undefined ? durationText(status.behindMs) : "-";
  const grows = { grow: 1, widthMax: 48, cut: "middle" } as const;
  const columns: readonly Column<StoreServer>[] = [
    column("ENDPOINT", 16, ({ endpoint }) => span(endpoint, "strong"), grows),
    column("ROLE", 9, role),
    right("BEHIND", 7, behind),
    right("LOG ENTRY", 9, ({ status }) => String(status?.frame ?? "-"), { minWindowWidth: 72 }),
    column("OWNER", 12, ({ status }) => status?.owner ?? "-", { ...grows, minWindowWidth: 60 }),
  ];
  const { head, row } = table(columns, state.size.columns, servers);
  const owner = ownerText(focused(state));
  return [
    ...(snapshot?.store ? fieldLines(state, "store", snapshot.store) : []),
    ...(owner
      ? fieldLines(state, "owner", owner.replace(/^owned by /, "").split("; ")[0] ?? "")
      : []),
    ...(servers.length > 1 || servers[0]?.status?.active === false
      ? [emptyLine, head, ...fitting(state, servers.map(row))]
      : []),
    ...servers.flatMap(({ endpoint, error }) =>
      error === undefined ? [] : fieldLines(state, "no response", `${endpoint}: ${error}`, "bad"),
    ),
  ];
}

/** The cluster as one of its servers sees it; no lines unless the selected one is an island. */
export function islandLines(context: RenderContext): readonly Line[] {
  const { state } = context;
  const server = clusterReporter(state);
  const { islands: status, nowUnixMs = 0 } = server.snapshot ?? {};
  if (status === undefined) return [];
  const nowMs = nowUnixMs + snapshotAgeMs(state, server);
  const { config, members } = status;
  const quorum = quorumOf(status);
  const votes = `${quorumText(quorum)}${neededText(quorum)}`;
  const voters = voterLines(context, status, nowMs);
  return [
    ...(server === focused(state) ? [] : fieldLines(state, "as seen by", server.label, "caution")),
    ...fieldLines(state, "leader", ...leaderField(status, nowMs)),
    ...(config === undefined
      ? fieldLines(state, "votes", "no cluster yet", "bad")
      : fieldLines(state, "votes", votes, quorum.responding < quorum.needed ? "bad" : "plain")),
    ...fieldLines(
      state,
      "servers",
      members.map((one) => islandNameAt(status, one) ?? one).join("  ") || "none",
    ),
    ...(voters.length > 1 ? [emptyLine, ...voters] : []),
    ...islandProblems(status).flatMap(({ blocks, text, fix }, at) => [
      ...(at === 0 ? [emptyLine] : []),
      ...fieldLines(state, blocks ? "blocked" : "warning", text, blocks ? "bad" : "caution"),
      ...fieldLines(state, "", fix, "faint"),
    ]),
  ];
}

/** `eu (https://eu:9341)`, or the endpoint alone. */
function serverText(status: IslandsStatus, endpoint: string): string {
  const name = islandNameAt(status, endpoint);
  return name === undefined ? endpoint : `${name} (${endpoint})`;
}

function leaderField(status: IslandsStatus, nowMs: number): readonly [string, Tone] {
  const { leaderEndpoint, selfEndpoint, term, leaderExpiresAtMs = 0 } = status;
  if (leaderEndpoint === undefined)
    return ["none is known; each island coordinates by itself", "caution"];
  const isSelf = leaderEndpoint === selfEndpoint && status.name === undefined;
  const who = `${serverText(status, leaderEndpoint)}${isSelf ? " (this server)" : ""}`;
  const leftMs = leaderExpiresAtMs - nowMs;
  const lease = leftMs > 0 ? `${ageText(leftMs)} left` : "lease ended";
  return [`${who}, term ${term}, ${lease}`, leftMs > 0 ? "plain" : "caution"];
}

function fieldLines(
  state: DashboardState,
  label: string,
  text: string,
  tone?: Tone,
): readonly Line[] {
  return wrapText(text, state.size.columns - labelWidth - 2).map((part, at) =>
    line(" ", span((at === 0 ? label : "").padEnd(labelWidth), "faint"), span(part, tone)),
  );
}

/** A row of the voters' table: an island, or a witness, which has no server and so no counts. */
type VoterRow = VoterPeerStatus & Partial<IslandPeerStatus> & { readonly store?: string };

function voterLines({ state, glyphs }: RenderContext, status: IslandsStatus, nowMs: number) {
  const voters: readonly VoterRow[] = [...status.islands, ...status.witnesses];
  const reachability = ({ reachable, seenAtMs }: VoterRow): Span => {
    if (reachable) return span("yes", "good");
    return span(seenAtMs === undefined ? "no" : `no, ${ageText(nowMs - seenAtMs)}`, "bad");
  };
  const hash = ({ backendHash, store }: VoterRow): Span =>
    store === undefined
      ? span(shortHash(backendHash ?? ""), backendHash === status.backendHash ? "accent" : "plain")
      : span("witness");
  const sign = ({ reachable }: VoterRow): Span =>
    reachable ? span(glyphs.live, "good") : span(glyphs.lost, "bad");
  const address = ({ name = "", store, endpoint, backendHash = "" }: VoterRow): Span =>
    span(`${name} ${store ?? endpoint ?? shortHash(backendHash)}`.trim(), "strong");
  const voterList = ({ epoch }: VoterRow): Span => {
    if (!epoch) return span("-");
    return epoch < (status.config?.epoch ?? 0) ? span("outdated", "caution") : span("current");
  };
  const columns: readonly Column<VoterRow>[] = [
    column("", 1, sign),
    column("ISLAND OR WITNESS", 17, address, { grow: 1, widthMax: 48, cut: "middle" }),
    column("HASH", 12, hash, { minWindowWidth: 100 }),
    column("ROLE", 11, roleOf),
    column("ANSWERS", 11, reachability, { minWindowWidth: 52 }),
    column("VOTER LIST", 10, voterList, { minWindowWidth: 80 }),
    right("UNSENT", 6, ({ lag }) => countCell(lag, "caution"), { minWindowWidth: 68 }),
    right("DOUBT", 5, (one) => countCell(one.reachable ? one.inDoubt : undefined, "bad"), {
      minWindowWidth: 59,
    }),
  ];
  const { head, row } = table(columns, state.size.columns, voters);
  return [head, ...fitting(state, voters.map(row))];
}

function fitting({ filters }: DashboardState, rows: readonly Line[]): readonly Line[] {
  return rows.filter((row) => fitsText(filters.cluster, [lineText(row)]));
}

function roleOf({ role }: VoterRow): Span {
  if (role === "voter") return span(role);
  if (role === "member") return span("no vote", "faint");
  return span(role, role === "foreign" ? "bad" : "caution");
}

/** For the header, in at most `width` cells: who leads, or what keeps the islands from deciding. */
export function leaderSpan(status: IslandsStatus, width: number): Span {
  const problem = islandProblems(status).find(({ blocks }) => blocks);
  const { leaderEndpoint, selfEndpoint } = status;
  if (problem !== undefined) return span(problem.kind, "bad");
  if (leaderEndpoint === undefined) return span("no leader", "caution");
  const name = islandNameAt(status, leaderEndpoint);
  if (name === undefined && leaderEndpoint === selfEndpoint) return span("leads", "accent");
  return span(
    `leader ${cut(name ?? leaderEndpoint.replace(/^\w+:\/\//, ""), width - 7, "middle")}`,
  );
}
