/** The first screen: what is stuck, the totals, the leases that end first, the fullest queues. */
import { islandsSummary } from "../../api/island-health.ts";
import type { QueueCounted } from "../../api/queues.ts";
import { cellWidth, cut, wrapped } from "../../cli/output/cells.ts";
import type { Look } from "../source/dashboard-source.ts";
import { firstScreen, type Section, stuckOf } from "../view-model/first-screen.ts";
import type { Note, Row } from "../view-model/row.ts";
import { bodyRows, type DashboardState, focused, type ServerState } from "../view-model/state.ts";
import { ownerText } from "./cluster.ts";
import {
  type Drawing,
  emptyLine,
  type Line,
  line,
  scrolledLines,
  selectedLines,
  span,
  type Tone,
  unicodeGlyphs,
} from "./line.ts";
import { leaseTable, phaseColumn, queueTable, signOf } from "./lists.ts";
import { compact, counted, grouped, isAtLeast } from "./numbers.ts";
import { awaitedBlock, type Block, deadBlock, doubtBlock, verdictOf } from "./stuck.ts";
import { type Column, column, countCell, right, type Table, table } from "./table.ts";

export function overviewBody(drawing: Drawing): readonly Line[] {
  const { lines, top, topMax } = scrolled(drawing);
  const { state } = drawing;
  return scrolledLines(lines, Math.min(top + state.beyond.overview, topMax), bodyRows(state));
}

export function overviewBeyondMax(state: DashboardState): number {
  const { top, topMax } = scrolled({ state, glyphs: unicodeGlyphs });
  return topMax - top;
}

/** All lines, and the `top` that has the selected row in the middle, as far as that goes. */
function scrolled(drawing: Drawing) {
  const { state } = drawing;
  const sections = firstScreen(state);
  const named = (...names: readonly Section["name"][]) =>
    sections.filter(({ name }) => names.includes(name));
  const groups = [
    ...named("servers"),
    verdictLines(drawing),
    ...named("notes", "awaited", "dead", "doubt", "tips"),
    totalLines(state),
    ...named("leases", "queues"),
  ];
  const lines = laidOut(drawing, groups, state.places.overview.index);
  const height = bodyRows(state);
  const topMax = Math.max(0, lines.length - height);
  const first = Math.max(
    0,
    lines.findIndex(({ selected }) => selected),
  );
  const last = lines.findLastIndex(({ selected }) => selected);
  const isTop = state.places.overview.index === 0;
  const wanted = isTop ? last + 1 - height : Math.ceil((first + last + 1 - height) / 2);
  return { lines, top: Math.max(0, Math.min(wanted, first, topMax)), topMax };
}

/** For `--once`: the verdict and its tables, at their full length. */
export function stuckLines(drawing: Drawing): readonly Line[] {
  const isStuck = ({ name }: Section): boolean => ["awaited", "dead", "doubt"].includes(name);
  const sections = firstScreen(drawing.state).filter(isStuck);
  return laidOut(drawing, [verdictLines(drawing), ...sections], -1);
}

/** `selected` counts the rows of all sections. A low window has no room for empty lines. */
function laidOut(
  drawing: Drawing,
  groups: readonly (Section | readonly Line[])[],
  selected: number,
): readonly Line[] {
  const { size } = drawing.state;
  let index = -1;
  const drawn = groups.map((group) => {
    if (!("rows" in group)) return group;
    const { head, lines } = blockOf(drawing, group);
    const rows = group.rows.flatMap((row) => {
      index += 1;
      return index === selected ? selectedLines(lines(row), size.columns) : lines(row);
    });
    return [...head, ...rows];
  });
  const gap = bodyRows(drawing.state) > 10 ? [emptyLine] : [];
  return drawn
    .filter(({ length }) => length > 0)
    .flatMap((one, at) => (at ? [...gap, ...one] : one));
}

function blockOf(drawing: Drawing, { name, rows }: Section): Block {
  const { state } = drawing;
  const heading = (text: string) => line(" ", span(cut(text, state.size.columns - 2), "accent"));
  /** The section's name says of which type its items are. */
  const listed = <Item>({ head, row }: Table<Item>, ...above: readonly Line[]): Block => ({
    head: [...above, head],
    lines: ({ item }) => [row(item as Item)],
  });
  const items = rows.map(({ item }) => item as never);
  const notes = (margin: string) => (row: Row) => {
    const { text, tone } = row.item as Note;
    const pieces = wrapped(text, state.size.columns - 2 - margin.length);
    return pieces.map((piece) => line(" ", margin, span(piece, tone)));
  };
  switch (name) {
    case "servers":
      return listed(serversTable(drawing));
    case "notes":
      return { head: [], lines: notes("") };
    case "awaited":
      return awaitedBlock(state, rows);
    case "dead":
      return deadBlock(state, rows);
    case "doubt":
      return doubtBlock(state);
    case "tips":
      return { head: [heading("try in another shell (y copies a line)")], lines: notes("  ") };
    case "leases":
      return listed(leaseTable(drawing, items), heading(leasesTitle(state)));
    case "queues":
      return listed(queueTable(drawing, items), heading("fullest queues"));
  }
}

