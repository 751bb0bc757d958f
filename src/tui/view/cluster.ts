/** The cluster screen below its table of servers: leader, islands, witnesses, and what is wrong. */
import { islandTroubles, quorumOf, quorumText, shortHash } from "../../api/island-health.ts";
import type { IslandSighting, IslandsStatus, VoterSighting } from "../../api/islands.ts";
import { cut, wrapped } from "../../cli/output/cells.ts";
import { type DashboardState, focused, lookAgeMs } from "../view-model/state.ts";
import { type Drawing, emptyLine, type Line, line, type Span, span, type Tone } from "./line.ts";
import { ageText, compact } from "./numbers.ts";
import { type Column, table } from "./table.ts";

const labelWidth = 12;

/** Of the server that the screens show; none unless that is an island. */
export function islandLines(drawing: Drawing): readonly Line[] {
  const { state } = drawing;
  const server = focused(state);
  const { islands: status, nowUnixMs = 0 } = server.look ?? {};
  if (status === undefined) return [];
  const nowMs = nowUnixMs + lookAgeMs(state, server);
  const { config, members } = status;
  const quorum = quorumOf(status);
  const votes = `${quorumText(quorum)}, it takes ${quorum.needed}; epoch ${config?.epoch}`;
  const holders = holderLines(drawing, status, nowMs);
  return [
    ...fact(state, "leader", ...leaderFact(status, nowMs)),
    ...(config === undefined
      ? fact(state, "votes", "no cluster yet", "bad")
      : fact(state, "votes", votes, quorum.answering < quorum.needed ? "bad" : "plain")),
    ...fact(state, "members", members.join("  ") || "none"),
    ...(holders.length > 1 ? [emptyLine, ...holders] : []),
    ...islandTroubles(status).flatMap(({ blocks, text, fix }, at) => [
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
  const count = (value: number | undefined, tone: Tone): Span =>
    span(value === undefined ? "-" : compact(value), value ? tone : "faint");
  const answers = ({ reachable, seenAtMs }: Holder): Span => {
    if (reachable) return span("yes", "good");
    return span(seenAtMs === undefined ? "no" : `no, ${ageText(nowMs - seenAtMs)}`, "bad");
  };
  const name = ({ backendHash, store }: Holder): Span =>
    store === undefined
      ? span(shortHash(backendHash ?? ""), backendHash === status.backendHash ? "accent" : "plain")
      : span("witness");
  const number = { align: "right" } as const;
  const columns: readonly Column<Holder>[] = [
    {
      ...{ title: "", width: 1 },
      cell: ({ reachable }) => (reachable ? span(glyphs.live, "good") : span(glyphs.lost, "bad")),
    },
    {
      ...{ title: "ISLAND OR WITNESS", width: 17, grow: 1, widthMax: 48, cut: "middle" },
      cell: ({ store, endpoint, backendHash = "" }) =>
        span(store ?? endpoint ?? shortHash(backendHash), "strong"),
    },
    { title: "HASH", width: 12, from: 100, cell: name },
    { title: "ROLE", width: 11, cell: roleOf },
    { title: "ANSWERS", width: 11, from: 52, cell: answers },
    { title: "EPOCH", width: 5, from: 76, ...number, cell: ({ epoch }) => String(epoch || "-") },
    { title: "LAG", width: 4, from: 66, ...number, cell: ({ lag }) => count(lag, "caution") },
    {
      title: "DOUBT",
      width: 5,
      from: 59,
      ...number,
      cell: (one) => count(one.reachable ? one.inDoubt : undefined, "bad"),
    },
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
  const trouble = islandTroubles(status).find(({ blocks }) => blocks);
  const { leaderEndpoint, selfEndpoint } = status;
  if (trouble !== undefined || leaderEndpoint === undefined) {
    return span(trouble?.kind ?? "no leader", "bad");
  }
  if (leaderEndpoint === selfEndpoint) return span("leads", "accent");
  return span(`leader ${cut(leaderEndpoint.replace(/^\w+:\/\//, ""), width - 7, "middle")}`);
}
