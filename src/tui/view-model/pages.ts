/** Opens, scrolls and reloads the pages that cover a screen. */
import { foldKey } from "../../api/names.ts";
import type { StoreEvent, Subject } from "../source/dashboard-source.ts";
import { linksOf, panelOf } from "../view/panels.ts";
import { isBrowsing, searchOf, searchText, turnedPage } from "./browsing.ts";
import { panelRows } from "./layout.ts";
import { stopsSeeking } from "./paging.ts";
import { type ClipboardTexts, nameOf, resolvedSubject, textsOfRow } from "./row.ts";
import {
  type DashboardState,
  type DetailResult,
  focused,
  type KeyPress,
  noEffects,
  type Overlay,
  type Page,
  type PanelOverlay,
  type Update,
} from "./state.ts";

/** Events that a page keeps. */
const pageEventsMax = 20;

/** Messages that a queue's page reads for each poll, on average, to sample or to search. */
const messagesPerPoll = 500;

/** A search opens the payload of each dead letter, which costs as much as this many messages. */
const letterCost = 10;

export function showPanel(state: DashboardState, panel: PanelOverlay): Update {
  return reloadPage({ ...state, overlay: { ...panel, back: state.overlay } });
}

export function newPage(state: DashboardState, subject: Subject): Page {
  const events = withEvents([], focused(state).events, subject);
  return { kind: "detail", subject, top: 0, events };
}

export function openPage(state: DashboardState, subject: Subject): Update {
  return showPanel(state, newPage(state, subject));
}

/**
 * Closes the overlay. A page below it is reloaded, because its responses were dropped meanwhile.
 */
export function closeOverlay(state: DashboardState): Update {
  const { back } = state.overlay ?? {};
  const overlay = back?.kind === "detail" ? { ...back, isLoading: false } : back;
  return reloadPage(withPolls({ ...state, overlay }, Number.POSITIVE_INFINITY));
}

/** Loads the page that is shown, if there is one and it is not being loaded. */
export function reloadPage(state: DashboardState): Update {
  const { overlay } = state;
  if (overlay?.kind !== "detail" || overlay.isLoading === true) return noEffects(state);
  // A search can be expensive, so it runs only when the user asks.
  if (isBrowsing(overlay) && (overlay.detail ?? overlay.failure)) return noEffects(state);
  const page = pageToLoad(overlay);
  if (page === undefined) return noEffects(state);
  return {
    state: { ...state, overlay: { ...overlay, ...page, isLoading: true } },
    effects: [{ kind: "detail", server: state.focus, subject: page.subject }],
  };
}

/** The more a queue's sample or search has read, the later it is repeated; undefined: not yet. */
function pageToLoad(page: Page): Page | undefined {
  const { subject, detail, polls = 0 } = page;
  if (subject.kind !== "queue") return page;
  const anew = { ...page, polls: 0, subject: { ...subject, sample: undefined } };
  if (hasNewFilter(page)) {
    const search = { ...anew.subject, filter: page.filter?.trim(), cursors: [] };
    return { ...anew, subject: search, detail: undefined };
  }
  if (detail?.kind !== "queue") return anew;
  const { failures: sample, dead, live } = detail;
  const cost = sample
    ? sample.messages + sample.letters
    : live.looked + dead.looked * (subject.filter ? letterCost : 1);
  if (cost <= Math.max(1, polls) * messagesPerPoll) return anew;
  return sample && { ...page, subject: { ...subject, sample } };
}

/** True while the rows of a queue's page are those of an earlier filter. */
function hasNewFilter({ subject, filter = "" }: Page): boolean {
  return subject.kind === "queue" && filter.trim() !== (subject.filter ?? "");
}

/** Counts polls towards the next sample or search; infinitely many make it due at once. */
export function withPolls(state: DashboardState, count: number): DashboardState {
  const { overlay } = state;
  if (overlay?.kind !== "detail") return state;
  return { ...state, overlay: { ...overlay, polls: (overlay.polls ?? 0) + count } };
}

/** A queue is searched by one request at a time, however fast the filter is typed. */
export function filterPanel(state: DashboardState, overlay: PanelOverlay, filter: string): Update {
  const panel = { ...overlay, filter, top: 0, link: undefined };
  const next = { ...state, overlay: panel };
  return panel.kind === "detail" && hasNewFilter(panel) ? reloadPage(next) : noEffects(next);
}

/** After a failure the page keeps its last content, below the error. */
export function applyDetail(
  state: DashboardState,
  { subject, detail, failure }: DetailResult & { readonly subject: Subject },
): Update {
  const { overlay } = state;
  // The page may have been closed or covered in the meantime.
  if (overlay?.kind !== "detail" || overlay.subject !== subject) return noEffects(state);
  const result = { detail: detail ?? overlay.detail, failure, isLoading: false };
  const page = { ...overlay, ...result };
  const next = { ...state, overlay: page };
  if (hasNewFilter(page)) return reloadPage(next);
  if (!page.seeksEnd) return noEffects(next);
  const isFiltered = subject.kind === "queue" && Boolean(subject.filter || subject.cause);
  const found = linksOf(panelOf(next, page), page).links.length;
  return move(next, page, stopsSeeking(isFiltered, found) ? 0 : Number.POSITIVE_INFINITY);
}

/** Opens a search, in place of the one that is shown, unless that is the list of namespaces. */
export function browse(state: DashboardState, text: string): Update {
  const { overlay } = state;
  const isReplaced = isBrowsing(overlay) && overlay.detail?.kind !== "namespaces";
  const below = isReplaced ? { ...state, overlay: overlay.back } : state;
  return openPage(below, searchOf(text, state.namespaces));
}

