/** The first screen: a card per server, the leases that expire first, and the fullest queues. */
import type { OverviewTrouble } from "../../api/observation.ts";
import type { QueueCounted, QueueSummary } from "../../api/queues.ts";
import { cellWidth, clean, cut, sized, wrapped } from "../../cli/output/cells.ts";
import type { Look } from "../source/dashboard-source.ts";
import { queueId } from "../view-model/looks.ts";
import { bodyRows, type DashboardState, focused, type ServerState } from "../view-model/state.ts";
import { type Drawing, emptyLine, type Line, line, pointer, type Span, span } from "./line.ts";
import { leaseTable, phaseText, queueTable, signOf } from "./lists.ts";
import { ageText, compact, grouped, isAtLeast } from "./numbers.ts";

const cardWidthMin = 38;

export function overviewBody(drawing: Drawing): readonly Line[] {
  const above = [...cardLines(drawing), ...failureLines(drawing.state)];
  const room = bodyRows(drawing.state) - above.length;
  if (room < 4) return above;
  // With little room, one list is more useful than two tiny ones.
  if (room < 9) return [...above, ...leasesPart(drawing, room)];
  const half = Math.floor((room - 2) / 2);
  const leases = leasesPart(drawing, half);
  const space = Array<Line>(Math.max(0, half + 1 - leases.length)).fill(emptyLine);
  return [...above, ...leases, ...space, ...queuesPart(drawing, room - half - 1)];
}

/** The full error text; other screens have room only for its beginning. */
function failureLines(state: DashboardState): readonly Line[] {
  const { failure } = focused(state);
  if (failure === undefined) return [];
  const lines = wrapped(`${failure.code}: ${failure.detail}`, state.size.columns - 4);
  return [...lines.map((text) => line("   ", span(text, "bad"))), emptyLine];
}

/** Lays out as many cards side by side as fit, and wraps the rest. */
function cardLines(drawing: Drawing): readonly Line[] {
  const { servers, size } = drawing.state;
  const perRow = Math.max(1, Math.min(servers.length, Math.floor(size.columns / cardWidthMin)));
  const width = Math.floor((size.columns - 1) / perRow) - 1;
  const cards = servers.map((server, index) => card(drawing, server, index, width));
  const lines: Line[] = [];
  for (let from = 0; from < cards.length; from += perRow) {
    const beside = cards.slice(from, from + perRow);
    const rows = Math.max(...beside.map((one) => one.length));
    for (let row = 0; row < rows; row += 1) {
      lines.push(line(...beside.flatMap((one) => [span(" "), ...(one[row] ?? [])])));
    }
  }
  return lines;
}

type CardRow = readonly Span[];

function card(
  drawing: Drawing,
  server: ServerState,
  index: number,
  width: number,
): readonly CardRow[] {
  const { state } = drawing;
  const isOne = state.servers.length === 1;
  const rows = [...cardFacts(server, isOne), []].map((facts) => filled(facts, width));
  // A single server is already named in the screen's header.
  if (isOne) return rows;
  const phase = phaseText(drawing, server);
  const label = sized(server.label, width - phase.text.length - 6, { cut: "middle" });
  const head: CardRow = [
    span(state.places.overview.index === index ? pointer : " ", "accent"),
    signOf(drawing, server),
    span(" "),
    span(label, index === state.focus ? "accent" : "strong"),
    span("  "),
    phase,
    span(" "),
  ];
  return [head, ...rows];
}

interface Fact {
  readonly label: string;
  readonly value: string;
  readonly tone?: Span["tone"] | undefined;
  readonly mayBeCut?: boolean;
}

/** Cuts or pads a row to the card's width. */
function filled(facts: readonly Fact[], width: number): CardRow {
  const spans: Span[] = [span("   ")];
  let used = 3;
  for (const { label, value, tone = "plain", mayBeCut = false } of facts) {
    const text = cut(value, Math.max(0, width - used - label.length - 3));
    // A truncated number would mislead, so leave it out.
    if (text === "" || (!mayBeCut && text !== clean(value))) break;
    spans.push(span(`${label} `, "faint"), span(text, tone), span("  "));
    used += label.length + 3 + cellWidth(text);
  }
  return [...spans, span(" ".repeat(Math.max(0, width - used)))];
}

