/** Pages of the lists of which an overview has only the beginning. */
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { namesMax, type OverviewLease } from "../../api/observation.ts";
import type { QueueListResult } from "../../api/queues.ts";
import { rowsPerPage } from "../limits.ts";
import { isWanted, isWantedTransaction } from "../view-model/polls.ts";
import { fitsFilter } from "../view-model/row.ts";
import {
  type ListedQueue,
  type ListRequest,
  type ListRow,
  type PollRequest,
  queueId,
} from "./dashboard-source.ts";
import { inStoreOrder } from "./recent-queues.ts";
import { type Scan, scan } from "./scan.ts";

/** Each poll repeats these calls while the list is shown. */
const readsMax = 10;

interface FromOverview {
  readonly staged: readonly OverviewLease[];
  /** Queues that have a row of zeros, unless a page lists them. */
  readonly empty: readonly ListedQueue[];
}

export async function longList(
  lockd: Lockd,
  { namespaces, queues = [] }: PollRequest,
  { screen, after, filter, staged, empty }: ListRequest & FromOverview,
  call: LockdCall,
): Promise<Scan<ListRow>> {
  const readers = {
    async queues(cursor: string | undefined) {
      const namespace = namespaces.length === 1 ? namespaces[0] : undefined;
      const page = await lockd.queues.list({ namespace, cursor, limit: rowsPerPage }, call);
      const all = withEmptyQueues(page, cursor, empty);
      return { ...page, items: all.map((item): ListRow => ({ kind: "queue", item })) };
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

/** The cursor of a page of queues is the id of the last queue before it. */
function withEmptyQueues(
  page: QueueListResult,
  after: string | undefined,
  empty: readonly ListedQueue[],
): readonly ListedQueue[] {
  const isBehind = (queue: ListedQueue, id: string) => `${queueId(queue)}/` > `${id}/`;
  const listed = new Set(page.queues.map(queueId));
  const within = empty
    .filter((queue) => after === undefined || isBehind(queue, after))
    .filter((queue) => page.cursor === undefined || !isBehind(queue, page.cursor))
    .filter((queue) => !listed.has(queueId(queue)));
  return [...page.queues, ...within].sort(inStoreOrder);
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
