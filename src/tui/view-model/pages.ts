/** Opens, scrolls and reloads the pages that cover a screen. */
import type { Happening, Subject } from "../source/dashboard-source.ts";
import { linksOf, sheetOf } from "../view/sheets.ts";
import { type Copies, nameOf, textsOfRow } from "./row.ts";
import {
  type DashboardState,
  type DetailAnswer,
  focused,
  type KeyPress,
  type Overlay,
  type SheetOverlay,
  type Step,
  sheetRows,
  still,
} from "./state.ts";

/** Events that a page keeps. */
const pageEventsMax = 20;

export function shownSheet(state: DashboardState, sheet: SheetOverlay): Step {
  return reloaded({ ...state, overlay: { ...sheet, back: state.overlay } });
}

export function opened(state: DashboardState, subject: Subject): Step {
  const events = withEvents([], focused(state).events, subject);
  return shownSheet(state, { kind: "detail", subject, top: 0, events });
}

/** Returns to what the overlay covers. An answer for a covered page was dropped, so ask again. */
export function closed(state: DashboardState): Step {
  const { back } = state.overlay ?? {};
  const overlay = back?.kind === "detail" ? { ...back, isLoading: false } : back;
  return reloaded({ ...state, overlay });
}

/** Loads the page that is shown, if there is one and it is not being loaded. */
export function reloaded(state: DashboardState): Step {
  const { overlay } = state;
  if (overlay?.kind !== "detail" || overlay.isLoading === true) return still(state);
  return {
    state: { ...state, overlay: { ...overlay, isLoading: true } },
    effects: [{ kind: "detail", server: state.focus, subject: overlay.subject }],
  };
}

/** After a failure the last answer stays, below the error. */
export function afterDetail(
  state: DashboardState,
  { subject, detail, failure }: DetailAnswer & { readonly subject: Subject },
): DashboardState {
  const { overlay } = state;
  // The page may have been closed or covered in the meantime.
  if (overlay?.kind !== "detail" || overlay.subject !== subject) return state;
  const answer = { detail: detail ?? overlay.detail, failure, isLoading: false };
  return { ...state, overlay: { ...overlay, ...answer } };
}

/** An event about the page's subject does not wait for the next poll. */
export function withPageEvents(state: DashboardState, happened: readonly Happening[]): Step {
  const { overlay } = state;
  if (overlay?.kind !== "detail" || state.paused) return still(state);
  // `:key` may leave the namespace and the spelling to the server.
  const { detail, events: before = [] } = overlay;
  const subject: Subject =
    detail?.kind === "key"
      ? { kind: "key", namespace: detail.status.namespace, key: detail.status.key.toLowerCase() }
      : overlay.subject;
  const events = withEvents(before, happened, subject);
  if (events === before) return still(state);
  return reloaded({ ...state, overlay: { ...overlay, events } });
}

/** Keeps only the last of a run of renewals. */
function withEvents(before: readonly Happening[], more: readonly Happening[], subject: Subject) {
  const own = more.filter((event) => isAbout(event, subject));
  if (own.length === 0) return before;
  const isRenewal = (event?: Happening): boolean => event?.kind === "lease_renewed";
  return [...before, ...own]
    .filter((event, at, all) => !isRenewal(event) || !isRenewal(all[at + 1]))
    .slice(-pageEventsMax);
}

function isAbout(event: Happening, subject: Subject): boolean {
  if (subject.kind === "transaction") return event.txnId === subject.txnId;
  if (event.namespace !== (subject.namespace || "default")) return false;
  if (subject.kind === "key") return event.key === subject.key;
  // A busy queue would be loaded without pause.
  return subject.kind === "message" && event.messageId === subject.messageId;
}

/** Undefined for the keys that mean the same everywhere. */
export function keyOnSheet(
  state: DashboardState,
  overlay: SheetOverlay,
  press: KeyPress,
): Step | undefined {
  const { name, text } = press;
  if (name === "escape" || name === "left" || text === "q") return closed(state);
  if (overlay.kind === "help" && (name === "enter" || text === "?")) return closed(state);
  if (name === "enter" || name === "right") {
    const subject = selectedLink(state, overlay);
    return subject === undefined ? still(state) : opened(state, subject);
  }
  const by = stepOf(press, sheetRows(state));
  return by === undefined ? undefined : still({ ...state, overlay: scrolled(state, overlay, by) });
}

export function selectedLink(state: DashboardState, overlay: SheetOverlay): Subject | undefined {
  // These have no links, and may be long.
  const kind = overlay.kind === "detail" ? overlay.subject.kind : undefined;
  if (kind === "key" || kind === "message") return undefined;
  const { links, index } = linksOf(sheetOf(state, overlay), overlay);
  return links[index]?.subject;
}

/** One step goes to the next link if that is in view, and scrolls otherwise. */
function scrolled(state: DashboardState, overlay: SheetOverlay, by: number): SheetOverlay {
  const sheet = sheetOf(state, overlay);
  const { links, index } = linksOf(sheet, overlay);
  const height = sheetRows(state);
  const topMax = Math.max(0, sheet.lines.length - height);
  const before = Math.min(overlay.top, topMax);
  const top = Math.max(0, Math.min(topMax, before + by));
  const isSeen = (at: number, from: number): boolean => {
    const { first = -1, last = -1 } = links[at] ?? {};
    return first >= from && (last < from + height || first === from);
  };
  const linked = (at: number, from: number): SheetOverlay => {
    const id = links[at]?.id;
    return { ...overlay, top: from, link: id === undefined ? overlay.link : { id, index: at } };
  };
  if (Math.abs(by) === 1) {
    if (isSeen(index + by, before)) return linked(index + by, before);
    return linked(isSeen(index + by, top) ? index + by : index, top);
  }
  const seen = links.flatMap((_, at) => (isSeen(at, top) ? [at] : []));
  return linked(seen.at(by > 0 ? -1 : 0) ?? index, top);
}

/** Rows that a key moves by (infinite: to the start or end); undefined for other keys. */
export function stepOf({ name, text }: KeyPress, page: number): number | undefined {
  if (name === "down" || text === "j") return 1;
  if (name === "up" || text === "k") return -1;
  if (name === "pageDown" || text === " ") return page;
  if (name === "pageUp" || text === "b") return -page;
  if (name === "home" || text === "g") return Number.NEGATIVE_INFINITY;
  if (name === "end" || text === "G") return Number.POSITIVE_INFINITY;
  return undefined;
}

export function textsOfSheet(state: DashboardState, overlay: Overlay): Copies {
  if (overlay.kind === "text") return [overlay.text];
  if (overlay.kind === "event") return textsOfRow({ kind: "event", item: overlay.event });
  if (overlay.kind !== "detail") return [];
  const { subject, detail } = overlay;
  switch (detail?.kind) {
    case "key":
      return [nameOf(subject), detail.state?.lines.join("\n")];
    case "message":
      return [nameOf(subject), detail.payload?.lines.join("\n")];
    case "transaction":
      return [nameOf(subject), detail.txn.story.join("\n")];
    default: {
      const link = selectedLink(state, overlay);
      return [nameOf(subject), link && nameOf(link)];
    }
  }
}
