/** The table of servers, and how other tables show a server's name and state. */

import type { QrfState } from "../../api/observation.ts";
import { cut } from "../../cli/output/cells.ts";
import { islandNameWidth, isServerShown, serverNoun, viewOf } from "../view-model/islands.ts";
import type { Row } from "../view-model/row.ts";
import {
  type DashboardState,
  focused,
  type ServerState,
  snapshotAgeMs,
} from "../view-model/state.ts";
import { stuckItemsOf } from "../view-model/stuck-rows.ts";
import {
  type Line,
  type RenderContext,
  type Span,
  selectedLines,
  span,
  type Tone,
} from "./line.ts";
import { ageText, counted, durationText } from "./numbers.ts";
import { type Column, column, right, table } from "./table.ts";

/** What the server does about its load. */
const loadTexts: Readonly<Record<QrfState, string>> = {
  disengaged: "normal",
  soft_arm: "high",
  engaged: "overloaded",
  recovery: "recovering",
};

/** The label or, for several endpoints of one store, the owner's and the number of standbys. */
export function serverName({ label, owners = [] }: ServerState): string {
  const owner = owners.find(({ status }) => status?.active);
  const standbys = owners.filter(({ status }) => status?.active === false).length;
  if (owner === undefined || !label.includes(",")) return label;
  return standbys === 0 ? owner.endpoint : `${owner.endpoint} + ${counted(standbys, "standby")}`;
}

export function serverTable(context: RenderContext): readonly Line[] {
  const { state } = context;
  const columns: readonly Column<ServerState>[] = [
    column("", 1, (server) => statusSymbolOf(context, server)),
    column(serverNoun(state).toUpperCase(), 18, (server) => span(serverName(server), "strong"), {
      grow: 1,
      widthMax: 60,
      cut: "middle",
    }),
    phaseColumn(context),
    column("MODE", 6, ({ snapshot }) => snapshot?.mode ?? "-", { minWindowWidth: 70 }),
    column("VERSION", 8, ({ snapshot }) => snapshot?.version ?? "-", { minWindowWidth: 62 }),
    right(
      "UP",
      7,
      ({ snapshot, phase }) =>
        phase !== "live" || snapshot === undefined ? "-" : ageText(snapshot.uptimeMs),
      { minWindowWidth: 52 },
    ),
    column("LOAD", 10, ({ snapshot }) => (snapshot ? loadTexts[snapshot.qrfState] : "-"), {
      minWindowWidth: 90,
    }),
    column("STORE", 10, ({ snapshot }) => snapshot?.store ?? "-", { grow: 2, minWindowWidth: 100 }),
  ];
  const { head, row } = table(columns, state.size.columns, state.servers);
  const shown = state.servers.filter((server) => isServerShown(state, server)).map(row);
  return [head, ...withSelected(shown, state.selections.cluster.index, state)];
}

/** As wide as its longest text. */
function phaseColumn(context: RenderContext): Column<ServerState> {
  const { servers, size } = context.state;
  const width = size.columns < 80 ? 0 : size.columns * 0.3;
  const cell = (server: ServerState) => phaseText(context, server, width);
  return column("STATE", Math.max(5, ...servers.map((one) => cell(one).text.length)), cell);
}

/** The symbol for a server's state; its shape says the same as its colour. */
export function statusSymbolOf({ glyphs }: RenderContext, { phase, snapshot }: ServerState): Span {
  if (phase === "lost" || stuckItemsOf(snapshot).storeProblem) return span(glyphs.lost, "bad");
  if (phase !== "live" || snapshot?.draining === true) return span(glyphs.waiting, "caution");
  return span(glyphs.live, "good");
}

/** The server's state in words; with its lag, or the age of its data, if that fits `width`. */
export function phaseText({ state }: RenderContext, server: ServerState, width: number): Span {
  const age =
    server.snapshot === undefined ? "" : `, data ${ageText(snapshotAgeMs(state, server))} old`;
  const fitting = (word: string, more: string, tone: Tone): Span =>
    span(word.length + more.length > width ? word : word + more, tone);
  if (server.isCounting) return fitting("counting", age, "caution");
  if (server.phase === "connecting") return span("connecting", "caution");
  if (server.phase === "live") {
    if (stuckItemsOf(server.snapshot).storeProblem) return span("store fault", "bad");
    if (server.snapshot?.draining === true) return span("draining", "caution");
    const { countPauseMs } = server;
    if (countPauseMs === undefined) return span("live", "good");
    return fitting(`every ${durationText(countPauseMs)}`, age, "good");
  }
  const isPassive = server.phase === "passive";
  const { behindMs } = server.owners?.[0]?.status ?? {};
  const more = isPassive && behindMs !== undefined ? `, ${durationText(behindMs)} behind` : age;
  return isPassive ? fitting("passive", more, "caution") : fitting("not reachable", more, "bad");
}

function withSelected(
  lines: readonly Line[],
  selected: number,
  { size }: DashboardState,
): readonly Line[] {
  return lines.flatMap((one, at) => (at === selected ? selectedLines([one], size.columns) : one));
}

/** The island of a row; `?` marks one that does not respond. */
export function islandColumn(state: DashboardState): readonly Column<{ readonly row: Row }>[] {
  const width = islandNameWidth(state);
  const cell = ({ row }: { readonly row: Row }): Span => {
    const { label, phase } = focused(viewOf(state, row));
    const name = cut(label, width, "middle");
    return phase === "live" ? span(name, "good") : span(`${name}?`, "bad");
  };
  return state.showsIslands ? [column("", width + 1, cell)] : [];
}
