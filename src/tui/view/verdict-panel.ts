/** The top of the first screen: the verdict and what is stuck or, if nothing is, the totals. */

import type { QueueCounted } from "../../api/queues.ts";
import { cut, wrapText } from "../../cli/output/cells.ts";
import { queueId } from "../source/dashboard-source.ts";
import { backlogTrend } from "../view-model/backlog-trend.ts";
import { joinedViews, viewOf } from "../view-model/islands.ts";
import { inView } from "../view-model/layout.ts";
import type { Demand } from "../view-model/overview-layout.ts";
import type { Row } from "../view-model/row.ts";
import { type DashboardState, focused } from "../view-model/state.ts";
import { ownerText } from "./cluster.ts";
import { type Framed, fitted, highlighted, widthOf } from "./frames.ts";
import { type Line, line, type RenderContext, span, unicodeGlyphs } from "./line.ts";
import { compact, counted, grouped, isAtLeast } from "./numbers.ts";
import { islandColumn } from "./server-table.ts";
import { stuckCells } from "./stuck.ts";
import { column, table } from "./table.ts";
import { summaryLines, verdictOf } from "./verdict.ts";

interface StuckList {
  readonly stuck: readonly Row[];
  readonly selected?: Row | undefined;
}

/** The beginning of a text in at most `linesMax` lines. */
function wrappedWithin(text: string, width: number, linesMax: number): readonly string[] {
  const all = wrapText(text, Math.max(2, width));
  const last = Math.max(0, Math.min(linesMax, all.length) - 1);
  return [...all.slice(0, last), cut(all.slice(last).join(""), width)];
}

/** `state.size.columns` is the width within the frame. */
export function verdictPanel(context: RenderContext, list: StuckList, height: number): Framed {
  const { state } = context;
  const [first, ...rest] = verdictLines(context, height);
  const below =
    list.stuck.length > 0 ? stuckRowLines(state, list, height - rest.length) : totalLines(state);
  return { title: first?.spans.slice(1) ?? [], lines: [...rest, ...below], height };
}

/** The verdict has no page, so it may take all but one of the lines below its border. */
function verdictLines(context: RenderContext, height: number): readonly Line[] {
  const wrap = (text: string) => wrappedWithin(text, context.state.size.columns - 2, height);
  return summaryLines(context, verdictOf(context.state), wrap);
}

/** What the panel makes of `height` lines, in a window of `whole.size`. */
export function verdictDemand(
  whole: DashboardState,
  stuck: readonly Row[],
  height: number,
): Demand {
  const state = { ...whole, size: { ...whole.size, columns: whole.size.columns - 2 } };
  const context = { state, glyphs: unicodeGlyphs };
  const wrapped = Math.max(0, verdictLines(context, Infinity).length - 1);
  const filled = verdictPanel(context, { stuck }, height).lines.length;
  return { needed: wrapped + Math.max(1, stuck.length), filled };
}

/** The row for a queue's further dead letters stands for each of them. */
function hiddenText(state: DashboardState, hidden: readonly Row[]): string {
  const countOf = (row: Row) => (row.kind === "letters" ? row.item.dead - row.shown : 1);
  const count = hidden.reduce((sum, row) => sum + countOf(row), 0);
  const isOpen =
    joinedViews(state).some((view) => focused(view).snapshot?.moreQueues) ||
    hidden.some((row) => row.kind === "letters" && isAtLeast(row.item, "dead"));
  return count > 0 ? ` ${compact(count)}${isOpen ? "+" : ""} more` : "";
}

/** A line for each row in view. Lines to spare go to long reasons. */
function stuckRowLines(state: DashboardState, list: StuckList, height: number): readonly Line[] {
  const { columns } = state.size;
  const { stuck, selected } = list;
  const rows = inView(stuck, selected, height);
  const more = hiddenText(
    state,
    stuck.filter((row) => !rows.includes(row)),
  );
  const island = islandColumn(state);
  const nameWidth = Math.min(Math.floor(columns / 3.8), 32);
  let spare = height - rows.length;
  return rows.flatMap((row) => {
    const [what, name, why] = stuckCells(viewOf(state, row), row);
    const named = [
      column("", 8, () => what),
      column("", nameWidth, () => span(name, "strong"), { cut: "middle" }),
    ];
    const shown = [...island, ...(name ? named : [])];
    const start = [...table(shown, 0).row({ row }).spans, span(shown.length ? "  " : "")];
    const indent = [span(" "), span(" ".repeat(widthOf(start) - 1))];
    const end = row === rows.at(-1) ? more : "";
    const width = columns - 1 - end.length;
    const lines = wrappedWithin(why.text, width - widthOf(start), 1 + spare).map((text, at) => {
      const spans = [...(at === 0 ? start : indent), span(text, why.tone)];
      return line(...fitted(spans, width), span(end, "strong"));
    });
    spare -= lines.length - 1;
    return row === selected ? highlighted(lines, columns) : lines;
  });
}

function totalLines(state: DashboardState): readonly Line[] {
  const server = focused(state);
  const isSampled = server.snapshot?.mode === "inline" && server.snapshot.queues.length > 0;
  const fields = [
    ["now", totalsOf(state)],
    ["trend", growingText(state)],
    ["store", [server.snapshot?.store, ownerText(server)].filter((text) => text).join(", ")],
    ["+", isSampled ? "means at least: without a server, short jobs can pass unseen" : ""],
  ] as const;
  return fields.flatMap(([label, text]) =>
    (text ? wrapText(text, state.size.columns - 9) : []).map((piece, at) =>
      line(" ", span((at === 0 ? label : "").padEnd(7), "faint"), piece),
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

function totalsOf(state: DashboardState): string {
  const all = joinedViews(state).flatMap((view) => focused(view).snapshot ?? []);
  if (all.length === 0) return "";
  const queues = all.flatMap((one) => one.queues);
  const moreQueues = all.some((one) => one.moreQueues);
  const sum = (of: "ready" | "inFlight", kind: QueueCounted): string => {
    const isOpen = moreQueues || queues.some((queue) => isAtLeast(queue, kind));
    const total = queues.reduce((before, queue) => before + queue[of], 0);
    return `${compact(total)}${isOpen ? "+" : ""}`;
  };
  const open = (isOpen: boolean, text: string) => (isOpen ? text.replace(" ", "+ ") : text);
  const keys = all.reduce((before, one) => before + one.counts.keysHeld, 0);
  const staged = all.reduce((before, one) => before + one.counts.staged, 0);
  const held = open(!all.every((one) => one.complete), `${counted(keys, "key")} held`);
  const messages = `${sum("ready", "messages")} ready and ${sum("inFlight", "messages")} in flight`;
  const txns = new Set(all.flatMap((one) => one.transactions.map(({ txnId }) => txnId))).size;
  const moreTxns = all.some((one) => one.moreTransactions);
  return [
    staged ? `${held}, ${grouped(staged)} staged` : held,
    queues.length > 0 && `${open(moreQueues, counted(queues.length, "queue"))}, ${messages}`,
    txns > 0 && open(moreTxns, counted(txns, "txn")),
  ]
    .filter((text) => text !== false)
    .join("; ");
}
