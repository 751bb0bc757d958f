/** What a list without rows says. */
import type { Snapshot } from "../source/dashboard-source.ts";
import { scanOf } from "../view-model/paging.ts";
import { type DashboardState, focused, type ScreenName } from "../view-model/state.ts";
import { type Span, span } from "./line.ts";

export type ListScreen = Exclude<ScreenName, "overview" | "cluster">;

const emptyTexts: Readonly<Record<ListScreen, string>> = {
  keys: "no key is held",
  queues: "no queue has messages",
  transactions: "no transaction is recorded, and nothing is staged",
  events: "nothing has happened yet",
  schedules: "no schedule is known",
};

export function emptyText(state: DashboardState, screen: ListScreen): Span {
  const none = emptyTexts[screen];
  const { snapshot, following } = focused(state);
  let text = state.filters[screen] === "" ? none : `${none.split(",")[0]} that fits the filter`;
  const server = focused(state);
  if (server.pages[screen]?.length) text = "no further row; up goes back";
  const isRead =
    screen !== "keys" && scanOf(server, screen) !== undefined && !snapshot?.list?.cursor;
  if (snapshot !== undefined && !isRead) text = unreadText(snapshot, screen) ?? text;
  if (screen !== "events" && snapshot === undefined) text = "no response from the server yet";
  if (screen === "events" && following === "unavailable") {
    text = "this server has no event stream, or none for this certificate (try -n NAMESPACE)";
  }
  return span(text, "faint");
}

/** What an empty list says instead, if it was cut short. */
function unreadText(snapshot: Snapshot, screen: ListScreen): string | undefined {
  const { complete, moreQueues, moreTransactions, moreSchedules } = snapshot;
  const texts: Partial<Record<ListScreen, string | false>> = {
    keys: !complete && "not every held key is known here",
    queues: moreQueues && "not every queue was looked at",
    transactions: moreTransactions && "not every transaction was looked at",
    schedules: (moreSchedules || moreQueues) && "not every schedule was looked at",
  };
  return texts[screen] || undefined;
}
