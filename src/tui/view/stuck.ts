/** What is stuck: a health summary in one sentence, and the tables that follow it. */

import { beginningOf, causeText } from "../../api/last-error.ts";
import type { QueueSummary } from "../../api/queues.ts";
import type { TxnSummary } from "../../api/transactions.ts";
import { cellWidth, clean, cut, wrapText } from "../../cli/output/cells.ts";
import { countText, isFromOldServer } from "../../cli/queue/queue-output.ts";
import type { QueueProblem } from "../../cli/queue/queue-problems.ts";
import { islandProblems } from "../../features/islands/api/island-health.ts";
import { queueId, type Snapshot } from "../source/dashboard-source.ts";
import { bodyRows, isPrinted } from "../view-model/layout.ts";
import { type ContendedKey, keyId, type Row } from "../view-model/row.ts";
import { stuckItemsOf } from "../view-model/rows.ts";
import { type DashboardState, focused, remainingMs, serverNowMs } from "../view-model/state.ts";
import { type Line, line, lineText, type Span, span, type Tone } from "./line.ts";
import { nameCell } from "./lists.ts";
import { ageText, counted, grouped, isAtLeast } from "./numbers.ts";
import { type Column, column, ownerCell, right, table } from "./table.ts";

/** A table whose rows may take several lines. */
export interface Block {
  readonly head: readonly Line[];
  readonly lines: (row: Row) => readonly Line[];
}

export interface HealthSummary {
  readonly isHealthy: boolean;
  readonly lead: string;
  readonly text: string;
}

/** Undefined until a server has responded. Reports good health only if everything could be read. */
export function healthSummaryOf(state: DashboardState): HealthSummary | undefined {
  const summary = stuckSummaryOf(state);
  const { snapshot, phase } = focused(state);
  const problems = phase === "live" && snapshot?.islands ? islandProblems(snapshot.islands) : [];
  // The loss of one voter blocks nothing yet, but the next one may.
  const away = problems.filter(({ kind }) => kind === "away").map(({ text }) => text);
  if (summary === undefined || away.length === 0) return summary;
  const text = `${away.join("; ")}; press 5 for what to do`;
  return summary.isHealthy
    ? { isHealthy: false, lead: summary.lead.replace(/:$/, ", but"), text }
    : { ...summary, text: `${summary.text}; ${text}` };
}

function stuckSummaryOf(state: DashboardState): HealthSummary | undefined {
  const { snapshot, phase, label } = focused(state);
  if (snapshot === undefined) return undefined;
  const { awaited, problems, retrying, dead, inDoubtTxns, blocks, storeProblem } =
    stuckItemsOf(snapshot);
  const named = awaited.reduce((sum, { waiters = 0 }) => sum + waiters, 0);
  const waiters = snapshot.counts?.waiters ?? named;
  const orMore = (isOpen: boolean): string => (isOpen ? "at least " : "");
  const isDeadOpen =
    snapshot.moreQueues || snapshot.queues.some((queue) => isAtLeast(queue, "dead"));
  const isRetryingOpen =
    snapshot.moreQueues || snapshot.queues.some((queue) => isAtLeast(queue, "messages"));
  const keys = `${orMore(named < waiters)}${counted(awaited.length, "key")}`;
  const found = [
    storeProblem?.summary ?? false,
    ...blocks.map(({ kind }) => kind),
    waiters > 0 && `${grouped(waiters)} waiting${awaited.length > 0 ? ` for ${keys}` : ""}`,
    ...problemCounts(snapshot, problems),
    retrying > 0 && `${orMore(isRetryingOpen)}${counted(retrying, "failed job")} retrying`,
    dead > 0 && `${orMore(isDeadOpen)}${counted(dead, "dead letter")}`,
    inDoubtTxns.length > 0 && `${counted(inDoubtTxns.length, "transaction")} in doubt`,
  ].filter((text) => text !== false);
  const where = state.servers.length > 1 ? ` on ${label}` : "";
  if (found.length > 0) {
    // Retries go on by themselves.
    const word = retrying > 0 && found.length === 1 ? "Failing" : "Stuck";
    const lead = `${word}${phase === "live" ? "" : " when last seen"}${where}:`;
    return { isHealthy: false, lead, text: found.join(", ") };
  }
  const unserved = snapshot.queues.filter((one) => one.unservedSeconds !== undefined).length;
  const isOld = snapshot.queues.some((one) => isFromOldServer(one) && one.ready + one.inFlight > 0);
  const unseen = [
    snapshot.counts?.waiters === undefined && "who waits is not known here",
    snapshot.moreQueues && `only ${counted(snapshot.queues.length, "queue")} were looked at`,
    snapshot.moreSchedules === true && "not every schedule was looked at",
    snapshot.moreInDoubt === true && "not every transaction was looked at",
    unserved > 0 && `no worker seen yet for ${counted(unserved, "queue")}`,
    isOld && "this server does not report workers or running times",
    hasUnknownRetries(snapshot) && "this server does not say which delayed jobs have failed",
    ...recentFailures(state),
    snapshot.trouble.length > 0 && "not everything could be read",
  ].filter((text) => text !== false);
  if (phase !== "live") {
    const text = [
      `nothing ${unseen.length > 0 ? "known " : ""}was stuck when last seen`,
      ...unseen,
    ];
    const lead = `No current data${state.servers.length > 1 ? ` from ${label}` : ""}:`;
    return { isHealthy: false, lead, text: text.join("; ") };
  }
  if (unseen.length > 0) {
    return { isHealthy: false, lead: `Nothing known is stuck${where}:`, text: unseen.join("; ") };
  }
  const text = "nobody waits, no dead letters, nothing in doubt";
  return { isHealthy: true, lead: `Nothing is stuck${where}:`, text };
}

