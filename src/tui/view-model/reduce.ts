/** The dashboard's reducer. Pure: it returns effects instead of performing I/O. */

import { changedAfterKey, changedAfterPaste } from "./keys.ts";
import { afterHappenings, afterLook, afterLookFailure } from "./looks.ts";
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
    case "looked":
      return still(settled(afterLook(state, event)));
    case "lookFailed":
      return still(afterLookFailure(state, event));
    case "happened":
      return still(settled(afterHappenings(state, event)));
    case "following":
      return still(
        changedServer(state, event.server, (server) => ({ ...server, following: event.following })),
      );
    case "detailed": {
      const { subject, detail, failure } = event;
      const { overlay } = state;
      // The overlay may have been closed or replaced in the meantime.
      if (overlay?.kind !== "detail" || overlay.subject !== subject) return still(state);
      return still({ ...state, overlay: { ...overlay, detail, failure } });
    }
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
    // A selection on the newest event follows new events.
    const followsNewest = screen === "events" && place.index === 0;
    places[screen] = keptPlace(rowsOf(state, screen), followsNewest ? firstPlace : place, height);
  }
  return { ...state, places };
}