function verdictLines({ state, glyphs }: Drawing): readonly Line[] {
  const verdict = verdictOf(state);
  if (verdict === undefined) return [];
  const { isCalm, lead, text } = verdict;
  const tone = isCalm ? "good" : lead.startsWith("Stuck") ? "bad" : "caution";
  const head = `${isCalm ? glyphs.calm : "!"} ${lead}`;
  let from = 0;
  return wrapped(`${head} ${text}`, state.size.columns - 2).map((piece) => {
    const end = Math.max(0, head.length - from);
    from += piece.length;
    return line(" ", span(piece.slice(0, end), tone), piece.slice(end));
  });
}

/** These leases follow the order, page and filter of the keys screen, so say so. */
function leasesTitle(state: DashboardState): string {
  const filter = state.filters.keys.trim();
  const offset = focused(state).windows.at(-1)?.offset ?? 0;
  return [
    state.order === "expiry" ? "leases that end first" : "leases by name",
    ...(offset > 0 ? [`from number ${grouped(offset + 1)} on`] : []),
    ...(filter === "" ? [] : [`filter "${filter}"`]),
  ].join(", ");
}

function totalLines(state: DashboardState): readonly Line[] {
  const server = focused(state);
  const { look } = server;
  const filter = state.filters.keys.trim();
  const isHidden = filter !== "" && look?.leases.length === 0;
  const facts = [
    ["now", look && `${totalsOf(look)}${isHidden ? `; no key fits the filter "${filter}"` : ""}`],
    ["store", [look?.store, ownerText(server)].filter((text) => text).join(", ")],
    ["islands", look?.islands && islandsSummary(look.islands)],
  ] as const;
  const labelWidth = look?.islands === undefined ? 7 : 9;
  return facts.flatMap(([label, text]) =>
    (text ? wrapped(text, state.size.columns - labelWidth - 2) : []).map((piece, at) =>
      line(" ", span((at === 0 ? label : "").padEnd(labelWidth), "faint"), piece),
    ),
  );
}

function totalsOf({ counts, complete, leases, queues, transactions, ...look }: Look): string {
  const sum = (of: "ready" | "inFlight", kind: QueueCounted): string => {
    const isOpen = look.moreQueues || queues.some((queue) => isAtLeast(queue, kind));
    const total = queues.reduce((before, queue) => before + queue[of], 0);
    return `${compact(total)}${isOpen ? "+" : ""}`;
  };
  const open = (isOpen: boolean, text: string) => (isOpen ? text.replace(" ", "+ ") : text);
  const held = open(!complete, `${counted(counts?.keysHeld ?? leases.length, "key")} held`);
  const messages = `${sum("ready", "messages")} ready and ${sum("inFlight", "messages")} in flight`;
  const inQueues = open(look.moreQueues, counted(queues.length, "queue"));
  return [
    counts?.staged ? `${held}, ${grouped(counts.staged)} staged` : held,
    queues.length > 0 && `${inQueues}, ${messages}`,
    transactions.length > 0 && open(look.moreTransactions, counted(transactions.length, "txn")),
  ]
    .filter((text) => text !== false)
    .join("; ");
}

function serversTable(drawing: Drawing): Table<ServerState> {
  const { servers, focus, size } = drawing.state;
  const count = (title: string, of: (look: Look) => number | undefined, tone: Tone, from = 0) =>
    right(title, 5, ({ look }: ServerState) => countCell(look && of(look), tone), from);
  const name = (one: ServerState) => span(one.label, one === servers[focus] ? "accent" : "strong");
  const widthMax = Math.max(6, ...servers.map(({ label }) => cellWidth(label)));
  const columns: readonly Column<ServerState>[] = [
    column("", 1, (server) => signOf(drawing, server)),
    column("SERVER", 6, name, { grow: 3, widthMax, cut: "middle" }),
    { ...phaseColumn(drawing), from: 60 },
    count("HELD", (look) => look.counts?.keysHeld, "plain", 70),
    count("WAIT", (look) => look.counts?.waiters, "caution"),
    count("DEAD", (look) => stuckOf(look).dead, "bad"),
    count("DOUBT", (look) => stuckOf(look).doubtful.length, "bad"),
  ];
  return table(columns, size.columns, servers);
}
