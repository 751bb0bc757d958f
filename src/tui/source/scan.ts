/** Reads a long list in steps of bounded cost. */
import { pagesOf } from "../../api/call.ts";
import { rowsPerPage } from "../limits.ts";

/** What one step through a list has found. */
export interface Scan<Item> {
  readonly items: readonly Item[];
  /** Entries that were read, whether they fit or not. */
  readonly looked: number;
  /** Undefined at the end of the list. */
  readonly cursor: string | undefined;
}

/** Where a page begins. */
export interface ListPage {
  readonly after: string | undefined;
  /** Rows on the pages before this one. */
  readonly offset: number;
  /** Entries that were read for those rows. */
  readonly looked: number;
}

export const firstListPage: ListPage = { after: undefined, offset: 0, looked: 0 };

export function nextListPage(page: ListPage, { items, looked, cursor }: Scan<unknown>): ListPage {
  return { after: cursor, offset: page.offset + items.length, looked: page.looked + looked };
}

interface ScanOptions<Item> {
  readonly after?: string | undefined;
  readonly fits: (item: Item) => boolean;
  readonly readsMax: number;
  /** No further page is read once this many fit; by default, a page of rows. */
  readonly enough?: number;
}

export async function scan<Item>(
  read: (cursor: string | undefined) => Promise<Omit<Scan<Item>, "looked">>,
  { after, fits, readsMax, enough = rowsPerPage }: ScanOptions<Item>,
): Promise<Scan<Item>> {
  const items: Item[] = [];
  let looked = 0;
  let cursor: string | undefined;
  for await (const page of pagesOf((next) => read(next ?? after), readsMax)) {
    items.push(...page.items.filter(fits));
    looked += page.items.length;
    cursor = page.cursor;
    if (items.length >= enough) break;
  }
  return { items, looked, cursor };
}