export function hasUnknownRetries({ queues }: Snapshot): boolean {
  return queues.some(({ retrying, delayed }) => retrying === undefined && delayed > 0);
}

/** For how long a failure is mentioned. */
const recentFailureMs = 60_000;

/** A job that is tried again at once is never counted as retrying, so only its events tell. */
function recentFailures(state: DashboardState): readonly string[] {
  const nack = focused(state).events.findLast(({ outcome }) => outcome === "nack");
  if (nack === undefined || serverNowMs(state) - nack.atUnixMs > recentFailureMs) return [];
  return [`a job of ${nack.namespace}/${nack.queue} has failed within the last minute`];
}

function problemCounts({ queues }: Snapshot, problems: readonly QueueProblem[]) {
  const idsOf = (kind: QueueProblem["kind"]) =>
    problems.filter((one) => one.kind === kind).map(queueId);
  const unserved = queues.filter((one) => idsOf("no_worker").includes(queueId(one)));
  const ready = unserved.reduce((sum, one) => sum + one.ready, 0);
  const orMore = unserved.some((one) => isAtLeast(one, "messages")) ? "at least " : "";
  const overdue = idsOf("overdue").length;
  const long = queues.reduce((sum, { longJobs }) => sum + (longJobs?.count ?? 0), 0);
  return [
    ready > 0 && `${orMore}${counted(ready, "job")} without a worker`,
    overdue > 0 && counted(overdue, "overdue schedule"),
    long > 0 && `${counted(long, "job")} that may hang`,
  ];
}

/** A name's column grows no further than its longest name. */
function nameColumn<Item>(title: string, items: readonly Item[], name: (item: Item) => string) {
  const widthMax = Math.max(title.length, ...items.map((item) => cellWidth(clean(name(item)))));
  const cell = (item: Item): Span => span(name(item));
  return column(title, title.length, cell, { grow: 2, widthMax, cut: "middle" });
}

/** The first column's title names the section. */
function titled({ spans }: Line, tone: Tone): readonly Line[] {
  return [line(...spans.map((one, at) => (at === 1 ? span(one.text, tone) : one)))];
}

function ageOf(state: DashboardState, unixMs: number | undefined): Span {
  return unixMs ? span(ageText(serverNowMs(state) - unixMs)) : span("-", "faint");
}

/** Lines for the waiters of one key; its page names more. */
const waiterLinesMax = 3;

/** One line of a key: only the first names the key and its holder. */
interface WaiterLine {
  readonly key: ContendedKey | undefined;
  readonly who: string;
  readonly sinceUnixMs?: number | undefined;
}

function waiterLines(key: ContendedKey, linesMax: number): readonly WaiterLine[] {
  const { waiters = 0, waiting = [] } = key;
  const [first] = waiting;
  if (first === undefined || (waiters > 1 && linesMax === 1)) {
    return [{ key, who: `${grouped(waiters)} waiting`, sinceUnixMs: first?.sinceUnixMs }];
  }
  const named = waiting
    .slice(0, waiters > linesMax ? linesMax - 1 : linesMax)
    .map(({ owner, sinceUnixMs }, at) => ({
      key: at ? undefined : key,
      who: ownerCell(owner),
      sinceUnixMs,
    }));
  const more = { key: undefined, who: `and ${grouped(waiters - named.length)} more` };
  return waiters > named.length ? [...named, more] : named;
}

