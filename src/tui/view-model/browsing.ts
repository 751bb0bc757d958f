/** Browsing: the text of a search, and the way from one page of keys or messages to the next. */
import type { KeySearch, QueueSearch, Subject } from "../source/dashboard-source.ts";
import { firstListPage, nextListPage } from "../source/scan.ts";
import type { Overlay, Page } from "./state.ts";

export type BrowsingPage = Overlay & Page & { readonly subject: KeySearch };

export function isBrowsing(overlay: Overlay | undefined): overlay is BrowsingPage {
  return overlay?.kind === "detail" && overlay.subject.kind === "stored";
}

/** A selector begins with `/`, or has a `{` or `=` in its first word; a prefix does neither. */
const searchPattern = /^(?:([\w.-]*):)?(?:([^\s/{=][^\s{=]*)(?=\s|$))?(.*)$/s;

/** Parses `[NAMESPACE:][PREFIX] [SELECTOR]`. Without a namespace, `namespaces` apply. */
export function searchOf(text: string, namespaces: readonly string[]): KeySearch {
  const [, namespace, prefix = "", query = ""] = searchPattern.exec(text.trim()) ?? [];
  return {
    kind: "stored",
    namespaces: namespace ? [namespace] : namespaces,
    prefix,
    query: query.trim(),
    cursors: [],
  };
}

/** The search as `:browse` takes it, with the namespace that the server has chosen. */
export function searchText({ subject, detail }: BrowsingPage): string {
  const { namespaces, prefix, query } = subject;
  const [only] = namespaces.length === 1 ? namespaces : [];
  const namespace = detail?.kind === "stored" ? detail.namespace : only;
  return `${namespace ? `${namespace}:` : ""}${prefix} ${query}`.trim();
}

/** The search for the page after this one; undefined if there is none, or it is not known yet. */
export function nextSearch({ subject, detail }: Page): KeySearch | QueueSearch | undefined {
  if (subject.kind === "stored" && detail?.kind === "stored" && detail.cursor !== undefined) {
    const cursors = [...subject.cursors, detail.cursor];
    return { ...subject, namespaces: [detail.namespace], cursors };
  }
  if (subject.kind !== "queue" || detail?.kind !== "queue") return undefined;
  const { cursors = [] } = subject;
  const { dead = firstListPage, live = firstListPage } = cursors.at(-1) ?? {};
  const next = {
    dead: nextListPage(dead, detail.dead),
    live: nextListPage(live, detail.live),
  };
  return (next.dead.after ?? next.live.after)
    ? { ...subject, cursors: [...cursors, next] }
    : undefined;
}

/** The page to load after a move by `by` rows; undefined if the move stays on this one. */
export function turnedPage(
  page: Overlay & Page,
  { index, count }: { readonly index: number; readonly count: number },
  by: number,
): (Overlay & Page) | undefined {
  const { subject, detail, back, filter = "" } = page;
  if (subject.kind !== "stored" && subject.kind !== "queue") return undefined;
  const seeksEnd = by === Number.POSITIVE_INFINITY;
  const turned = (to: Subject, index: number): Overlay & Page => {
    const link = { id: "", index };
    return { kind: "detail", subject: to, back, filter, top: index, link, seeksEnd };
  };
  const earlier = (end: number) =>
    ({ ...subject, cursors: subject.cursors?.slice(0, end) }) as Subject;
  const isFirst = !subject.cursors?.length;
  if (by === Number.NEGATIVE_INFINITY) return isFirst ? undefined : turned(earlier(0), 0);
  if (detail === undefined) return undefined;
  if (by < 0 && index <= 0 && !isFirst) return turned(earlier(-1), Number.MAX_SAFE_INTEGER);
  const next = seeksEnd || (by > 0 && index === count - 1) ? nextSearch(page) : undefined;
  return next && turned(next, 0);
}
