/** The whole screen as lines, exactly as many as the window has rows. Pure: state in, lines out. */

import { cellWidth, clean, cut, sized } from "../../cli/output/cells.ts";
import { confirmation, consequences, type SheetOverlay, sheetOf } from "../view-model/overlays.ts";
import { rowsOf } from "../view-model/rows.ts";
import {
  bodyRows,
  type DashboardState,
  focused,
  type Overlay,
  type ScreenName,
  type ServerState,
  screenNames,
} from "../view-model/state.ts";
import { islandLines, leaderSpan } from "./cluster.ts";
import {
  asciiGlyphs,
  asciiLine,
  type Drawing,
  emptyLine,
  type Line,
  line,
  type Span,
  span,
} from "./line.ts";
import { listBody, phaseText, serverTable, signOf, troubleLine } from "./lists.ts";
import { ageText, chosenSpanText, clockText, grouped } from "./numbers.ts";
import { overviewBody } from "./overview.ts";

/** In a smaller window the dashboard shows only the size it needs. */
const columnsMin = 40;
const windowRowsMin = 10;

export function frameLines(drawing: Drawing): readonly Line[] {
  const { columns, rows } = drawing.state.size;
  // The last row of the window stays empty.
  const windowRows = rows + 1;
  if (columns < columnsMin || windowRows < windowRowsMin) {
    const text = `lockd needs ${columnsMin}x${windowRowsMin}, this is ${columns}x${windowRows}`;
    return padded([line(text.slice(0, columns))], rows);
  }
  const body = padded(bodyLines(drawing), bodyRows(drawing.state));
  const foot = [said(drawing.state), keysLine(drawing.state)];
  const lines = [...headLines(drawing), ...body, ...foot];
  return drawing.glyphs === asciiGlyphs ? lines.map(asciiLine) : lines;
}

function bodyLines(drawing: Drawing): readonly Line[] {
  const { state } = drawing;
  const { overlay, screen } = state;
  if (overlay?.kind === "confirm") return questionBody(state, overlay);
  if (overlay !== undefined) return sheetBody(state, overlay);
  if (screen === "overview") return overviewBody(drawing);
  return screen === "cluster" ? clusterBody(drawing) : listBody(drawing, screen);
}

/** This screen does not scroll, so it says when it is cut off. */
function clusterBody(drawing: Drawing): readonly Line[] {
  const lines = [...serverTable(drawing), emptyLine, ...coordination(drawing)];
  const room = bodyRows(drawing.state);
  if (lines.length <= room) return lines;
  const more = `${lines.length - room + 1} more lines in a taller window`;
  return [...lines.slice(0, room - 1), line(" ", span(more, "caution"))];
}

/** In local mode there is no election, so there are no terms or members to show. */
function coordination(drawing: Drawing): readonly Line[] {
  const ofIsland = islandLines(drawing);
  if (ofIsland.length > 0) return ofIsland;
  const modes = new Set(drawing.state.servers.flatMap(({ look }) => look?.tc.mode ?? []));
  const text = (label: string, value: string): Line =>
    line(" ", span(label.padEnd(12), "faint"), value);
  if (modes.size === 0) return [text("coordinator", "not known yet")];
  if (modes.has("islands")) return [text("coordinator", "select an island to see its cluster")];
  return [
    text("coordinator", "local mode: every server decides for its own store"),
    text("term", "none; terms begin with a second island"),
    text("members", "none beyond the servers above"),
  ];
}

function sheetBody(state: DashboardState, overlay: SheetOverlay): readonly Line[] {
  const { title, lines } = sheetOf(state, overlay);
  const { top } = overlay;
  const height = bodyRows(state) - 2;
  const seen = `${grouped(top + 1)}-${grouped(Math.min(lines.length, top + height))}`;
  const isWhole = lines.length <= height;
  const where = isWhole ? "Esc closes" : `${seen} of ${grouped(lines.length)}  Esc closes`;
  const room = state.size.columns - where.length - 4;
  return [
    line(" ", span(sized(title, room), "accent"), " ", span(where, "faint")),
    emptyLine,
    ...lines.slice(top, top + height).map(({ label, text, tone }) => {
      if (label === undefined) return line("  ", span(text, tone));
      return line("  ", span(label, "strong"), "  ", text);
    }),
  ];
}

