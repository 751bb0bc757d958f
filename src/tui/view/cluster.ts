/** The cluster screen: servers, who owns their store, the islands' leader, and what is wrong. */
import {
  islandProblems,
  neededText,
  quorumOf,
  quorumText,
  shortHash,
} from "../../api/island-health.ts";
import type { IslandSighting, IslandsStatus, VoterSighting } from "../../api/islands.ts";
import type { StoreServer } from "../../cli/observe/ha-report.ts";
import { cut, wrapped } from "../../cli/output/cells.ts";
import {
  bodyRows,
  type DashboardState,
  focused,
  lookAgeMs,
  type ServerState,
} from "../view-model/state.ts";
import {
  type Drawing,
  emptyLine,
  type Line,
  line,
  type Span,
  scrolledLines,
  span,
  type Tone,
  unicodeGlyphs,
} from "./line.ts";
import { serverTable } from "./lists.ts";
import { ageText, chosenSpanText } from "./numbers.ts";
import { type Column, column, countCell, right, table } from "./table.ts";

const labelWidth = 12;

export function clusterBody(drawing: Drawing): readonly Line[] {
  const { state } = drawing;
  const lines = clusterLines(drawing);
  const height = bodyRows(state);
  const top = Math.min(state.beyond.cluster, Math.max(0, lines.length - height));
  return scrolledLines(lines, top, height);
}

export function clusterBeyondMax(state: DashboardState): number {
  return Math.max(0, clusterLines({ state, glyphs: unicodeGlyphs }).length - bodyRows(state));
}

function clusterLines(drawing: Drawing): readonly Line[] {
  const groups = [serverTable(drawing), ownerLines(drawing), coordination(drawing)];
  return groups.flatMap((one, at) => (at > 0 && one.length > 0 ? [emptyLine, ...one] : one));
}

/** In local mode there is no election, so there are no terms or members to show. */
function coordination(drawing: Drawing): readonly Line[] {
  const { state } = drawing;
  const ofIsland = islandLines(drawing);
  if (ofIsland.length > 0) return ofIsland;
  const modes = new Set(state.servers.flatMap(({ look }) => look?.tc.mode ?? []));
  if (modes.size === 0) return [];
  if (modes.has("islands")) return fact(state, "islands", "Tab to an island to see its cluster");
  return fact(state, "islands", "none (local mode): transactions stay within this store");
}

/** What each endpoint of a server says about its store. */
function storeServers({ owners, look, label, phase }: ServerState): readonly StoreServer[] {
  if (owners !== undefined) return owners;
  if (phase !== "live" || look?.ha === undefined) return [];
  const endpoint = /^(https?|unix):/.test(label) ? label : look.ha.ownerEndpoints[0];
  return [{ endpoint: endpoint ?? look.ha.node, status: look.ha }];
}

/** Who owns the store and how far each standby is behind; undefined if nothing is known. */
export function ownerText(server: ServerState): string | undefined {
  const all = storeServers(server);
  const known = all.flatMap(({ status }) => status ?? []);
  if (known.length === 0) {
    return server.phase === "live" && server.look?.mode === "inline" ? "no server" : undefined;
  }
  const owner = (known.find(({ active }) => active) ?? known.find((one) => one.owner))?.owner;
  const others = all.flatMap(({ endpoint, status, error }) => {
    if (status === undefined) return error === undefined ? [] : [`${endpoint} does not answer`];
    if (status.active) return [];
    const { behindMs } = status;
    const lag = behindMs === undefined ? "waits" : `is ${chosenSpanText(behindMs)} behind`;
    return [`standby ${endpoint} ${lag}`];
  });
  const whose = known.some(({ frame }) => frame !== undefined) ? "nobody" : "another server";
  return [`owned by ${owner ?? whose}`, ...others].join("; ");
}

export function ownerLines({ state }: Drawing): readonly Line[] {
  const { look } = focused(state);
  const servers = state.servers.flatMap(storeServers);
  const role = ({ status, error }: StoreServer): Span => {
    if (status !== undefined) return status.active ? span("owner", "good") : span("standby");
    return error === undefined ? span("too old", "faint") : span("no answer", "bad");
  };
  const behind = ({ status }: StoreServer): string =>
    status?.active === false && status.behindMs !== undefined
      ? chosenSpanText(status.behindMs)
      : "-";
  const grows = { grow: 1, widthMax: 48, cut: "middle" } as const;
  const columns: readonly Column<StoreServer>[] = [
    column("ENDPOINT", 16, ({ endpoint }) => span(endpoint, "strong"), grows),
    column("ROLE", 9, role),
    right("BEHIND", 7, behind),
    right("FRAME", 9, ({ status }) => String(status?.frame ?? "-"), 72),
    column("OWNER", 12, ({ status }) => status?.owner ?? "-", { ...grows, from: 60 }),
  ];
  const { head, row } = table(columns, state.size.columns, servers);
  const owner = ownerText(focused(state));
  return [
    ...(look?.store ? fact(state, "store", look.store) : []),
    ...(owner ? fact(state, "owner", owner.replace(/^owned by /, "").split("; ")[0] ?? "") : []),
    ...(servers.length > 1 || servers[0]?.status?.active === false
      ? [emptyLine, head, ...servers.map(row)]
      : []),
    ...servers.flatMap(({ endpoint, error }) =>
      error === undefined ? [] : fact(state, "no answer", `${endpoint}: ${error}`, "bad"),
    ),
  ];
}

