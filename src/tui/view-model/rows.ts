/** The rows of each screen, and the selection within them. */
import { firstScreen } from "./overview-rows.ts";
import { fitsFilter, type Row, rowId } from "./row.ts";
import {
  type DashboardState,
  firstSelection,
  focused,
  type LeasePage,
  listRows,
  noEffects,
  type ScreenName,
  type Selection,
  type Update,
  updateServer,
  withRefresh,
} from "./state.ts";

/** The rows of a screen that its filter keeps. */
export function rowsOf(state: DashboardState, screen: ScreenName = state.screen): readonly Row[] {
  if (screen === "overview") return firstScreen(state).flatMap(({ rows }) => rows);
  return everyRow(state, screen).filter(fitsFilter(state.filters[screen]));
}

export function selectedRow(state: DashboardState): Row | undefined {
  return rowsOf(state)[state.selections[state.screen].index];
}

function everyRow(state: DashboardState, screen: Exclude<ScreenName, "overview">): readonly Row[] {
  const { snapshot, events } = focused(state);
  switch (screen) {
    case "cluster":
      return state.servers.map((item, index) => ({ kind: "server", index, item }));
    case "keys":
      return (snapshot?.leases ?? []).map((item) => ({ kind: "lease", item }));
    case "queues":
      return (snapshot?.queues ?? []).map((item) => ({ kind: "queue", item }));
    case "transactions":
      return (snapshot?.transactions ?? []).map((item) => ({ kind: "transaction", item }));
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
  const { selectedId, index, top } = selection;
  const found = selectedId === undefined ? -1 : rows.findIndex((row) => rowId(row) === selectedId);
  if (found === -1) return selectRow(rows, index, top, height);
  return selectRow(rows, found, Math.max(0, top + found - index), height);
}

/** Moves the selection; an infinite step goes to the start or end. */
export function moveSelection(state: DashboardState, by: number): Update {
  const rows = rowsOf(state);
  const { index, top } = state.selections[state.screen];
  const leasePages =
    state.screen === "keys" ? leasePagesAfter(state, index + by, rows.length) : undefined;
  if (leasePages === undefined) {
    const next = selectRow(rows, index + by, top, listRows(state));
    return noEffects({ ...state, selections: { ...state.selections, [state.screen]: next } });
  }
  // Going back a page selects its last row; the index is clamped when the page arrives.
  const isBack = by < 0 && by !== Number.NEGATIVE_INFINITY;
  const selection = { ...firstSelection, index: isBack ? Number.MAX_SAFE_INTEGER : 0 };
  // The current rows stay on screen until the other page arrives.
  const next = updateServer(state, state.focus, (server) => ({ ...server, leasePages }));
  return withRefresh({ ...next, selections: { ...next.selections, keys: selection } });
}

/** The page stack after moving past either end of a page; undefined if the page stays the same. */
function leasePagesAfter(
  state: DashboardState,
  wanted: number,
  count: number,
): readonly LeasePage[] | undefined {
  const { snapshot, leasePages } = focused(state);
  const { index } = state.selections.keys;
  if (wanted < 0 && leasePages.length > 1) {
    if (wanted === Number.NEGATIVE_INFINITY) return leasePages.slice(0, 1);
    if (index === 0) return leasePages.slice(0, -1);
  }
  const isOver = wanted >= count && wanted !== Number.POSITIVE_INFINITY && index >= count - 1;
  if (!isOver || snapshot?.cursor === undefined) return undefined;
  const offset = (leasePages.at(-1)?.offset ?? 0) + snapshot.leases.length;
  return [...leasePages, { after: snapshot.cursor, offset }];
}
