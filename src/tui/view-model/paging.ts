/** The way through a list that is read a page at a time. */
import { rowsPerPage } from "../limits.ts";
import type { ListRequest, Snapshot } from "../source/dashboard-source.ts";
import { firstListPage, type ListPage, type Scan } from "../source/scan.ts";
import type { DashboardState, ScreenName, ServerState } from "./state.ts";

/** End must not hurry past the few rows that a filter has found. */
export function stopsSeeking(isFiltered: boolean, rows: number): boolean {
  return isFiltered && rows > 0 && rows < rowsPerPage;
}

export function currentListPage({ pages }: ServerState, screen: ScreenName): ListPage {
  return pages[screen]?.at(-1) ?? firstListPage;
}

/** True if the overview has only the beginning of that screen's list. */
export function isCutShort(snapshot: Snapshot | undefined, screen: ScreenName): boolean {
  if (screen === "transactions") return snapshot?.moreTransactions === true;
  if (screen === "schedules" && snapshot?.moreSchedules) return true;
  return (screen === "queues" || screen === "schedules") && snapshot?.moreQueues === true;
}

/** What a poll must read beside the overview, for the screen that is shown. */
export function listRequest(state: DashboardState, server: ServerState): ListRequest | undefined {
  const { screen, filters } = state;
  if (!isCutShort(server.snapshot, screen)) return undefined;
  const { after } = currentListPage(server, screen);
  return { screen: screen as ListRequest["screen"], after, filter: filters[screen] };
}

/** The page of a screen's list that the last poll has read, if that list has pages. */
export function scanOf({ snapshot }: ServerState, screen: ScreenName): Scan<unknown> | undefined {
  if (snapshot === undefined || screen !== "keys") {
    return snapshot?.list?.screen === screen ? snapshot.list : undefined;
  }
  return { items: snapshot.leases, looked: snapshot.leases.length, cursor: snapshot.cursor };
}