function cardFacts({ look, failure }: ServerState, isOne: boolean): readonly (readonly Fact[])[] {
  const about: Fact[] = [];
  if (failure !== undefined && !isOne) {
    about.push({ label: failure.code, value: failure.detail, tone: "bad", mayBeCut: true });
  } else if (look !== undefined) {
    const { mode, store, version = "-", uptimeMs } = look;
    if (!isOne) about.push({ label: mode, value: version });
    if (!isOne && uptimeMs !== undefined) about.push({ label: "up", value: ageText(uptimeMs) });
    about.push({ label: "store", value: store, mayBeCut: true });
  }
  if (look === undefined) return isOne ? [] : [about, [], [], []];
  const { counts } = look;
  const unknown = troubleOf(look, "leases") === undefined ? "-" : "not known";
  const keys: readonly Fact[] = [
    { label: "keys held", value: counts === undefined ? unknown : grouped(counts.keysHeld) },
    { label: "waiting", value: counts?.waiters === undefined ? "-" : grouped(counts.waiters) },
    { label: "staged", value: counts === undefined ? "-" : grouped(counts.staged) },
  ];
  return [about, keys, queueFacts(look), txnFacts(look)];
}

function troubleOf({ trouble }: Look, part: OverviewTrouble["part"]): OverviewTrouble | undefined {
  return trouble.find((one) => one.part === part);
}

function queueFacts(look: Look): readonly Fact[] {
  const trouble = troubleOf(look, "queues");
  if (trouble !== undefined) return [{ label: "queues", value: trouble.code, tone: "caution" }];
  const sum = (of: "ready" | "dead" | "inFlight", kind: QueueCounted): string => {
    const isOpen = look.queues.some((queue) => isAtLeast(queue, kind));
    const total = look.queues.reduce((before, queue) => before + queue[of], 0);
    return `${compact(total)}${isOpen ? "+" : ""}`;
  };
  const dead = sum("dead", "dead");
  return [
    { label: "queues", value: `${grouped(look.queues.length)}${look.moreQueues ? "+" : ""}` },
    { label: "ready", value: sum("ready", "messages") },
    { label: "dead", value: dead, tone: dead === "0" ? "plain" : "bad" },
    { label: "in flight", value: sum("inFlight", "messages") },
  ];
}

function txnFacts(look: Look): readonly Fact[] {
  const { transactions, moreTransactions, tc } = look;
  const trouble = troubleOf(look, "transactions");
  if (trouble !== undefined && transactions.length === 0) {
    return [{ label: "transactions", value: trouble.code, tone: "caution" }];
  }
  const doubtful = transactions.filter(({ inDoubt }) => inDoubt).length;
  const count = `${grouped(transactions.length)}${moreTransactions ? "+" : ""}`;
  return [
    { label: "transactions", value: count },
    ...(trouble ? [{ label: "unreadable", value: trouble.code, tone: "caution" as const }] : []),
    { label: "in doubt", value: grouped(doubtful), tone: doubtful > 0 ? "bad" : "plain" },
    { label: "tc", value: tc.mode === "local" ? "local mode" : tc.mode },
  ];
}

function heading({ servers, size, ...state }: DashboardState, text: string): Line {
  const name = servers.length > 1 ? ` on ${servers[state.focus]?.label}` : "";
  return line(" ", span(cut(`${text}${name}`, size.columns - 2), "accent"));
}

function leasesPart(drawing: Drawing, rows: number): readonly Line[] {
  const { state } = drawing;
  const { head, row } = leaseTable(drawing);
  const { look, windows } = focused(state);
  const filter = state.filters.keys.trim();
  const offset = windows.at(-1)?.offset ?? 0;
  // These leases follow the order, page and filter of the keys screen, so say so.
  const title = [
    state.order === "expiry" ? "leases that end first" : "leases by name",
    ...(offset > 0 ? [`from number ${grouped(offset + 1)} on`] : []),
    ...(filter === "" ? [] : [`filter "${filter}"`]),
  ].join(", ");
  const shown = look?.leases.slice(0, Math.max(0, rows - 2)) ?? [];
  return [heading(state, title), head, ...shown.map(row)];
}

function queuesPart(drawing: Drawing, rows: number): readonly Line[] {
  const { head, row } = queueTable(drawing);
  const fullest = [...(focused(drawing.state).look?.queues ?? [])]
    .sort((a, b) => weight(b) - weight(a) || (queueId(a) < queueId(b) ? -1 : 1))
    .slice(0, Math.max(0, rows - 2));
  return [heading(drawing.state, "fullest queues"), head, ...fullest.map(row)];
}

function weight({ ready, delayed, inFlight, dead }: QueueSummary): number {
  return ready + delayed + inFlight + dead;
}
