/** The rows of the first screen: what is stuck, then as much of the ordinary work as fits. */
import { islandProblems } from "../../api/island-health.ts";
import type { QueueSummary } from "../../api/queues.ts";
import type { Look } from "../source/dashboard-source.ts";
import { queueId } from "./looks.ts";
import { type AwaitedKey, fitsFilter, type Note, type Row } from "./row.ts";
import { bodyRows, type DashboardState, focused, type ServerState } from "./state.ts";

export interface Section {
  readonly name: "servers" | "notes" | "awaited" | "dead" | "doubt" | "tips" | "leases" | "queues";
  readonly rows: readonly Row[];
}

/** Lines of the verdict and the totals, and those that a section and a list need besides rows. */
const fixedLines = 4;
const sectionLines = 2;
const listLines = 3;

/** Only sections with rows. */
export function firstScreen(state: DashboardState): readonly Section[] {
  const server = focused(state);
  const { look } = server;
  const fits = fitsFilter(state.filters.overview);
  const section = (name: Section["name"], rows: readonly Row[]) =>
    [{ name, rows: rows.filter(fits) }].filter((one) => one.rows.length > 0);
  const note = (item: Note): Row => ({ kind: "note", item });
  const servers = state.servers.map((item, index): Row => ({ kind: "server", index, item }));
  const { awaited, doubtful } = stuckOf(look);
  const tips = state.tips.map((text) => note({ text, tone: "plain" }));
  const first = [
    ...section("servers", servers.length > 1 ? servers : []),
    ...section("notes", notesOf(server).map(note)),
    ...section(
      "awaited",
      awaited.map((item) => ({ kind: "awaited", item })),
    ),
    ...section("dead", deadRows(look)),
    ...section(
      "doubt",
      doubtful.map((item) => ({ kind: "transaction", item })),
    ),
    ...section("tips", tips),
  ];
  const leases = (look?.leases ?? []).map((item): Row => ({ kind: "lease", item })).filter(fits);
  const queues = (look?.queues ?? [])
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

export function stuckOf(look: Look | undefined) {
  const { leases = [], queues = [], transactions = [] } = look ?? {};
  const awaited: readonly AwaitedKey[] = look?.awaited ?? leases.filter(({ waiters }) => waiters);
  return {
    awaited,
    dead: queues.reduce((sum, { dead }) => sum + dead, 0),
    doubtful: transactions.filter(({ inDoubt }) => inDoubt),
    blocks: look?.islands ? islandProblems(look.islands).filter(({ blocks }) => blocks) : [],
  };
}

function notesOf({ failure, phase, look }: ServerState): readonly Note[] {
  if (failure !== undefined) {
    const tone = phase === "passive" ? "caution" : "bad";
    return [{ text: `${failure.code}: ${failure.detail}`, tone }];
  }
  return [
    // One cause brings others with it; the cluster screen has them all.
    ...stuckOf(look)
      .blocks.slice(0, 1)
      .map(({ text }): Note => ({ text: `${text}; press 5 for what to do`, tone: "bad" })),
    ...(look?.trouble ?? []).map(
      ({ part, code, detail }): Note => ({ text: `${part}: ${code}: ${detail}`, tone: "caution" }),
    ),
  ];
}

function deadRows(look: Look | undefined): readonly Row[] {
  const { queues = [], letters = [] } = look ?? {};
  return queues.flatMap((of): readonly Row[] => {
    const own = letters.filter((letter) => queueId(letter) === queueId(of));
    const rows = own.map((item): Row => ({ kind: "letter", item, of }));
    return of.dead > own.length
      ? [...rows, { kind: "letters", item: of, shown: own.length }]
      : rows;
  });
}
