/** The dashboard's reducer. Pure: it returns effects instead of performing I/O. */

import { discoverIslands } from "./islands.ts";
import { handleKeyPress, handlePaste } from "./keys.ts";
import { listRows } from "./layout.ts";
import { applyDetail, reloadPage, withPageEvents, withPolls } from "./pages.ts";
import { applyEvents, applyPoll, applyPollFailure, pollRequest } from "./polls.ts";
import { updatePreview } from "./preview.ts";
import { addTallies } from "./queue-history.ts";
import { continueToEnd, keepSelection, rowsOf } from "./rows.ts";
import {
  type DashboardEvent,
  type DashboardState,
  firstSelection,
  noEffects,
  type ServerState,
  screenNames,
  type Update,
  updateServer,
  withNotice,
  withRefresh,
} from "./state.ts";

export function reduce(state: DashboardState, event: DashboardEvent): Update {
  const update = applyEvent(state, event);
  const previewed = updatePreview(update.state, event);
  return { ...previewed, effects: [...update.effects, ...previewed.effects] };
}

function applyEvent(state: DashboardState, event: DashboardEvent): Update {
  switch (event.kind) {
    case "rested":
      return noEffects(state);
    case "key":
      return withList(handleKeyPress(state, event.press), state);
    case "pasted":
      return handlePaste(state, event.text);
    case "resized": {
      const { columns, rows } = event;
      if (columns === state.size.columns && rows === state.size.rows) return noEffects(state);
      return noEffects(keepSelections({ ...state, size: { columns, rows } }));
    }
    case "tick": {
      const { notice } = state;
      const isOver = notice !== undefined && event.nowMs >= notice.untilMs;
      // The displayed ages freeze while paused, like everything else.
      const nowMs = state.paused ? state.nowMs : event.nowMs;
      return noEffects({ ...state, nowMs, notice: isOver ? undefined : notice });
    }
    case "polled": {
      const polled = applyPoll(state, event);
      const found = discoverIslands(polled, event.server);
      const next = keepSelections(found.state);
      if (event.server !== state.focus) return { ...found, state: next };
      // An outdated response leaves the state as it was.
      const moved = polled === state ? noEffects(next) : continueToEnd(next);
      const page = reloadPage(withPolls(moved.state, 1));
      return { ...page, effects: [...found.effects, ...moved.effects, ...page.effects] };
    }
    case "counting":
      return noEffects(updateServer(state, event.server, (one) => ({ ...one, isCounting: true })));
    case "pollFailed": {
      const found = discoverIslands(applyPollFailure(state, event), event.server);
      return { ...found, state: keepSelections(found.state) };
    }
    case "eventsReceived": {
      const next = keepSelections(applyEvents(state, event));
      return event.server === state.focus ? withPageEvents(next, event.events) : noEffects(next);
    }
    case "owners":
    case "following": {
      const { kind: _kind, server: index, ...change } = event;
      return noEffects(updateServer(state, index, (server) => changed(server, change)));
    }
    case "detailLoaded":
      return applyDetail(state, event);
    case "transferred":
      return noEffects(state.paused ? state : { ...state, transfers: event.transfers });
    case "actionProgressed":
      return noEffects(withNotice(state, event.text, "plain"));
    case "actionDone":
      return withRefresh(
        withNotice(withPolls(state, Number.POSITIVE_INFINITY), event.text, "good"),
      );
    case "actionFailed":
      return noEffects(withNotice(state, `${event.failure.code}: ${event.failure.detail}`, "bad"));
    case "copied":
      return noEffects(withNotice(state, `copied ${event.text}`, "plain"));
  }
}

/** A stream that breaks loses events, and one that resumes brings old ones. */
function changed(server: ServerState, change: Partial<ServerState>): ServerState {
  const history = change.following ? addTallies(server.history, undefined) : server.history;
  return { ...server, ...change, history };
}

/** Polls at once if a key has led to a screen whose list is longer than the overview's. */
function withList({ state, effects }: Update, before: DashboardState): Update {
  const isNeeded = state.screen !== before.screen && pollRequest(state, state.focus).list;
  return { state, effects: isNeeded ? [...effects, { kind: "refresh" }] : effects };
}

/** Keeps each screen's selection on the same row after the lists or the window size changed. */
function keepSelections(state: DashboardState): DashboardState {
  const height = listRows(state);
  const selections = { ...state.selections };
  for (const screen of screenNames) {
    const selection = selections[screen];
    // A selection at the top stays there, on the newest event or on what is stuck.
    const staysOnTop = (screen === "events" || screen === "overview") && selection.index === 0;
    selections[screen] = keepSelection(
      rowsOf(state, screen),
      staysOnTop ? firstSelection : selection,
      height,
    );
  }
  return { ...state, selections };
}
