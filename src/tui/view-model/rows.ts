/** The rows of each screen, and the selection within them. */

import { workerAbsenceSecondsMax } from "../../api/queue-workers.ts";
import type { QueueSummary } from "../../api/queues.ts";
import { healthOf } from "../../api/server-health.ts";
import { isStuck, type QueueProblem, queueProblems } from "../../cli/queue/queue-problems.ts";
import { islandProblems } from "../../features/islands/api/island-health.ts";
import { queueId, type Snapshot } from "../source/dashboard-source.ts";
import { type ListPage, nextListPage } from "../source/scan.ts";
import { clusterReporter } from "./islands.ts";
import { bodyRows, listRows } from "./layout.ts";
import { currentListPage, scanOf, stopsSeeking } from "./paging.ts";
import { type ContendedKey, fitsFilter, fitsText, type Note, type Row, rowId } from "./row.ts";
import {
  type DashboardState,
  firstSelection,
  focused,
  noEffects,
  type ScreenName,
  type Selection,
  type ServerState,
  type Update,
  updateServer,
  withRefresh,
} from "./state.ts";
import { lineCountOf, listedTransactions } from "./transactions.ts";

/** The rows of a screen that its filter keeps. */
export function rowsOf(state: DashboardState, screen: ScreenName = state.screen): readonly Row[] {
  if (screen === "overview") return firstScreen(state).flatMap(({ rows }) => rows);
  const rows = everyRow(state, screen);
  if (screen === "cluster")
    return rows.filter(({ item }) => isServerShown(state, item as ServerState));
  return rows.filter(fitsFilter(state.filters[screen]));
}

function isServerShown({ filters }: DashboardState, { label }: ServerState): boolean {
  return fitsText(filters.cluster, [label]);
}

export function selectedRow(state: DashboardState): Row | undefined {
  return rowsOf(state)[state.selections[state.screen].index];
}

function everyRow(state: DashboardState, screen: Exclude<ScreenName, "overview">): readonly Row[] {
  const { snapshot, events } = focused(state);
  if (screen === "transactions") {
    return listedTransactions(state).map((item) => ({ kind: "transaction", item }));
  }
  if (snapshot?.list?.screen === screen) return snapshot.list.items;
  switch (screen) {
    case "cluster":
      return state.servers.map((item, index) => ({ kind: "server", index, item }));
    case "keys":
      return (snapshot?.leases ?? []).map((item) => ({ kind: "lease", item }));
    case "queues":
      return (snapshot?.queues ?? []).map((item) => ({ kind: "queue", item }));
    case "schedules":
      return (snapshot?.schedules ?? []).map((item) => ({ kind: "schedule", item }));
    case "events":
      return events.map((item) => ({ kind: "event", item }) as const).reverse();
  }
}

/** Selects `index`, scrolling from `top` just enough to show it. */
function selectRow(rows: readonly Row[], index: number, top: number, height: number): Selection {
  const at = Math.max(0, Math.min(index, rows.length - 1));
  const row = rows[at];
  const lowest = Math.max(0, rows.length - height);
  const scroll = Math.max(Math.min(top, at), at - height + 1);
  const selectedId = row === undefined ? undefined : rowId(row);
  return { selectedId, index: at, top: Math.max(0, Math.min(scroll, lowest)) };
}

/**
 * Keeps the selected row after the list changed, on the same screen line if possible. If the row is
 * gone, selects the one now at its index.
 */
export function keepSelection(
  rows: readonly Row[],
  selection: Selection,
  height: number,
): Selection {
  if (selection.seeksEnd === true) return selection;
  const { selectedId, index, top } = selection;
  const found = selectedId === undefined ? -1 : rows.findIndex((row) => rowId(row) === selectedId);
  if (found === -1) return selectRow(rows, index, top, height);
  return selectRow(rows, found, Math.max(0, top + found - index), height);
}

/** Moves the selection; an infinite step goes to the start or end. */
export function moveSelection(state: DashboardState, by: number): Update {
  const rows = rowsOf(state);
  const { index, top } = state.selections[state.screen];
  const turned = pagesAfter(state, index + by, rows.length);
  if (turned === undefined) {
    const next = selectRow(rows, index + by, top, listRows(state));
    return noEffects({ ...state, selections: { ...state.selections, [state.screen]: next } });
  }
  // Going back a page selects its last row; the index is clamped when the page arrives.
  const isBack = by < 0 && by !== Number.NEGATIVE_INFINITY;
  const first = { ...firstSelection, seeksEnd: by === Number.POSITIVE_INFINITY };
  const selection = isBack ? { ...firstSelection, index: Number.MAX_SAFE_INTEGER } : first;
  // The current rows stay on screen until the other page arrives.
  const pages = { ...focused(state).pages, [state.screen]: turned };
  const next = updateServer(state, state.focus, (server) => ({ ...server, pages }));
  return withRefresh({ ...next, selections: { ...next.selections, [state.screen]: selection } });
}