export function contendedBlock(state: DashboardState, rows: readonly Row[]): Block {
  // Many keys in little room get one line each.
  const linesMax = rows.length * waiterLinesMax <= bodyRows(state) - 4 ? waiterLinesMax : 1;
  const linesOf = ({ item }: Row) => waiterLines(item as ContendedKey, linesMax);
  const all = rows.flatMap(linesOf);
  const name = ({ key }: WaiterLine): string => (key ? keyId(key) : "");
  const holder = ({ key }: WaiterLine): string => {
    if (key === undefined) return "";
    if ("held" in key && !key.held) return "nobody";
    return `${ownerCell(key.owner ?? "")}${key.inDoubt ? ", in doubt" : ""}`;
  };
  const left = ({ key }: WaiterLine): string => {
    const leftMs = remainingMs(state, focused(state), key?.remainingMs ?? 0);
    return key === undefined ? "" : leftMs > 0 ? ageText(leftMs) : "ended";
  };
  const named = nameCell(state, all.map(name));
  const columns: readonly Column<WaiterLine>[] = [
    { ...nameColumn("WAITED FOR", all, name), cell: (one) => named(name(one)) },
    nameColumn("HOLDER", all, holder),
    right("HELD", 7, ({ key }) => (key ? ageOf(state, (key.acquiredAtUnix ?? 0) * 1000) : ""), {
      minWindowWidth: 66,
    }),
    right("LEFT", 7, left, { minWindowWidth: 100 }),
    {
      ...nameColumn("WAITERS", all, ({ who }) => who),
      width: 9,
      cell: ({ who }) => span(who, "caution"),
    },
    right("SINCE", 7, ({ key, sinceUnixMs }) =>
      key || sinceUnixMs ? ageOf(state, sinceUnixMs) : "",
    ),
  ];
  const { head, row } = table(columns, state.size.columns, all);
  return { head: titled(head, "caution"), lines: (one) => linesOf(one).map(row) };
}

/** Lines of a cause on the first screen; the page of the letter has the rest. */
const causeLinesMax = 3;

/** In a narrower window the cause goes below the queue's name. */
const causeBesideFrom = 60;

export function deadBlock(state: DashboardState, rows: readonly Row[]): Block {
  const { columns } = state.size;
  const name = (row: Row): string =>
    row.kind === "letter" ? queueId(row.of) : row.kind === "letters" ? queueId(row.item) : "";
  const died = (row: Row) =>
    row.kind === "letter" ? `${ageOf(state, row.item.diedAtUnix * 1000).text} ago` : "";
  const first = nameColumn("DEAD LETTERS", rows, name);
  const named = nameCell(state, rows.map(name));
  const isBeside = columns >= causeBesideFrom;
  const nameWidth = Math.min(
    first.widthMax ?? 0,
    isBeside ? Math.floor(columns / 3) : columns - 15,
  );
  const { head, row } = table(
    [{ ...first, width: nameWidth, cell: (one) => named(name(one)) }, right("DIED", 11, died)],
    0,
  );
  const indent = isBeside ? nameWidth + 16 : undefined;
  const lines = (one: Row) => withReason(row(one), deadText(one), columns, indent);
  const cause = isBeside ? [span("  CAUSE", "faint")] : [];
  return { head: titled(line(...head.spans, ...cause), "bad"), lines };
}

/**
 * A row with its reason, which starts at column `beside` if that is given, and else below the row.
 */
function withReason(row: Line, { text, tone }: Span, columns: number, beside?: number) {
  const indent = beside ?? 3;
  const width = columns - indent - 1;
  const all = wrapText(beginningOf(text, 4 * causeLinesMax * width), width);
  const last = cut(all.slice(causeLinesMax - 1).join(""), width);
  const pieces = [...all.slice(0, causeLinesMax - 1), last].filter((piece) => piece !== "");
  const below = pieces.map((piece) => line(" ", " ".repeat(indent - 1), span(piece, tone)));
  if (beside === undefined) return [row, ...below];
  return [line(...row.spans, "  ", span(pieces[0] ?? "", tone)), ...below.slice(1)];
}

