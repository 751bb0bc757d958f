/** The whole screen as lines, exactly as many as the window has rows. Pure: state in, lines out. */

import { cellWidth, clean, cut, sized, wrapped } from "../../cli/output/cells.ts";
import { actionOn, confirmation, consequences, targetOf } from "../view-model/actions.ts";
import { selectedLink } from "../view-model/pages.ts";
import { rowsOf } from "../view-model/rows.ts";
import {
  bodyRows,
  type DashboardState,
  focused,
  headRows,
  type Overlay,
  type ServerState,
  type SheetOverlay,
  screenNames,
  sheetRows,
} from "../view-model/state.ts";
import { clusterBody, leaderSpan } from "./cluster.ts";
import {
  asciiGlyphs,
  asciiLine,
  type Drawing,
  emptyLine,
  type Line,
  line,
  type Span,
  selectedLines,
  span,
} from "./line.ts";
import { listBody, noticeLines, phaseText, signOf, troubleOf } from "./lists.ts";
import { ageText, chosenSpanText, clockText, grouped } from "./numbers.ts";
import { overviewBody } from "./overview.ts";
import { linksOf, sheetOf } from "./sheets.ts";

/** In a smaller window the dashboard shows only the size it needs. */
const columnsMin = 40;
const windowRowsMin = 10;

