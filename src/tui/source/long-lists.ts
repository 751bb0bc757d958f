/** Pages of the lists of which an overview has only the beginning. */
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { namesMax, type OverviewLease } from "../../api/observation.ts";
import { rowsPerPage } from "../limits.ts";
import { isWanted, isWantedTransaction } from "../view-model/polls.ts";
import { fitsFilter } from "../view-model/row.ts";
import type { ListRequest, ListRow, PollRequest } from "./dashboard-source.ts";
import { type Scan, scan } from "./scan.ts";

/** Each poll repeats these calls while the list is shown. */
const readsMax = 10;

export async function longList(
  lockd: Lockd,
  { namespaces, queues = [] }: PollRequest,
  { screen, after, filter, staged }: ListRequest & { readonly staged: readonly OverviewLease[] },
  call: LockdCall,
): Promise<Scan<ListRow>> {
  const readers = {
    async queues(cursor: string | undefined) {
      const namespace = namespaces.length === 1 ? namespaces[0] : undefined;
      const page = await lockd.queues.list({ namespace, cursor, limit: rowsPerPage }, call);
      return { ...page, items: page.queues.map((item): ListRow => ({ kind: "queue", item })) };
    },
    async transactions(cursor: string | undefined) {
      const page = await lockd.transactions.list({ cursor, limit: rowsPerPage }, call);
      const items = page.transactions.map((item): ListRow => ({ kind: "transaction", item }));
      return { ...page, items };
    },
    schedules: (cursor: string | undefined) => schedulePage(lockd, namespaces, cursor, call),
  };
  const fitsText = fitsFilter(filter);
  // The record of a transaction does not name its holders.
  const ofHolders = new Set(
    staged.filter((item) => fitsText({ kind: "lease", item })).map(({ txnId }) => txnId),
  );
  const wanted = { namespaces, queues };
  const fits = (row: ListRow): boolean =>
    (fitsText(row) || (row.kind === "transaction" && ofHolders.has(row.item.txnId))) &&
    (row.kind === "transaction"
      ? isWantedTransaction(wanted, row.item)
      : isWanted(wanted, row.item));
  return await scan(readers[screen], { after, fits, readsMax });
}

/** Schedules are listed by namespace, so the cursor is `NAMESPACE/`, then that listing's own. */
async function schedulePage(
  lockd: Lockd,
  wanted: readonly string[],
  cursor: string | undefined,
  call: LockdCall,
): Promise<Omit<Scan<ListRow>, "looked">> {
  const { names } =
    wanted.length > 0
      ? { names: wanted.toSorted() }
      : await lockd.observation.names({ kind: "namespace", limit: namesMax }, call);
  const [, namespace = names[0] ?? "", own] = /^(.*?)\/(.+)?$/.exec(cursor ?? "") ?? [];
  const page = await lockd.schedules.list({ namespace, cursor: own }, call);
  const items = page.schedules.map((item): ListRow => ({ kind: "schedule", item }));
  const next = page.cursor === undefined ? names.find((name) => name > namespace) : namespace;
  return { items, cursor: next && `${next}/${page.cursor ?? ""}` };
}
