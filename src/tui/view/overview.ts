/** The first screen: what is stuck, the totals, and some staged changes, leases and queues. */

import type { QueueCounted } from "../../api/queues.ts";
import { cellWidth, cut, wrapText } from "../../cli/output/cells.ts";
import { isFromOldServer } from "../../cli/queue/queue-output.ts";
import { islandsSummary } from "../../features/islands/api/island-health.ts";
import { queueId, type Snapshot } from "../source/dashboard-source.ts";
import { backlogTrend } from "../view-model/backlog-trend.ts";
import { clusterReporter, serverNoun } from "../view-model/islands.ts";
import { bodyRows } from "../view-model/layout.ts";
import { currentListPage } from "../view-model/paging.ts";
import type { Note, Row } from "../view-model/row.ts";
import { firstScreen, type Section, stuckItemsOf } from "../view-model/rows.ts";
import { type DashboardState, focused, type ServerState } from "../view-model/state.ts";
import { listedTransactions, transactionCount } from "../view-model/transactions.ts";
import { ownerText } from "./cluster.ts";
import {
  emptyLine,
  type Line,
  line,
  type RenderContext,
  scrolledLines,
  selectedLines,
  span,
  type Tone,
  unicodeGlyphs,
} from "./line.ts";
import { leaseTable, phaseColumn, queueTable, statusSymbolOf } from "./lists.ts";
import { compact, counted, grouped, isAtLeast } from "./numbers.ts";
import {
  type Block,
  contendedBlock,
  deadBlock,
  doubtBlock,
  hasUnknownRetries,
  healthSummaryOf,
  problemBlock,
  retryBlock,
} from "./stuck.ts";
import { type Column, column, countCell, type Listing, right, type Table, table } from "./table.ts";
import { transactionTable, unlistedText } from "./transactions.ts";

export function overviewBody(context: RenderContext): readonly Line[] {
  const { lines, top, topMax } = layoutScrolled(context);
  const { state } = context;
  return scrolledLines(lines, Math.min(top + state.extraScroll.overview, topMax), bodyRows(state));
}

export function overviewExtraScrollMax(state: DashboardState): number {
  const { top, topMax } = layoutScrolled({ state, glyphs: unicodeGlyphs });
  return topMax - top;
}

/** All lines, and the `top` that has the selected row in the middle, as far as that goes. */
function layoutScrolled(context: RenderContext) {
  const { state } = context;
  const sections = firstScreen(state);
  const named = (...names: readonly Section["name"][]) =>
    sections.filter(({ name }) => names.includes(name));
  const groups = [
    ...named("servers"),
    summaryLines(context),
    ...named("notes", "contended", "problems", "retrying", "dead", "doubt", "tips"),
    totalLines(state),
    ...named("leases", "staged", "queues"),
  ];
  const lines = layoutGroups(context, groups, state.selections.overview.index);
  const height = bodyRows(state);
  const topMax = Math.max(0, lines.length - height);
  const first = Math.max(
    0,
    lines.findIndex(({ selected }) => selected),
  );
  const last = lines.findLastIndex(({ selected }) => selected);
  const isTop = state.selections.overview.index === 0;
  const wanted = isTop ? last + 1 - height : Math.ceil((first + last + 1 - height) / 2);
  return { lines, top: Math.max(0, Math.min(wanted, first, topMax)), topMax };
}

/** For `--once`: the health summary and its tables, at their full length. */
export function stuckLines(context: RenderContext): readonly Line[] {
  const isStuck = ({ name }: Section): boolean =>
    ["contended", "problems", "retrying", "dead", "doubt"].includes(name);
  const sections = firstScreen(context.state).filter(isStuck);
  return layoutGroups(context, [summaryLines(context), ...sections], -1);
}

/** `selected` counts the rows of all sections. A low window has no room for empty lines. */
function layoutGroups(
  context: RenderContext,
  groups: readonly (Section | readonly Line[])[],
  selected: number,
): readonly Line[] {
  const { size } = context.state;
  let index = -1;
  const drawn = groups.map((group) => {
    if (!("rows" in group)) return group;
    const { head, lines } = blockOf(context, group);
    const rows = group.rows.flatMap((row) => {
      index += 1;
      return index === selected ? selectedLines(lines(row), size.columns) : lines(row);
    });
    return [...head, ...rows];
  });
  const gap = bodyRows(context.state) > 10 ? [emptyLine] : [];
  return drawn
    .filter(({ length }) => length > 0)
    .flatMap((one, at) => (at ? [...gap, ...one] : one));
}