export function frameLines(drawing: Drawing): readonly Line[] {
  const { columns, rows } = drawing.state.size;
  // The last row of the window stays empty.
  const windowRows = rows + 1;
  if (columns < columnsMin || windowRows < windowRowsMin) {
    const text = `lockd needs ${columnsMin}x${windowRowsMin}, this is ${columns}x${windowRows}`;
    return padded(
      wrapped(text, Math.max(1, columns)).map((piece) => line(piece)),
      rows,
    );
  }
  // The body and the notice share their rows: a long error covers the body's last lines.
  const room = bodyRows(drawing.state) + 1;
  const notice = said(drawing.state).slice(0, room);
  const body = padded(bodyLines(drawing), room - notice.length);
  const lines = [...headLines(drawing), ...body, ...notice, keysLine(drawing.state)];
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

function sheetBody(state: DashboardState, overlay: SheetOverlay): readonly Line[] {
  const { columns } = state.size;
  const sheet = sheetOf(state, overlay);
  const { title, lines } = sheet;
  const height = sheetRows(state);
  const top = Math.min(overlay.top, Math.max(0, lines.length - height));
  const seen = `${grouped(top + 1)}-${grouped(Math.min(lines.length, top + height))}`;
  const where = lines.length <= height ? "" : ` ${seen} of ${grouped(lines.length)}`;
  const name = sized(title, columns - where.length - 2, { cut: "middle" });
  const { links, index } = linksOf(sheet, overlay);
  const { first = 0, last = -1 } = links[index] ?? {};
  const selected = selectedLines(lines.slice(first, last + 1), columns);
  return [
    line(" ", span(name, "accent"), span(where, "faint")),
    ...(bodyRows(state) - height > 1 ? [emptyLine] : []),
    ...lines.slice(top, top + height).map((one, at) => selected[top + at - first] ?? one),
  ];
}

/** A low window has room only for the question and the answer. */
function questionBody(
  state: DashboardState,
  { action, typed }: Overlay & { readonly kind: "confirm" },
): readonly Line[] {
  const width = state.size.columns - 4;
  const room = bodyRows(state) + 1;
  const [question, result] = consequences(action);
  const asking = wrapped(question, width).map((text) => line("  ", span(text, "caution")));
  const follows = wrapped(result, width).map((text) => line("  ", text));
  const prompt = `type ${confirmation} and Enter: `;
  const answer = line("  ", span(prompt, "strong"), ...typedSpans(typed, width - prompt.length));
  const whole = [emptyLine, ...asking, ...follows, emptyLine, answer];
  if (whole.length <= room) return whole;
  const isRoom = asking.length + follows.length < room;
  return [...asking.slice(0, room - 1), ...(isRoom ? follows : []), answer];
}

/** Typed text and the cursor, which stays in view. */
function typedSpans(text: string, width: number): readonly Span[] {
  return [span(cut(text, width - 1, "middle")), span("▏", "accent")];
}

function padded(lines: readonly Line[], rows: number): readonly Line[] {
  const missing = Math.max(0, rows - lines.length);
  return [...lines.slice(0, rows), ...Array<Line>(missing).fill(emptyLine)];
}

export function headLines(drawing: Drawing): readonly Line[] {
  const { state, glyphs } = drawing;
  const { columns } = state.size;
  const rule = line(span(glyphs.rule.repeat(columns), "faint"));
  return [tabs(drawing), serverStrip(drawing), rule].slice(0, headRows(state));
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
  const { servers, focus, size } = state;
  const share = Math.floor((size.columns - 1) / servers.length) - 4;
  const named = (server: ServerState, at: number, width: number): readonly Span[] => {
    const note = stripNote(server);
    const name = cut(server.label.replace(/^\w+:\/\//, ""), width - note.length - 3, "middle");
    const text = `${at + 1} ${name}${note}`;
    return [
      span(" "),
      signOf(drawing, server),
      span(` ${text} `, at === focus ? "accent" : "plain"),
    ];
  };
  if (share >= 18) return line(...servers.flatMap((server, at) => named(server, at, share)));
  // With little room, the others are only their signs.
  const signs = servers.map((server) => signOf(drawing, server));
  return line(
    " ",
    ...signs,
    " ",
    ...named(focused(state), focus, size.columns - servers.length - 6),
  );
}

function stripNote({ phase, look }: ServerState): string {
  if (phase === "lost") return " lost";
  const { leaderEndpoint, selfEndpoint = "" } = look?.islands ?? {};
  return phase === "live" && leaderEndpoint === selfEndpoint ? " leads" : "";
}

function oneServer(drawing: Drawing, server: ServerState): Line {
  const { look } = server;
  const { columns } = drawing.state.size;
  const state = phaseText(drawing, server, columns / 2);
  // Old data would name a leader that may be none.
  const islands = server.phase === "live" ? look?.islands : undefined;
  const tail = islands
    ? [state, span("  "), leaderSpan(islands, Math.floor(columns / 2.5))]
    : [state];
  const room = columns - 6 - tail.reduce((sum, { text }) => sum + cellWidth(text), 0);
  const facts = [
    // An island is always a server, and the room is needed for its leader.
    look?.islands === undefined ? look?.mode : undefined,
    look?.version && `lockd ${look.version}`,
    look?.mode === "server" && look.uptimeMs !== undefined && `up ${ageText(look.uptimeMs)}`,
  ].filter((fact) => typeof fact === "string");
  // The label may be shortened, but a fact is whole or left out.
  const restOf = (): string => facts.map((fact) => `  ${clean(fact)}`).join("");
  const labelWidth = Math.min(30, cellWidth(server.label));
  while (facts.length > 0 && labelWidth + restOf().length > room) facts.pop();
  const label = cut(server.label, room - restOf().length, "middle");
  return line(" ", signOf(drawing, server), " ", label, span(restOf(), "faint"), "  ", ...tail);
}

/** The input line, a notice or the state of the view; no line if there is nothing to say. */
function said(state: DashboardState): readonly Line[] {
  const { input, notice, size, screen, overlay } = state;
  if (overlay?.kind === "confirm") return [];
  if (input !== undefined) {
    const sign = input.kind === "filter" ? "/" : ":";
    return [line(" ", span(sign, "accent"), ...typedSpans(input.text, size.columns - 3))];
  }
  if (notice !== undefined) return noticeLines(state, notice);
  const { failure, held, look, phase } = focused(state);
  // The first screen shows the error itself.
  if (failure !== undefined && (overlay ? overlay.kind !== "text" : screen !== "overview")) {
    const error = span(`${failure.code}: ${failure.detail}`, phase === "lost" ? "bad" : "caution");
    const lines = noticeLines(state, error);
    // It lasts, so it must not cover all else.
    if (lines.length <= bodyRows(state) / 2) return lines;
    return noticeLines(state, span(`${failure.code}: press 1 for the cause`, error.tone));
  }
  const came = held.length === 0 ? "" : `, ${grouped(held.length)} events since`;
  const filter = overlay === undefined ? state.filters[screen] : "";
  const pieces = [
    state.paused && `paused${came}; p resumes`,
    filter !== "" && `filter "${filter}"; Esc clears it`,
  ].filter((text) => text !== false);
  // An empty list shows the error itself. Errors can persist, so they never hide the hints above.
  const trouble = overlay || rowsOf(state).length === 0 ? undefined : troubleOf(state);
  if (trouble !== undefined && pieces.length === 0) return noticeLines(state, trouble);
  if (screen === "keys" && look?.complete === false)
    pieces.push("not every held key is known here");
  if (state.namespaces.length > 0) pieces.push(`namespaces ${state.namespaces.join(", ")}`);
  const text = cut(pieces.join("  "), size.columns - 2);
  return text === "" ? [] : [line(" ", span(text, state.paused ? "caution" : "accent"))];
}

/** The keys that do something now, most useful first. */
function hintsOf(state: DashboardState): readonly string[] {
  const { overlay, input } = state;
  if (overlay?.kind === "confirm") return ["esc cancel"];
  if (input !== undefined)
    return [`enter ${input.kind === "filter" ? "keep" : "run"}`, "esc cancel"];
  if (overlay?.kind === "help") return ["esc back"];
  const target = targetOf(state);
  const can = (kind: "release" | "purge", isOne = false): boolean =>
    typeof actionOn(target, kind, isOne) !== "string";
  const all = can("purge") ? ["D put all back", "X delete all"] : [];
  const letters = can("purge", true) ? ["d put back", "x delete", "D/X all"] : all;
  const possible = can("release") ? ["R release"] : letters;
  const actions = state.writable ? possible : [];
  if (overlay !== undefined) {
    const open = selectedLink(state, overlay) === undefined ? [] : ["enter open"];
    const locked = possible.length > actions.length ? ["--write for actions"] : [];
    return ["esc back", ...open, ...actions, "y copy", "? help", ...locked];
  }
  const tab = state.servers.length > 1 ? ["tab next server"] : [];
  return ["? help", "q quit", "enter open", ...actions, ...tab, "y copy", "/ filter", ": command"];
}

function keysLine(state: DashboardState): Line {
  const { columns } = state.size;
  const position = state.overlay === undefined && columns >= 60 ? positionText(state) : "";
  const mode = state.writable ? "WRITE" : "read-only";
  const right = position === "" ? mode : `${position}  ${mode}`;
  const room = columns - cellWidth(right) - 1;
  const spans: Span[] = [];
  let used = 1;
  for (const hint of hintsOf(state)) {
    if (used + hint.length + 2 > room) break;
    used += hint.length + 2;
    const at = hint.indexOf(" ");
    spans.push(span(hint.slice(0, at), "strong"), span(`${hint.slice(at)}  `, "faint"));
  }
  const space = " ".repeat(room - used);
  return line(" ", ...spans, space, span(right, state.writable ? "caution" : "faint"));
}

/** `12 of 1,234`. */
function positionText(state: DashboardState): string {
  const { screen } = state;
  if (screen === "overview") return "";
  if (screen === "cluster") return `every ${chosenSpanText(state.refreshMs)}`;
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