/** After a poll, goes on to the end of the list if the user has asked for it. */
export function continueToEnd(state: DashboardState): Update {
  const { screen, selections, filters } = state;
  if (selections[screen].seeksEnd !== true) return noEffects(state);
  if (stopsSeeking(filters[screen] !== "", rowsOf(state).length)) {
    return moveSelection(state, 0);
  }
  return moveSelection(state, Number.POSITIVE_INFINITY);
}

/** The page stack after moving past either end of a page; undefined if the page stays the same. */
function pagesAfter(
  state: DashboardState,
  wanted: number,
  count: number,
): readonly ListPage[] | undefined {
  const { screen } = state;
  const server = focused(state);
  const pages = server.pages[screen] ?? [];
  const { index } = state.selections[screen];
  if (wanted < 0 && pages.length > 0) {
    if (wanted === Number.NEGATIVE_INFINITY) return [];
    if (index === 0) return pages.slice(0, -1);
  }
  const isOver = wanted === Number.POSITIVE_INFINITY || (wanted >= count && index >= count - 1);
  const scan = scanOf(server, screen);
  if (!isOver || scan?.cursor === undefined) return undefined;
  const page = currentListPage(server, screen);
  // The next page may be on its way.
  return page.after === scan.cursor ? pages : [...pages, nextListPage(page, scan)];
}

export interface Section {
  readonly name:
    | "servers"
    | "notes"
    | "contended"
    | "problems"
    | "retrying"
    | "dead"
    | "doubt"
    | "tips"
    | "staged"
    | "leases"
    | "queues";
  readonly rows: readonly Row[];
}

/** Lines that are not rows: the health summary and totals; the headings of a section and a list. */
const fixedLines = 4;
const sectionLines = 2;
const listLines = 3;

/** Further lines of a queue's problem, for its next step. */
const problemLines = 1;

/** What is stuck, then as much of the ordinary work as fits. Only sections with rows. */
export function firstScreen(state: DashboardState): readonly Section[] {
  const { snapshot } = focused(state);
  const fits = fitsFilter(state.filters.overview);
  const section = (name: Section["name"], rows: readonly Row[]) =>
    [{ name, rows: rows.filter(fits) }].filter((one) => one.rows.length > 0);
  const note = (item: Note): Row => ({ kind: "note", item });
  const servers = state.servers.map((item, index): Row => ({ kind: "server", index, item }));
  const { awaited, problems, inDoubtTxns } = stuckItemsOf(snapshot);
  const tips = state.tips.map((text) => note({ text, tone: "plain" }));
  const first = [
    ...section("servers", servers.length > 1 ? servers : []),
    ...section("notes", notesOf(state).map(note)),
    ...section(
      "contended",
      awaited.map((item) => ({ kind: "contended", item })),
    ),
    ...section(
      "problems",
      problems.map((item) => ({ kind: "problem", item })),
    ),
    ...section("retrying", retryRows(snapshot)),
    ...section("dead", deadRows(snapshot)),
    ...section(
      "doubt",
      inDoubtTxns.map((item) => ({ kind: "transaction", item })),
    ),
    ...section("tips", tips),
  ];
  const leases = (snapshot?.leases ?? [])
    .map((item): Row => ({ kind: "lease", item }))
    .filter(fits);
  const queues = (snapshot?.queues ?? [])
    .toSorted((a, b) => weight(b) - weight(a) || (queueId(a) < queueId(b) ? -1 : 1))
    .map((item): Row => ({ kind: "queue", item }))
    .filter(fits);
  const used = first.reduce(
    (sum, { rows }) => sum + rows.length + sectionLines,
    fixedLines + (problems.length + retryRows(snapshot).length) * problemLines,
  );
  const pending = everyRow(state, "transactions").filter((row) => isPending(row) && fits(row));
  const staged = fittingRows(pending, (bodyRows(state) - used) / 2 - listLines);
  const stagedLines = staged.reduce((sum, row) => sum + heightOf(row), staged.length && listLines);
  const room = bodyRows(state) - used - stagedLines - listLines;
  // With little room, one list is more useful than two tiny ones.
  const forBoth = leases.length > 0 && queues.length > 0 ? room - listLines : room;
  const queueRows =
    leases.length > 0 && forBoth < 4 ? 0 : Math.max(forBoth / 2, forBoth - leases.length);
  const shownQueues = queues.slice(0, Math.max(0, queueRows));
  const leaseRows = shownQueues.length === 0 ? room : forBoth - shownQueues.length;
  return [
    ...first,
    ...section("leases", leases.slice(0, Math.max(0, leaseRows))),
    ...section("staged", staged),
    ...section("queues", shownQueues),
  ];
}