function blockOf(context: RenderContext, { name, rows }: Section): Block {
  const { state } = context;
  const heading = (text: string) => line(" ", span(cut(text, state.size.columns - 2), "accent"));
  /** The section's name says of which type its items are. */
  const listed = <Item>({ head, lines }: Listing<Item>, ...above: readonly Line[]): Block => ({
    head: [...above, head],
    lines: ({ item }) => lines(item as Item),
  });
  const items = rows.map(({ item }) => item as never);
  const notes = (margin: string) => (row: Row) => {
    const { text, tone } = row.item as Note;
    const pieces = wrapText(text, state.size.columns - 2 - margin.length);
    return pieces.map((piece) => line(" ", margin, span(piece, tone)));
  };
  switch (name) {
    case "servers":
      return listed(serversTable(context));
    case "notes":
      return { head: [], lines: notes("") };
    case "contended":
      return contendedBlock(state, rows);
    case "problems":
      return problemBlock(state, rows);
    case "retrying":
      return retryBlock(state, rows);
    case "dead":
      return deadBlock(state, rows);
    case "doubt":
      return doubtBlock(state);
    case "tips":
      return { head: [heading("try in another shell (y copies a line)")], lines: notes("  ") };
    case "staged": {
      const more = (transactionCount(state) ?? listedTransactions(state).length) - rows.length;
      const orMore = unlistedText(state) ? "at least " : "";
      const rest = more > 0 ? ` (press 4 for ${orMore}${grouped(more)} more)` : "";
      return listed(transactionTable(context, items), heading(`staged changes${rest}`));
    }
    case "leases":
      return listed(leaseTable(context, items), heading(leasesTitle(state)));
    case "queues":
      return listed(queueTable(context, items), heading("fullest queues"));
  }
}

function summaryLines({ state, glyphs }: RenderContext): readonly Line[] {
  const summary = healthSummaryOf(state);
  if (summary === undefined) return [];
  const { isHealthy, lead, text } = summary;
  const tone = isHealthy ? "good" : /^(Stuck|Failing)/.test(lead) ? "bad" : "caution";
  const head = `${isHealthy ? glyphs.healthy : "!"} ${lead}`;
  let from = 0;
  return wrapText(`${head} ${text}`, state.size.columns - 2).map((piece) => {
    const end = Math.max(0, head.length - from);
    from += piece.length;
    return line(" ", span(piece.slice(0, end), tone), piece.slice(end));
  });
}

/** These leases follow the order, page and filter of the keys screen, so say so. */
function leasesTitle(state: DashboardState): string {
  const filter = state.filters.keys.trim();
  const { offset } = currentListPage(focused(state), "keys");
  return [
    state.order === "expiry" ? "leases that end first" : "leases by name",
    ...(offset > 0 ? [`from number ${grouped(offset + 1)} on`] : []),
    ...(filter === "" ? [] : [`filter "${filter}"`]),
  ].join(", ");
}

function totalLines(state: DashboardState): readonly Line[] {
  const server = focused(state);
  const { snapshot } = server;
  const filter = state.filters.keys.trim();
  const isHidden = filter !== "" && snapshot?.leases.length === 0;
  const reporter = clusterReporter(state);
  const { islands } = reporter.snapshot ?? {};
  const seenBy = reporter === server ? "" : ` (as seen by ${reporter.label})`;
  const fields = [
    [
      "now",
      snapshot && `${totalsOf(snapshot)}${isHidden ? `; no key fits the filter "${filter}"` : ""}`,
    ],
    ["trend", growingText(state)],
    ["store", [snapshot?.store, ownerText(server)].filter((text) => text).join(", ")],
    ["islands", islands && islandsSummary(islands) + seenBy],
  ] as const;
  const labelWidth = islands === undefined ? 7 : 9;
  return fields.flatMap(([label, text]) =>
    (text ? wrapText(text, state.size.columns - labelWidth - 2) : []).map((piece, at) =>
      line(" ", span((at === 0 ? label : "").padEnd(labelWidth), "faint"), piece),
    ),
  );
}