/** Of the server that the screens show; none unless that is an island. */
export function islandLines(drawing: Drawing): readonly Line[] {
  const { state } = drawing;
  const server = focused(state);
  const { islands: status, nowUnixMs = 0 } = server.look ?? {};
  if (status === undefined) return [];
  const nowMs = nowUnixMs + lookAgeMs(state, server);
  const { config, members } = status;
  const quorum = quorumOf(status);
  const votes = `${quorumText(quorum)}${neededText(quorum)}; epoch ${config?.epoch}`;
  const holders = holderLines(drawing, status, nowMs);
  return [
    ...fact(state, "leader", ...leaderFact(status, nowMs)),
    ...(config === undefined
      ? fact(state, "votes", "no cluster yet", "bad")
      : fact(state, "votes", votes, quorum.answering < quorum.needed ? "bad" : "plain")),
    ...fact(state, "members", members.join("  ") || "none"),
    ...(holders.length > 1 ? [emptyLine, ...holders] : []),
    ...islandProblems(status).flatMap(({ blocks, text, fix }, at) => [
      ...(at === 0 ? [emptyLine] : []),
      ...fact(state, blocks ? "blocked" : "warning", text, blocks ? "bad" : "caution"),
      ...fact(state, "", fix, "faint"),
    ]),
  ];
}

function leaderFact(status: IslandsStatus, nowMs: number): readonly [string, Tone] {
  const { leaderEndpoint, selfEndpoint, term, leaderExpiresAtMs = 0 } = status;
  if (leaderEndpoint === undefined) return ["none is known", "bad"];
  const who = `${leaderEndpoint}${leaderEndpoint === selfEndpoint ? " (this server)" : ""}`;
  const leftMs = leaderExpiresAtMs - nowMs;
  const lease = leftMs > 0 ? `${ageText(leftMs)} left` : "lease ended";
  return [`${who}, term ${term}, ${lease}`, leftMs > 0 ? "plain" : "caution"];
}

function fact(state: DashboardState, label: string, text: string, tone?: Tone): readonly Line[] {
  return wrapped(text, state.size.columns - labelWidth - 2).map((part, at) =>
    line(" ", span((at === 0 ? label : "").padEnd(labelWidth), "faint"), span(part, tone)),
  );
}

/** An island, or a witness, which has no server and so no counts. */
type Holder = VoterSighting & Partial<IslandSighting> & { readonly store?: string };

function holderLines({ state, glyphs }: Drawing, status: IslandsStatus, nowMs: number) {
  const answers = ({ reachable, seenAtMs }: Holder): Span => {
    if (reachable) return span("yes", "good");
    return span(seenAtMs === undefined ? "no" : `no, ${ageText(nowMs - seenAtMs)}`, "bad");
  };
  const name = ({ backendHash, store }: Holder): Span =>
    store === undefined
      ? span(shortHash(backendHash ?? ""), backendHash === status.backendHash ? "accent" : "plain")
      : span("witness");
  const sign = ({ reachable }: Holder): Span =>
    reachable ? span(glyphs.live, "good") : span(glyphs.lost, "bad");
  const address = ({ store, endpoint, backendHash = "" }: Holder): Span =>
    span(store ?? endpoint ?? shortHash(backendHash), "strong");
  const columns: readonly Column<Holder>[] = [
    column("", 1, sign),
    column("ISLAND OR WITNESS", 17, address, { grow: 1, widthMax: 48, cut: "middle" }),
    column("HASH", 12, name, { from: 100 }),
    column("ROLE", 11, roleOf),
    column("ANSWERS", 11, answers, { from: 52 }),
    right("EPOCH", 5, ({ epoch }) => String(epoch || "-"), 76),
    right("LAG", 4, ({ lag }) => countCell(lag, "caution"), 66),
    right("DOUBT", 5, (one) => countCell(one.reachable ? one.inDoubt : undefined, "bad"), 59),
  ];
  const { head, row } = table(columns, state.size.columns);
  return [head, ...[...status.islands, ...status.witnesses].map(row)];
}

function roleOf({ role }: Holder): Span {
  if (role === "voter") return span(role);
  if (role === "member") return span("no vote", "faint");
  return span(role, role === "foreign" ? "bad" : "caution");
}

/** For the header, in at most `width` cells: who leads, or what keeps the islands from deciding. */
export function leaderSpan(status: IslandsStatus, width: number): Span {
  const trouble = islandProblems(status).find(({ blocks }) => blocks);
  const { leaderEndpoint, selfEndpoint } = status;
  if (trouble !== undefined || leaderEndpoint === undefined) {
    return span(trouble?.kind ?? "no leader", "bad");
  }
  if (leaderEndpoint === selfEndpoint) return span("leads", "accent");
  return span(`leader ${cut(leaderEndpoint.replace(/^\w+:\/\//, ""), width - 7, "middle")}`);
}