/** A transaction in doubt is listed as stuck instead. */
function isPending(row: Row): boolean {
  return row.kind === "transaction" && row.item.state === "pending" && !row.item.inDoubt;
}

function heightOf(row: Row): number {
  return row.kind === "transaction" ? lineCountOf(row.item) : 1;
}

/** As many of the first rows of a list as fit into that many lines. */
export function fittingRows(rows: readonly Row[], lines: number): readonly Row[] {
  let used = 0;
  return rows.filter((row) => {
    used += heightOf(row);
    return used <= lines;
  });
}

function weight({ ready, delayed, inFlight, dead }: QueueSummary): number {
  return ready + delayed + inFlight + dead;
}

/** Every commit over islands is in doubt until all have applied it; that alone is not stuck. */
const ordinaryDoubtMs = 3_000;

export function stuckItemsOf(snapshot: Snapshot | undefined) {
  const { leases = [], queues = [], transactions = [], nowUnixMs = 0 } = snapshot ?? {};
  const awaited: readonly ContendedKey[] =
    snapshot?.awaited ?? leases.filter(({ waiters }) => waiters);
  return {
    awaited,
    problems: snapshot === undefined ? [] : problemsOf(snapshot),
    storeProblem: healthOf(snapshot ?? {}).problems.find(({ kind }) => kind === "store"),
    dead: queues.reduce((sum, { dead }) => sum + dead, 0),
    retrying: queues.reduce((sum, { retrying = 0 }) => sum + retrying, 0),
    inDoubtTxns: transactions.filter(
      ({ inDoubt, shared, inDoubtSinceUnix = 0 }) =>
        inDoubt && !(shared && nowUnixMs - inDoubtSinceUnix * 1000 < ordinaryDoubtMs),
    ),
    blocks: snapshot?.islands
      ? islandProblems(snapshot.islands).filter(({ blocks }) => blocks)
      : [],
  };
}

/** A screen asks several times for each frame. */
const knownProblems = new WeakMap<Snapshot, readonly QueueProblem[]>();

function problemsOf(snapshot: Snapshot): readonly QueueProblem[] {
  const { queues, schedules = [], nowUnixMs, mode, uptimeMs = Infinity } = snapshot;
  // The workers of a server that has just started may still be on their way back.
  const isNew = mode === "server" && uptimeMs < workerAbsenceSecondsMax * 1000;
  const problems =
    knownProblems.get(snapshot) ??
    queueProblems(queues, schedules, nowUnixMs)
      .filter(isStuck)
      .filter(({ kind }) => !isNew || kind === "long_job");
  knownProblems.set(snapshot, problems);
  return problems;
}

function notesOf(state: DashboardState): readonly Note[] {
  const { failure, phase, snapshot } = focused(state);
  const reporter = clusterReporter(state);
  // One problem usually causes others; the cluster screen lists them all.
  const blocking = stuckItemsOf(reporter.phase === "live" ? reporter.snapshot : undefined)
    .blocks.slice(0, 1)
    .map(({ text }): Note => ({ text: `${text}; press 5 for what to do`, tone: "bad" }));
  if (failure !== undefined) {
    const tone = phase === "passive" ? "caution" : "bad";
    return [{ text: `${failure.code}: ${failure.detail}`, tone }, ...blocking];
  }
  const { storeProblem: store } = stuckItemsOf(snapshot);
  return [
    ...(store ? [{ text: `the server ${store.text}; ${store.fix}`, tone: "bad" } as const] : []),
    ...blocking,
    ...(snapshot?.trouble ?? []).map(
      ({ part, code, detail }): Note => ({ text: `${part}: ${code}: ${detail}`, tone: "caution" }),
    ),
  ];
}

function retryRows(snapshot: Snapshot | undefined): readonly Row[] {
  const { queues = [], retryErrors = [] } = snapshot ?? {};
  return queues
    .filter(({ retrying }) => retrying)
    .map((item) => {
      const error = retryErrors.find((one) => queueId(one) === queueId(item))?.text;
      return { kind: "retries", item, error };
    });
}

function deadRows(snapshot: Snapshot | undefined): readonly Row[] {
  const { queues = [], letters = [] } = snapshot ?? {};
  return queues.flatMap((of): readonly Row[] => {
    const own = letters.filter((letter) => queueId(letter) === queueId(of));
    const rows = own.map((item): Row => ({ kind: "letter", item, of }));
    return of.dead > own.length
      ? [...rows, { kind: "letters", item: of, shown: own.length }]
      : rows;
  });
}