/** Queues that the first screen names as falling behind. */
const growingQueuesMax = 3;

/** The queues whose backlog grows, on all servers, fullest first; empty if there is none. */
function growingText({ servers }: DashboardState): string {
  const names = servers
    .flatMap((server) => server.snapshot?.queues.map((queue) => ({ server, queue })) ?? [])
    .filter(({ queue }) => queue.ready > 0 || queue.retrying)
    .filter(({ server, queue }) => backlogTrend(server, queue).kind === "grows")
    .sort((one, other) => other.queue.ready - one.queue.ready)
    .map(({ server, queue }) => queueId(queue) + (servers.length > 1 ? ` on ${server.label}` : ""));
  const more = names.splice(growingQueuesMax).length;
  if (more > 0) names.push(`and ${grouped(more)} more`);
  return names.length === 0 ? "" : `the backlog grows in ${names.join(", ")}`;
}

function totalsOf({
  counts,
  complete,
  leases,
  queues,
  transactions,
  ...snapshot
}: Snapshot): string {
  const sum = (of: "ready" | "inFlight", kind: QueueCounted): string => {
    const isOpen = snapshot.moreQueues || queues.some((queue) => isAtLeast(queue, kind));
    const total = queues.reduce((before, queue) => before + queue[of], 0);
    return `${compact(total)}${isOpen ? "+" : ""}`;
  };
  const open = (isOpen: boolean, text: string) => (isOpen ? text.replace(" ", "+ ") : text);
  const held = open(!complete, `${counted(counts?.keysHeld ?? leases.length, "key")} held`);
  const messages = `${sum("ready", "messages")} ready and ${sum("inFlight", "messages")} in flight`;
  const inQueues = open(snapshot.moreQueues, counted(queues.length, "queue"));
  return [
    counts?.staged ? `${held}, ${grouped(counts.staged)} staged` : held,
    queues.length > 0 && `${inQueues}, ${messages}`,
    transactions.length > 0 && open(snapshot.moreTransactions, counted(transactions.length, "txn")),
  ]
    .filter((text) => text !== false)
    .join("; ");
}

function serversTable(context: RenderContext): Table<ServerState> {
  const { servers, focus, size, showsIslands } = context.state;
  const count = (
    title: string,
    of: (snapshot: Snapshot) => number | undefined,
    tone: Tone,
    minWindowWidth = 0,
  ) =>
    right(
      title,
      Math.max(5, title.length),
      ({ snapshot }: ServerState) => countCell(snapshot && of(snapshot), tone),
      {
        minWindowWidth,
      },
    );
  const name = (one: ServerState) => span(one.label, one === servers[focus] ? "accent" : "strong");
  const widthMax = Math.max(6, ...servers.map(({ label }) => cellWidth(label)));
  // Zero would be a claim about what was not read.
  const known = (value: number | undefined, isCutShort = false): number | undefined =>
    isCutShort && value === 0 ? undefined : value;
  const problems = (snapshot: Snapshot): number | undefined =>
    snapshot.queues.some(isFromOldServer) ? undefined : stuckItemsOf(snapshot).problems.length;
  const columns: readonly Column<ServerState>[] = [
    column("", 1, (server) => statusSymbolOf(context, server)),
    column(serverNoun(context.state).toUpperCase(), 6, name, { grow: 3, widthMax, cut: "middle" }),
    { ...phaseColumn(context), minWindowWidth: 60 },
    count("HELD", (one) => known(one.counts?.keysHeld, !one.complete), "plain", 70),
    count(
      "STAGED",
      (one) => known(one.counts?.staged, !one.complete),
      "plain",
      showsIslands ? 80 : 88,
    ),
    count("WAIT", (snapshot) => snapshot.counts?.waiters, "caution"),
    count("DEAD", (one) => known(stuckItemsOf(one).dead, one.moreQueues), "bad"),
    count(
      "RETRY",
      (one) => known(stuckItemsOf(one).retrying, one.moreQueues || hasUnknownRetries(one)),
      "caution",
      100,
    ),
    count("DOUBT", (one) => known(stuckItemsOf(one).inDoubtTxns.length, one.moreInDoubt), "bad"),
    count("LATE", (one) => known(problems(one), one.moreQueues || one.moreSchedules), "bad", 78),
  ];
  return table(columns, size.columns, servers);
}