/** Runs the search that is shown again, if there is one. */
export function repeatSearch(state: DashboardState): Update {
  const { overlay } = state;
  if (!isBrowsing(overlay)) return noEffects(withPolls(state, Number.POSITIVE_INFINITY));
  return reloadPage({ ...state, overlay: { ...overlay, detail: undefined, failure: undefined } });
}

/** Reloads a page as soon as an event concerns its subject, without waiting for the next poll. */
export function withPageEvents(state: DashboardState, newEvents: readonly StoreEvent[]): Update {
  const { overlay } = state;
  if (overlay?.kind !== "detail" || state.paused) return noEffects(state);
  const { events: before = [] } = overlay;
  const events = withEvents(before, newEvents, resolvedSubject(overlay));
  if (events === before) return noEffects(state);
  return reloadPage({ ...state, overlay: { ...overlay, events } });
}

/** Keeps only the last of a run of renewals. */
function withEvents(before: readonly StoreEvent[], more: readonly StoreEvent[], subject: Subject) {
  const own = more.filter((event) => isAbout(event, subject));
  if (own.length === 0) return before;
  const isRenewal = (event?: StoreEvent): boolean => event?.kind === "lease_renewed";
  return [...before, ...own]
    .filter((event, at, all) => !isRenewal(event) || !isRenewal(all[at + 1]))
    .slice(-pageEventsMax);
}

function isAbout(event: StoreEvent, subject: Subject): boolean {
  if (subject.kind === "stored") return false;
  if (subject.kind === "transaction") return event.txnId === subject.txnId;
  if (event.namespace !== (subject.namespace || "default")) return false;
  if (subject.kind === "key") return foldKey(event.key ?? "") === foldKey(subject.key);
  // Queue pages ignore events, because a busy queue would reload them constantly.
  return subject.kind === "message" && event.messageId === subject.messageId;
}

/** Handles a key on a page. Returns undefined for the keys that mean the same everywhere. */
export function handlePanelKey(
  state: DashboardState,
  overlay: PanelOverlay,
  press: KeyPress,
): Update | undefined {
  const { name, text } = press;
  if (name === "escape" && overlay.filter) return filterPanel(state, overlay, "");
  if (name === "escape" || name === "left" || text === "q") return closeOverlay(state);
  if (overlay.kind === "help" && (name === "enter" || text === "?")) return closeOverlay(state);
  if (name === "enter" || name === "right") {
    const subject = selectedLink(state, overlay);
    return subject === undefined ? noEffects(state) : openPage(state, subject);
  }
  if (text === "/" && isBrowsing(overlay) && overlay.detail?.kind !== "namespaces") {
    return noEffects({ ...state, input: { kind: "search", text: searchText(overlay) } });
  }
  if (text === "/") {
    return noEffects({ ...state, input: { kind: "filter", text: overlay.filter ?? "" } });
  }
  const by = stepOf(press, panelRows(state));
  return by === undefined ? undefined : move(state, overlay, by);
}

function move(state: DashboardState, overlay: PanelOverlay, by: number): Update {
  if (overlay.kind !== "detail")
    return noEffects({ ...state, overlay: scroll(state, overlay, by) });
  const { links, index } = linksOf(panelOf(state, overlay), overlay);
  const turned = turnedPage(overlay, { index, count: links.length }, by);
  if (turned !== undefined) return reloadPage({ ...state, overlay: turned });
  const seeksEnd =
    by === Number.POSITIVE_INFINITY && overlay.detail === undefined && !overlay.failure;
  return noEffects({ ...state, overlay: scroll(state, { ...overlay, seeksEnd }, by) });
}

export function selectedLink(state: DashboardState, overlay: PanelOverlay): Subject | undefined {
  // These have no links, and may be long.
  const kind = overlay.kind === "detail" ? overlay.subject.kind : undefined;
  if (kind === "key" || kind === "message") return undefined;
  const { links, index } = linksOf(panelOf(state, overlay), overlay);
  return links[index]?.subject;
}

/** One step goes to the next link if that is in view, and scrolls otherwise. */
function scroll(state: DashboardState, overlay: PanelOverlay, by: number): PanelOverlay {
  const panel = panelOf(state, overlay);
  const { links, index } = linksOf(panel, overlay);
  const height = panelRows(state);
  const topMax = Math.max(0, panel.lines.length - height);
  const before = Math.min(overlay.top, topMax);
  const top = Math.max(0, Math.min(topMax, before + by));
  const isSeen = (at: number, from: number): boolean => {
    const { first = -1, last = -1 } = links[at] ?? {};
    return first >= from && (last < from + height || first === from);
  };
  const linked = (at: number, from: number): PanelOverlay => {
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

export function textsOfPanel(state: DashboardState, overlay: Overlay): ClipboardTexts {
  if (overlay.kind === "text") return [overlay.text];
  if (overlay.kind === "event") return textsOfRow({ kind: "event", item: overlay.event });
  if (overlay.kind !== "detail") return [];
  const { detail } = overlay;
  const subject = resolvedSubject(overlay);
  switch (detail?.kind) {
    case "key":
      return [nameOf(subject), detail.state?.lines.join("\n")];
    case "message":
      return [nameOf(subject), (detail.payload ?? detail.result)?.lines.join("\n")];
    case "transaction":
      return [nameOf(subject), detail.txn.story.join("\n")];
    default: {
      const link = selectedLink(state, overlay);
      const linked = link?.kind === "queue" ? link.cause : link && nameOf(link);
      return subject.kind === "stored" ? [linked] : [nameOf(subject), linked];
    }
  }
}
