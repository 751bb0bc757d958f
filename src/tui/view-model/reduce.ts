/** The dashboard's reducer. Pure: it returns effects instead of performing I/O. */

import { changedAfterKey, changedAfterPaste } from "./keys.ts";
import { afterHappenings, afterLook, afterLookFailure } from "./looks.ts";
import { afterDetail, reloaded, withPageEvents } from "./pages.ts";
import { keptPlace, rowsOf } from "./rows.ts";
import {
  changedServer,
  type DashboardEvent,
  type DashboardState,
  firstPlace,
  listRows,
  noticed,
  refreshed,
  type Step,
  screenNames,
  still,
} from "./state.ts";

export function reduce(state: DashboardState, event: DashboardEvent): Step {
  switch (event.kind) {
    case "key":
      return changedAfterKey(state, event.press);
    case "pasted":
      return changedAfterPaste(state, event.text);
    case "resized": {
      const { columns, rows } = event;
      if (columns === state.size.columns && rows === state.size.rows) return still(state);
      return still(settled({ ...state, size: { columns, rows } }));
    }
    case "tick": {
      const { notice } = state;
      const isOver = notice !== undefined && event.nowMs >= notice.untilMs;
      // The displayed ages freeze while paused, like everything else.
      const nowMs = state.paused ? state.nowMs : event.nowMs;
      return still({ ...state, nowMs, notice: isOver ? undefined : notice });
    }
    case "looked": {
      const next = settled(afterLook(state, event));
      return event.server === state.focus ? reloaded(next) : still(next);
    }
    case "lookFailed":
      return still(settled(afterLookFailure(state, event)));
    case "happened": {
      const next = settled(afterHappenings(state, event));
      return event.server === state.focus ? withPageEvents(next, event.events) : still(next);
    }
    case "owners":
      return still(
        changedServer(state, event.server, (server) => ({ ...server, owners: event.owners })),
      );
    case "following":
      return still(
        changedServer(state, event.server, (server) => ({ ...server, following: event.following })),
      );
    case "detailed":
      return still(afterDetail(state, event));
    case "acted":
      return refreshed(noticed(state, event.text, "good"));
    case "actFailed":
      return still(noticed(state, `${event.failure.code}: ${event.failure.detail}`, "bad"));
    case "copied":
      return still(noticed(state, `copied ${event.text}`, "plain"));
  }
}

/** Keeps each screen's selection on the same row after the lists or the window size changed. */
function settled(state: DashboardState): DashboardState {
  const height = listRows(state);
  const places = { ...state.places };
  for (const screen of screenNames) {
    const place = places[screen];
    // A selection at the top stays there, on the newest event or on what is stuck.
    const staysOnTop = (screen === "events" || screen === "overview") && place.index === 0;
    places[screen] = keptPlace(rowsOf(state, screen), staysOnTop ? firstPlace : place, height);
  }
  return { ...state, places };
}