function questionBody(
  { size }: DashboardState,
  { action, typed }: Overlay & { readonly kind: "confirm" },
): readonly Line[] {
  const [question = "", ...rest] = consequences(action).map((text) => cut(text, size.columns - 4));
  const asking = span(`type ${confirmation} and Enter: `, "strong");
  return [
    emptyLine,
    line("  ", span(question, "caution")),
    ...rest.map((text) => line("  ", text)),
    emptyLine,
    line("  ", asking, clean(typed), span("▏", "accent")),
    line("  ", span("Esc cancels", "faint")),
  ];
}

function padded(lines: readonly Line[], rows: number): readonly Line[] {
  const missing = Math.max(0, rows - lines.length);
  return [...lines.slice(0, rows), ...Array<Line>(missing).fill(emptyLine)];
}

export function headLines(drawing: Drawing): readonly Line[] {
  const { state, glyphs } = drawing;
  const { columns } = state.size;
  return [tabs(drawing), serverStrip(drawing), line(span(glyphs.rule.repeat(columns), "faint"))];
}

function tabs({ state }: Drawing): Line {
  const { columns } = state.size;
  const clock = clockText(state.nowMs);
  const spans: Span[] = [span(" lockd ", "strong")];
  screenNames.forEach((name, at) => {
    const isShown = name === state.screen;
    const short = name === "transactions" && columns < 100 ? "txns" : name;
    // A narrow window has room for the numbers only, and the name of the screen that is shown.
    const label = columns >= 78 || isShown ? `${at + 1} ${short}` : String(at + 1);
    spans.push(span(isShown ? `[${label}]` : ` ${label} `, isShown ? "accent" : "plain"));
  });
  const used = spans.reduce((sum, { text }) => sum + cellWidth(text), 0);
  const room = columns - used - clock.length - 1;
  return room < 1 ? line(...spans) : line(...spans, span(" ".repeat(room)), span(clock, "faint"));
}

function serverStrip(drawing: Drawing): Line {
  const { state } = drawing;
  const [only] = state.servers;
  if (state.servers.length === 1 && only !== undefined) return oneServer(drawing, only);
  const width = Math.max(10, Math.floor((state.size.columns - 2) / state.servers.length) - 4);
  const spans = state.servers.flatMap((server, at) => [
    span(at === 0 ? " " : "  "),
    signOf(drawing, server),
    span(" "),
    span(
      cut(`${at + 1} ${server.label}${stripNote(server)}`, width, "middle"),
      at === state.focus ? "accent" : "plain",
    ),
  ]);
  return line(...spans);
}

function stripNote({ phase, look }: ServerState): string {
  if (phase === "lost") return " lost";
  const { leaderEndpoint, selfEndpoint = "" } = look?.islands ?? {};
  return phase === "live" && leaderEndpoint === selfEndpoint ? " leads" : "";
}

function oneServer(drawing: Drawing, server: ServerState): Line {
  const { look } = server;
  const { columns } = drawing.state.size;
  const parts = [clean(server.label)];
  if (look !== undefined) {
    // An island is always a server, and the room is needed for its leader.
    if (look.islands === undefined) parts.push(look.mode);
    if (look.version !== undefined) parts.push(`lockd ${look.version}`);
    if (look.uptimeMs !== undefined) parts.push(`up ${ageText(look.uptimeMs)}`);
  }
  const state = phaseText(drawing, server);
  // Old data would name a leader that may be none.
  const islands = server.phase === "live" ? look?.islands : undefined;
  const tail = islands
    ? [state, span("  "), leaderSpan(islands, Math.floor(columns / 2.5))]
    : [state];
  const room = columns - 5 - tail.reduce((sum, { text }) => sum + cellWidth(text), 0);
  return line(" ", signOf(drawing, server), " ", cut(parts.join("  "), room), "  ", ...tail);
}