export function problemBlock(state: DashboardState, rows: readonly Row[]): Block {
  const { columns } = state.size;
  const problems = rows.map(({ item }) => item as QueueProblem);
  const first = nameColumn("STUCK QUEUES", problems, queueId);
  const isBeside = columns >= causeBesideFrom;
  const width = Math.min(first.widthMax ?? 0, isBeside ? Math.floor(columns / 3) : columns - 11);
  const since = right("FOR", 7, (one: QueueProblem) => ageText(one.sinceSeconds * 1000));
  const { head, row } = table([{ ...first, width }, since], 0);
  const lines = ({ item }: Row): readonly Line[] => {
    const problem = item as QueueProblem;
    const next = wrapText(`next: ${problem.next}`, columns - 4);
    return [
      ...withReason(row(problem), span(problem.text), columns, isBeside ? width + 12 : undefined),
      ...next.map((piece) => line(" ", "  ", span(piece, "faint"))),
    ];
  };
  return {
    head: titled(line(...head.spans, span(isBeside ? "  WHY" : "", "faint")), "bad"),
    lines,
  };
}

export function retryBlock(state: DashboardState, rows: readonly Row[]): Block {
  const { columns } = state.size;
  const queues = rows.map(({ item }) => item as QueueSummary);
  const first = nameColumn("RETRYING", queues, queueId);
  const isBeside = columns >= causeBesideFrom;
  const width = Math.min(first.widthMax ?? 0, isBeside ? Math.floor(columns / 3) : columns - 11);
  const jobs = right("JOBS", 7, (one: QueueSummary) => countText(one, "retrying"));
  const { head, row } = table([{ ...first, width }, jobs], 0);
  const lines = (one: Row): readonly Line[] => {
    const beside = isBeside ? width + 12 : undefined;
    const repair = state.writable ? "T retries them now" : "with --write, T retries them now";
    const next =
      one === rows.at(-1) && !isPrinted(state)
        ? wrapText(`next: Enter groups them by error; ${repair}`, columns - 4)
        : [];
    return [
      ...withReason(row(one.item as QueueSummary), span(retryErrorText(one)), columns, beside),
      ...next.map((piece) => line(" ", "  ", span(piece, "faint"))),
    ];
  };
  const why = span(isBeside ? "  ERROR" : "", "faint");
  return { head: titled(line(...head.spans, why), "bad"), lines };
}

export function retryErrorText(row: Row): string {
  return row.kind === "retries" && row.error
    ? `such as: ${row.error}`
    : "its page shows the errors";
}

export function deadText(row: Row): Span {
  if (row.kind === "letter") return span(causeText(row.item.lastError));
  if (row.kind !== "letters") return span("");
  const { item, shown } = row;
  const count = `${grouped(item.dead - shown)}${isAtLeast(item, "dead") ? "+" : ""}`;
  return span(shown > 0 ? `and ${count} more` : `${count} in all`, "faint");
}

export function doubtBlock(state: DashboardState): Block {
  const since = ({ inDoubtSinceUnix, state: decision, expiresAtUnix, updatedAtUnix }: TxnSummary) =>
    ageOf(
      state,
      (inDoubtSinceUnix ?? (decision === "pending" ? expiresAtUnix : updatedAtUnix)) * 1000,
    );
  const columns: readonly Column<TxnSummary>[] = [
    column("IN DOUBT", 20, ({ txnId }) => span(txnId, "strong")),
    right("FOR", 7, since),
  ];
  const { head, row } = table(columns, 0);
  const width = state.size.columns;
  const indent = width >= causeBesideFrom ? cellWidth(lineText(head)) + 2 : undefined;
  const lines = ({ item }: Row) =>
    withReason(row(item as TxnSummary), span(doubtText(item as TxnSummary)), width, indent);
  const why = indent === undefined ? [] : [span("  WHY", "faint")];
  return { head: titled(line(...head.spans, ...why), "bad"), lines };
}

export function doubtText({ state, waitsFor, participants }: TxnSummary): string {
  const keys = participants.filter(({ applied }) => !applied).map(keyId);
  const own = state === "pending" ? "not decided in time" : `${state} not carried out`;
  const why = waitsFor === undefined ? own : `waits for ${waitsFor}`;
  return keys.length === 0 ? why : `${why}: ${keys.join(" ")}`;
}
