/** The rows of each screen, and the selection within them. */
import { firstScreen } from "./first-screen.ts";
import { fitsFilter, type Row, rowId } from "./row.ts";
import {
  changedServer,
  type DashboardState,
  firstPlace,
  focused,
  type LeaseWindow,
  listRows,
  type Place,
  refreshed,
  type ScreenName,
  type Step,
  still,
} from "./state.ts";

/** The rows of a screen that its filter keeps. */
export function rowsOf(state: DashboardState, screen: ScreenName = state.screen): readonly Row[] {
  if (screen === "overview") return firstScreen(state).flatMap(({ rows }) => rows);
  return everyRow(state, screen).filter(fitsFilter(state.filters[screen]));
}

export function selectedRow(state: DashboardState): Row | undefined {
  return rowsOf(state)[state.places[state.screen].index];
}

function everyRow(state: DashboardState, screen: Exclude<ScreenName, "overview">): readonly Row[] {
  const { look, events } = focused(state);
  switch (screen) {
    case "cluster":
      return state.servers.map((item, index) => ({ kind: "server", index, item }));
    case "keys":
      return (look?.leases ?? []).map((item) => ({ kind: "lease", item }));
    case "queues":
      return (look?.queues ?? []).map((item) => ({ kind: "queue", item }));
    case "transactions":
      return (look?.transactions ?? []).map((item) => ({ kind: "transaction", item }));
    case "events":
      return events.map((item) => ({ kind: "event", item }) as const).reverse();
  }
}

/** Selects `index`, scrolling from `top` just enough to show it. */
function placeAt(rows: readonly Row[], index: number, top: number, height: number): Place {
  const at = Math.max(0, Math.min(index, rows.length - 1));
  const row = rows[at];
  const lowest = Math.max(0, rows.length - height);
  const scrolled = Math.max(Math.min(top, at), at - height + 1);
  const selectedId = row === undefined ? undefined : rowId(row);
  return { selectedId, index: at, top: Math.max(0, Math.min(scrolled, lowest)) };
}

/**
 * Keeps the selected row after the list changed, on the same screen line if possible. If the row is
 * gone, selects the one now at its index.
 */
export function keptPlace(rows: readonly Row[], place: Place, height: number): Place {
  const { selectedId, index, top } = place;
  const found = selectedId === undefined ? -1 : rows.findIndex((row) => rowId(row) === selectedId);
  if (found === -1) return placeAt(rows, index, top, height);
  return placeAt(rows, found, Math.max(0, top + found - index), height);
}

/** Moves the selection; an infinite step goes to the start or end. */
export function moved(state: DashboardState, by: number): Step {
  const rows = rowsOf(state);
  const { index, top } = state.places[state.screen];
  const windows =
    state.screen === "keys" ? windowsAfter(state, index + by, rows.length) : undefined;
  if (windows === undefined) {
    const next = placeAt(rows, index + by, top, listRows(state));
    return still({ ...state, places: { ...state.places, [state.screen]: next } });
  }
  // Going back a page selects its last row; the index is clamped when the page arrives.
  const isBack = by < 0 && by !== Number.NEGATIVE_INFINITY;
  const place = { ...firstPlace, index: isBack ? Number.MAX_SAFE_INTEGER : 0 };
  // The current rows stay on screen until the other page arrives.
  const next = changedServer(state, state.focus, (server) => ({ ...server, windows }));
  return refreshed({ ...next, places: { ...next.places, keys: place } });
}

/** The page stack after moving past either end of a page; undefined if the page stays the same. */
function windowsAfter(
  state: DashboardState,
  wanted: number,
  count: number,
): readonly LeaseWindow[] | undefined {
  const { look, windows } = focused(state);
  const { index } = state.places.keys;
  if (wanted < 0 && windows.length > 1) {
    if (wanted === Number.NEGATIVE_INFINITY) return windows.slice(0, 1);
    if (index === 0) return windows.slice(0, -1);
  }
  const isOver = wanted >= count && wanted !== Number.POSITIVE_INFINITY && index >= count - 1;
  if (!isOver || look?.cursor === undefined) return undefined;
  const offset = (windows.at(-1)?.offset ?? 0) + look.leases.length;
  return [...windows, { after: look.cursor, offset }];
}
