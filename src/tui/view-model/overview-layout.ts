/** How the lines of the first screen are divided among its panels. */
import { islandNameWidth } from "./islands.ts";
import { overviewHeadRows } from "./layout.ts";
import type { DashboardState } from "./state.ts";

type PanelName = "stuck" | "leases" | "queues" | "staged" | "servers";

/** The lines of each panel, without its borders. */
type Room = Readonly<Record<PanelName, number>>;

export interface Demand {
  /** With fewer lines, the panel hides rows. */
  readonly needed: number;
  /** It fills this many, as with long texts that it could also cut. */
  readonly filled: number;
}

/** From here on, leases and staged changes keep all their columns in half of the window. */
const besideFromColumns = 150;

/** The name of the plotted queue, and its plots. */
const plotRows = 8;

/** Lines for the paragraphs of the cluster's screen, below the servers of a large window. */
const clusterRows = 6;

/** How many servers stand side by side, if their panel has a single line of that width. */
export function serversInLine(columns: number): number {
  return Math.floor(columns / 19);
}

/** The usual division. No row has a say in it, so no frame moves while all rows fit. */
export function overviewLayout(state: DashboardState, hasQueues: boolean) {
  const { size, servers } = state;
  // A notice covers the last line.
  const height = size.rows - overviewHeadRows(state) - 1;
  const hasPanels = height >= 12;
  const hasServers =
    hasPanels && (servers.length > 1 || servers[0]?.snapshot?.islands !== undefined);
  const tips = height - state.tips.length >= 12 ? state.tips : [];
  const top = hasPanels ? Math.min(10, Math.floor((height - tips.length + 14) / 8)) : height - 1;
  const rest = height - tips.length - top;
  const islandCells = state.showsIslands ? islandNameWidth(state) + 3 : 0;
  const isWide = size.columns >= besideFromColumns + 2 * islandCells && rest >= 12;
  const plots = size.columns >= 156 && size.rows >= 40 && rest >= 28 ? plotRows : 0;
  // Stacked panels share their borders. Those side by side have their own, and a line of headings.
  const free = Math.max(0, rest - plots - (isWide ? 5 : 4) - Number(hasServers));
  const table = servers.length + 1;
  const text = isWide && free >= 3 * (table + 3) ? clusterRows : 0;
  const own = !hasServers ? 0 : servers.length < free / 4 ? table + text : 1;
  const lists = isWide ? 2 : 3;
  const share = (at: number): number => Math.floor((free - own + lists - 1 - at) / lists);
  const room: Room = {
    stuck: top - (isWide ? 2 : 1),
    leases: share(0),
    queues: share(1) + (hasQueues ? 0 : plots),
    staged: share(isWide ? 0 : 2),
    servers: own,
  };
  const fitsLine = own === 1 && servers.length <= serversInLine(size.columns - 2);
  const serverRows = !hasServers ? 0 : fitsLine ? 1 : table;
  return { isWide, hasPanels, hasServers, tips, plots: hasQueues ? plots : 0, room, serverRows };
}

/** Gives the lines that some panels leave blank to those that hide rows, to each in turn. */
export function sharedRoom(
  { room, isWide, hasPanels, serverRows }: ReturnType<typeof overviewLayout>,
  { stuck, leases, queues, staged }: Omit<Room, "stuck" | "servers"> & { readonly stuck: Demand },
): Room {
  if (!hasPanels) return room;
  // An empty list takes a line to say so.
  const ofList = (rows: number): Demand => ({ needed: rows, filled: Math.max(1, rows) });
  const demands: (readonly [PanelName, Demand])[] = [
    ["stuck", stuck],
    ["leases", ofList(isWide ? Math.max(leases, staged) : leases)],
    ["queues", ofList(queues)],
    ["servers", { needed: serverRows, filled: serverRows }],
  ];
  if (!isWide) demands.push(["staged", ofList(staged)]);
  const lines = { ...room };
  const blankIn = ([name, { needed, filled }]: (typeof demands)[number]): number =>
    lines[name] - Math.max(needed, filled);
  for (;;) {
    const [taker] = demands
      .filter(([name, { needed }]) => lines[name] < needed)
      .sort(([first], [second]) => lines[first] - room[first] - (lines[second] - room[second]));
    const [giver] = demands.toSorted((first, second) => blankIn(second) - blankIn(first));
    if (taker === undefined || giver === undefined || blankIn(giver) <= 0) break;
    lines[giver[0]] -= 1;
    lines[taker[0]] += 1;
  }
  return isWide ? { ...lines, staged: lines.leases } : lines;
}