function said(state: DashboardState): Line {
  const { input, notice, size } = state;
  if (input !== undefined) {
    const sign = input.kind === "filter" ? "/" : ":";
    return line(" ", span(sign, "accent"), clean(input.text), span("▏", "accent"));
  }
  const server = focused(state);
  if (notice !== undefined) {
    return line(" ", span(cut(notice.text, size.columns - 2), notice.tone));
  }
  if (server.failure !== undefined) {
    const { code, detail } = server.failure;
    return line(" ", span(cut(`${code}: ${detail}`, size.columns - 2), "bad"));
  }
  const pieces: Span[] = [];
  if (state.paused) {
    const came = server.held.length === 0 ? "" : `, ${grouped(server.held.length)} events since`;
    pieces.push(span(`paused${came}; p resumes  `, "caution"));
  }
  const filter = state.filters[state.screen];
  if (filter !== "") pieces.push(span(`filter "${clean(filter)}"; Esc clears it  `, "accent"));
  // An empty list shows the error itself. Errors can persist, so they never hide the hints above.
  const trouble = rowsOf(state).length === 0 ? undefined : troubleLine(state);
  if (trouble !== undefined && pieces.length === 0) return trouble;
  if (state.screen === "keys" && server.look?.complete === false) {
    pieces.push(span("not every held key is known here  ", "caution"));
  }
  if (state.namespaces.length > 0) {
    pieces.push(span(`namespaces ${state.namespaces.map(clean).join(", ")}  `, "accent"));
  }
  return line(" ", ...pieces);
}

/** Key hints for the footer; the write hints are inserted after the first three. */
const hints = ["? help", "q quit", "enter more", "/ filter", ": command", "p pause", "y copy id"];

const writeHints: Readonly<Partial<Record<ScreenName, readonly string[]>>> = {
  keys: ["R release"],
  queues: ["D redrive", "X purge"],
};

function keysLine(state: DashboardState): Line {
  const position = positionText(state);
  const mode = state.writable ? "WRITE" : "read-only";
  const right = position === "" ? mode : `${position}  ${mode}`;
  const room = state.size.columns - cellWidth(right) - 2;
  const spans: Span[] = [];
  let used = 1;
  const more = state.writable ? (writeHints[state.screen] ?? []) : [];
  for (const hint of [...hints.slice(0, 3), ...more, ...hints.slice(3)]) {
    if (used + hint.length + 2 > room) break;
    used += hint.length + 2;
    const at = hint.indexOf(" ");
    spans.push(span(hint.slice(0, at), "strong"), span(`${hint.slice(at)}  `, "faint"));
  }
  const space = " ".repeat(Math.max(1, room - used + 1));
  return line(" ", ...spans, space, span(right, state.writable ? "caution" : "faint"));
}

/** `12 of 1,234`. */
function positionText(state: DashboardState): string {
  const { screen } = state;
  if (screen === "overview" || screen === "cluster")
    return `every ${chosenSpanText(state.refreshMs)}`;
  const count = rowsOf(state).length;
  if (count === 0) return "";
  const position = Math.min(state.places[screen].index, count - 1) + 1;
  if (screen !== "keys") return `${position} of ${grouped(count)}`;
  const { look, windows } = focused(state);
  const offset = windows.at(-1)?.offset ?? 0;
  const known = `${grouped(offset + count)}${look?.cursor === undefined ? "" : "+"}`;
  const all = look?.counts === undefined ? known : grouped(look.counts.keysMatching);
  return `${grouped(offset + position)} of ${all}`;
}
