/** Browsing stored keys: the text of a search, and the way from one page of keys to the next. */
import type { KeySearch } from "../source/dashboard-source.ts";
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

/**
 * The page to load after a move by `by` rows; undefined if the move stays on this one.
 * @param index of the selected key
 */
export function turnedPage(
  page: BrowsingPage,
  index: number,
  by: number,
): BrowsingPage | undefined {
  const { subject, detail, back } = page;
  const { cursors } = subject;
  const turned = (to: readonly string[], index: number): BrowsingPage => {
    const namespaces = detail?.kind === "stored" ? [detail.namespace] : subject.namespaces;
    const next = { ...subject, namespaces, cursors: to };
    const seeksEnd = by === Number.POSITIVE_INFINITY;
    return { kind: "detail", subject: next, back, top: index, link: { id: "", index }, seeksEnd };
  };
  if (by === Number.NEGATIVE_INFINITY) return cursors.length > 0 ? turned([], 0) : undefined;
  if (detail?.kind !== "stored") return undefined;
  if (by < 0 && index <= 0 && cursors.length > 0) {
    return turned(cursors.slice(0, -1), Number.MAX_SAFE_INTEGER);
  }
  const isOver = by === Number.POSITIVE_INFINITY || (by > 0 && index === detail.keys.length - 1);
  return isOver && detail.cursor !== undefined ? turned([...cursors, detail.cursor], 0) : undefined;
}
