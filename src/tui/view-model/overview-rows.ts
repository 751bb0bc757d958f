/** The rows of the first screen: what is stuck, then as much of the ordinary work as fits. */
import { islandProblems } from "../../api/island-health.ts";
import type { QueueSummary } from "../../api/queues.ts";
import type { Snapshot } from "../source/dashboard-source.ts";
import { queueId } from "./polls.ts";
import { type ContendedKey, fitsFilter, type Note, type Row } from "./row.ts";
import { bodyRows, type DashboardState, focused, type ServerState } from "./state.ts";

export interface Section {
  readonly name:
    | "servers"
    | "notes"
    | "contended"
    | "dead"
    | "doubt"
    | "tips"
    | "leases"
    | "queues";
  readonly rows: readonly Row[];
}

/** Lines that are not rows: the health summary and totals; the headings of a section and a list. */
const fixedLines = 4;
const sectionLines = 2;
const listLines = 3;

/** Only sections with rows. */
export function firstScreen(state: DashboardState): readonly Section[] {
  const server = focused(state);
  const { snapshot } = server;
  const fits = fitsFilter(state.filters.overview);
  const section = (name: Section["name"], rows: readonly Row[]) =>
    [{ name, rows: rows.filter(fits) }].filter((one) => one.rows.length > 0);
  const note = (item: Note): Row => ({ kind: "note", item });
  const servers = state.servers.map((item, index): Row => ({ kind: "server", index, item }));
  const { awaited, inDoubtTxns } = stuckItemsOf(snapshot);
  const tips = state.tips.map((text) => note({ text, tone: "plain" }));
  const first = [
    ...section("servers", servers.length > 1 ? servers : []),
    ...section("notes", notesOf(server).map(note)),
    ...section(
      "contended",
      awaited.map((item) => ({ kind: "contended", item })),
    ),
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
  const used = first.reduce((sum, { rows }) => sum + rows.length + sectionLines, fixedLines);
  const room = bodyRows(state) - used - listLines;
  // With little room, one list is more useful than two tiny ones.
  const forBoth = leases.length > 0 && queues.length > 0 ? room - listLines : room;
  const queueRows =
    leases.length > 0 && forBoth < 4 ? 0 : Math.max(forBoth / 2, forBoth - leases.length);
  const shownQueues = queues.slice(0, Math.max(0, queueRows));
  const leaseRows = shownQueues.length === 0 ? room : forBoth - shownQueues.length;
  return [
    ...first,
    ...section("leases", leases.slice(0, Math.max(0, leaseRows))),
    ...section("queues", shownQueues),
  ];
}

function weight({ ready, delayed, inFlight, dead }: QueueSummary): number {
  return ready + delayed + inFlight + dead;
}

export function stuckItemsOf(snapshot: Snapshot | undefined) {
  const { leases = [], queues = [], transactions = [] } = snapshot ?? {};
  const awaited: readonly ContendedKey[] =
    snapshot?.awaited ?? leases.filter(({ waiters }) => waiters);
  return {
    awaited,
    dead: queues.reduce((sum, { dead }) => sum + dead, 0),
    inDoubtTxns: transactions.filter(({ inDoubt }) => inDoubt),
    blocks: snapshot?.islands
      ? islandProblems(snapshot.islands).filter(({ blocks }) => blocks)
      : [],
  };
}

function notesOf({ failure, phase, snapshot }: ServerState): readonly Note[] {
  if (failure !== undefined) {
    const tone = phase === "passive" ? "caution" : "bad";
    return [{ text: `${failure.code}: ${failure.detail}`, tone }];
  }
  return [
    // One problem usually causes others; the cluster screen lists them all.
    ...stuckItemsOf(snapshot)
      .blocks.slice(0, 1)
      .map(({ text }): Note => ({ text: `${text}; press 5 for what to do`, tone: "bad" })),
    ...(snapshot?.trouble ?? []).map(
      ({ part, code, detail }): Note => ({ text: `${part}: ${code}: ${detail}`, tone: "caution" }),
    ),
  ];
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
