/**
 * A status overview of bounded size. If a section fails, the response lists it under `trouble` (a
 * released field name), and the other sections are valid.
 */

import { pagesOf } from "../../../api/call.ts";
import { failure, LockdError } from "../../../api/errors.ts";
import type { IslandsStatus } from "../../../api/islands.ts";
import type { LockdCall } from "../../../api/lockd.ts";
import { normalizeNamespace } from "../../../api/names.ts";
import {
  type Overview,
  type OverviewLease,
  type OverviewRequest,
  type OverviewTrouble,
  overviewLeasesDefault,
  overviewLeasesMax,
} from "../../../api/observation.ts";
import type { QueueSummary } from "../../../api/queues.ts";
import type { Transactions, TxnSummary } from "../../../api/transactions.ts";
import { type DescribeDependencies, keyStatus } from "../../../engine/keys/describe-key.ts";
import { recordName } from "../../../engine/keys/key-record.ts";
import type { KeyTransactions } from "../../../engine/keys/key-transactions.ts";
import type { HeldKey, KnownLeases } from "../../../engine/keys/leases/known-leases.ts";
import type { WaitersByKey } from "../../../engine/keys/leases/wait-queues.ts";
import type { EngineQueues } from "../../../engine/queues/engine-queues.ts";
import {
  type RevokingServer,
  StoredRevocations,
} from "../../../engine/revocations/revoked-serials.ts";
import { toSeconds } from "../../../engine/time/seconds.ts";
import type { Monotonic } from "../../../ports/clock.ts";
import type { EnginePorts } from "../../../ports/engine-ports.ts";
import { lowSpace } from "../../../ports/store-space.ts";
import { subjectOf } from "./record-changes.ts";

export interface OverviewDependencies extends DescribeDependencies, Pick<EnginePorts, "store"> {
  readonly version?: string | undefined;
  readonly qrfState?: (() => Overview["qrfState"]) | undefined;
  readonly revokingServer?: RevokingServer | undefined;
  readonly queues: () => Pick<EngineQueues, "list" | "inTurn">;
  readonly transactions: () => KeyTransactions & Pick<Transactions, "list">;
}

/** The engine internals that observation reads. */
export interface ObservedEngine {
  readonly known: KnownLeases;
  readonly startedAt: Monotonic;
  readonly liveLeases: () => number;
  readonly draining: () => boolean;
  /** Undefined unless the engine is an island. */
  readonly islands: () => Promise<IslandsStatus> | IslandsStatus | undefined;
}

/** Max queues, and max transactions, in one overview. */
const overviewRowsMax = 100;

/** Leases with staged changes in one overview, beside those of its page. */
const stagedLeasesMax = 1_000;

/** With `withStaged`, so many pages of transactions are read to count them. */
const countedTxnPagesMax = 20;

/** Keys with waiters in one overview. */
const awaitedKeysMax = 50;

/** Characters of an overview's filter. */
const overviewFilterLengthMax = 256;

/** @throws invalid_observation, invalid_namespace */
export async function makeOverview(
  deps: OverviewDependencies,
  engine: ObservedEngine,
  request: OverviewRequest,
  call: LockdCall | undefined,
): Promise<Overview> {
  const { store, clock, defaultNamespace, version, revokingServer } = deps;
  const namespaces = (request.namespaces ?? []).map((raw) =>
    normalizeNamespace(raw, defaultNamespace),
  );
  const window = checkWindow(request, namespaces);
  const trouble: OverviewTrouble[] = [];
  /** An expected failure leaves its part out; anything else is a bug and is rethrown. */
  const without =
    <Result>(part: OverviewTrouble["part"], otherwise: Result) =>
    (error: unknown): Result => {
      if (!(error instanceof LockdError)) throw error;
      trouble.push({ part, code: error.code, detail: error.message });
      return otherwise;
    };
  const [queues, { beyond, ...transactions }] = await Promise.all([
    queueRows(deps, namespaces).catch(without("queues", { queues: [], moreQueues: false })),
    txnRows(deps, call?.caller === undefined ? [] : namespaces, request, trouble).catch(
      without("transactions", { transactions: [], moreTransactions: false, beyond: undefined }),
    ),
    // Damage is to be found while this server still knows the serials.
    revokingServer &&
      new StoredRevocations(deps.keys.records, revokingServer)
        .list()
        .catch(without("revocations", undefined)),
  ]);
  // The leases come last: they are renewed while the queues are counted, which can take seconds.
  const selection = new LeaseWindow(window, clock.wallMs());
  const waitersByKey = deps.waitQueues().allWaiters();
  const visibleQueues = queuesWithin(window.prefixes, waitersByKey);
  const [awaited, complete] = await Promise.all([
    awaitedRows(deps, new Map(window.limit === 0 ? [] : visibleQueues)).catch(
      without("leases", []),
    ),
    engine.known.visit((key) => selection.add(key)).catch(without("leases", false)),
  ]);
  const { keys, cursor, otherStaged } = selection.rows;
  const rowOf = (key: HeldKey) => leaseRow(deps, key, waitersByKey);
  const islands = await engine.islands();
  return {
    version,
    mode: "inline",
    store: store.label,
    uptimeMs: clock.monotonicMs() - engine.startedAt,
    draining: engine.draining(),
    ...lowSpace(store),
    nowUnixMs: clock.wallMs(),
    counts: {
      keysHeld: selection.keysHeld,
      keysMatching: selection.keysMatching,
      staged: selection.staged,
      liveLeases: engine.liveLeases(),
      waiters: waitersByKey && visibleQueues.reduce((sum, [, queue]) => sum + queue.length, 0),
    },
    complete,
    leases: keys.map(rowOf),
    cursor,
    ...(awaited.length > 0 && { awaited }),
    ...(otherStaged.length > 0 && { otherStaged: otherStaged.map(rowOf) }),
    ...queues,
    ...transactions,
    ...(beyond && { unlistedTransactions: countUnlisted(beyond, [...keys, ...otherStaged]) }),
    tc: { mode: islands === undefined ? "local" : "islands" },
    ...(islands && { islands }),
    qrfState: deps.qrfState?.() ?? "disengaged",
    trouble,
  };
}

function awaitedRows(deps: OverviewDependencies, waitersByKey: WaitersByKey) {
  const longest = [...waitersByKey]
    .sort(([, [one]], [, [other]]) => (one?.sinceUnixMs ?? 0) - (other?.sinceUnixMs ?? 0))
    .slice(0, awaitedKeysMax);
  return Promise.all(longest.map(([name]) => keyStatus(deps, subjectOf(name, 0), waitersByKey)));
}

function queuesWithin(prefixes: readonly string[], waitersByKey: WaitersByKey | undefined) {
  return [...(waitersByKey ?? [])].filter(([name]) => isWithin(prefixes, name));
}

function isWithin(prefixes: readonly string[], name: string): boolean {
  return prefixes.length === 0 || prefixes.some((prefix) => name.startsWith(prefix));
}

function leaseRow(
  { clock }: OverviewDependencies,
  held: HeldKey,
  waitersByKey?: WaitersByKey,
): OverviewLease {
  const { name, lease, version, staged, ttlMs } = held;

  const { namespace, key } = subjectOf(name, 0);
  return {
    namespace,
    key,
    owner: lease.owner,
    leaseId: lease.id,
    txnId: lease.txnId,
    fencingToken: lease.fencingToken,
    acquiredAtUnix: toSeconds(lease.acquiredAtMs),
    expiresAtUnix: toSeconds(lease.expiresAtMs),
    ttlMs,
    remainingMs: Math.max(0, lease.expiresAtMs - clock.wallMs()),
    waiters: waitersByKey && (waitersByKey.get(name)?.length ?? 0),
    version,
    staged,
  };
}

/** Splits the limit among the namespaces, so that one with many queues hides no other. */
async function queueRows({ queues }: OverviewDependencies, namespaces: readonly string[]) {
  if (namespaces.length === 0) return await queuesOfAll(queues().inTurn());
  const requested = namespaces.slice(0, overviewRowsMax);
  const limit = Math.floor(overviewRowsMax / requested.length);
  const pages = await Promise.all(
    requested.map((namespace) => queues().list({ namespace, limit })),
  );
  const isMore = pages.some(({ cursor }) => cursor !== undefined);
  return {
    queues: pages.flatMap((page) => page.queues),
    moreQueues: isMore || requested.length < namespaces.length,
  };
}

async function queuesOfAll(inTurn: AsyncIterable<QueueSummary>) {
  const found: QueueSummary[] = [];
  for await (const one of inTurn) if (found.push(one) > overviewRowsMax) break;
  const nameOf = ({ namespace, queue }: QueueSummary): string => `${namespace}/${queue}/`;
  const queues = found.slice(0, overviewRowsMax).sort((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1));
  return { queues, moreQueues: found.length > overviewRowsMax };
}

/**
 * A damaged transaction is reported in `trouble` and does not hide the others. A caller who was
 * authorised for some namespaces, `within`, sees only the transactions that lie wholly in them.
 * `beyond` has those that did not fit, if all were read.
 */
async function txnRows(
  deps: OverviewDependencies,
  within: readonly string[],
  { withStaged }: OverviewRequest,
  trouble: OverviewTrouble[],
) {
  const isVisible = ({ participants }: TxnSummary): boolean =>
    within.length === 0 ||
    (participants.length > 0 && participants.every(({ namespace }) => within.includes(namespace)));
  const read = (cursor?: string) => deps.transactions().list({ cursor, limit: overviewRowsMax });
  const transactions: TxnSummary[] = [];
  let hasReadAll = false;
  for await (const page of pagesOf(read, withStaged ? countedTxnPagesMax : 1)) {
    transactions.push(...page.transactions.filter(isVisible));
    hasReadAll = page.cursor === undefined;
    for (const { detail } of within.length === 0 ? page.damaged : []) {
      trouble.push({ part: "transactions", code: "store_corrupt", detail });
    }
  }
  const rest = transactions.splice(overviewRowsMax);
  const beyond = hasReadAll && rest.length > 0 ? rest : undefined;
  return { transactions, moreTransactions: !hasReadAll || rest.length > 0, beyond };
}

function countUnlisted(transactions: readonly TxnSummary[], listed: readonly HeldKey[]): number {
  const ids = new Set(listed.filter(({ staged }) => staged).map(({ lease }) => lease.txnId));
  return transactions.filter(({ txnId }) => !ids.has(txnId)).length;
}

/** @throws invalid_observation */
function checkWindow(request: OverviewRequest, namespaces: readonly string[]) {
  const { limit = overviewLeasesDefault, filter = "", order = "expiry" } = request;
  if (!Number.isInteger(limit) || limit < 0 || limit > overviewLeasesMax) {
    const detail = `limit must be 0 to ${overviewLeasesMax}, not ${limit}`;
    throw failure("invalid_observation", detail);
  }
  if (order !== "expiry" && order !== "name") {
    throw failure("invalid_observation", "leases are ordered by expiry or by name");
  }
  if (filter.length > overviewFilterLengthMax) {
    const detail = `a filter has at most ${overviewFilterLengthMax} characters`;
    throw failure("invalid_observation", detail);
  }
  const after = request.after === "" ? undefined : request.after;
  if (after !== undefined && order === "expiry" && !/^\d{1,15}:/.test(after)) {
    throw failure("invalid_observation", "the cursor belongs to another sort order");
  }
  return {
    /** Prefixes of the record names to include; empty means all. */
    prefixes: namespaces.map((namespace) => recordName(namespace, "")),
    order,
    after,
    limit,
    filter: filter.toLowerCase(),
    stagedMax: request.withStaged ? stagedLeasesMax : 0,
  };
}

type WindowRequest = ReturnType<typeof checkWindow>;

interface SortKey {
  /** 0 when ordering by name. */
  readonly expiresAtMs: number;
  readonly name: string;
}

/** Selects one sorted page from held keys added in any order, keeping only that page. */
class LeaseWindow {
  keysHeld = 0;
  keysMatching = 0;
  staged = 0;
  readonly #request: WindowRequest;
  readonly #nowMs: number;
  readonly #after: SortKey | undefined;
  /** Sorted; one more than the limit, to know whether there are more. */
  readonly #page: { readonly sortKey: SortKey; readonly key: HeldKey }[] = [];
  /** Regardless of filter and page. */
  readonly #stagedKeys: HeldKey[] = [];

  constructor(request: WindowRequest, nowMs: number) {
    this.#request = request;
    this.#nowMs = nowMs;
    this.#after = request.after === undefined ? undefined : sortKeyOfCursor(request);
  }

  add(key: HeldKey): void {
    const { name, lease, expiresAtMs } = key;
    const { prefixes, filter, order, limit, stagedMax } = this.#request;
    if (expiresAtMs <= this.#nowMs) return;
    if (!isWithin(prefixes, name)) return;
    this.keysHeld += 1;
    if (key.staged) this.staged += 1;
    if (key.staged && this.staged <= stagedMax) this.#stagedKeys.push(key);
    if (
      filter !== "" &&
      !name.toLowerCase().includes(filter, 2) &&
      !lease.owner.toLowerCase().includes(filter)
    )
      return;
    this.keysMatching += 1;
    const sortKey = { expiresAtMs: order === "expiry" ? expiresAtMs : 0, name };
    if (this.#after !== undefined && compare(sortKey, this.#after) <= 0) return;
    const last = this.#page.at(-1);
    if (last !== undefined && this.#page.length > limit && compare(sortKey, last.sortKey) > 0)
      return;
    const behind = this.#page.findIndex((other) => compare(sortKey, other.sortKey) < 0);
    this.#page.splice(behind === -1 ? this.#page.length : behind, 0, { sortKey, key });
    if (this.#page.length > limit + 1) this.#page.pop();
  }

  /** The rows, the cursor of the next page if there is one, and the other staged keys. */
  get rows() {
    const { limit, order } = this.#request;
    const shown = this.#page.slice(0, limit);
    const last = shown.at(-1);
    const more = this.#page.length > limit && last !== undefined;
    const { name = "", expiresAtMs = 0 } = last?.sortKey ?? {};
    const cursor = order === "expiry" ? `${toSeconds(expiresAtMs)}:${name}` : name;
    const keys = shown.map(({ key }) => key);
    const otherStaged = this.#stagedKeys.filter((key) => !keys.includes(key));
    return { keys, cursor: more ? cursor : undefined, otherStaged };
  }
}

function sortKeyOfCursor({ after = "", order }: WindowRequest): SortKey {
  if (order === "name") return { expiresAtMs: 0, name: after };
  const colon = after.indexOf(":");
  return { expiresAtMs: Number(after.slice(0, colon)) * 1000, name: after.slice(colon + 1) };
}

function compare(a: SortKey, b: SortKey): number {
  if (a.expiresAtMs !== b.expiresAtMs) return a.expiresAtMs - b.expiresAtMs;
  if (a.name === b.name) return 0;
  return a.name < b.name ? -1 : 1;
}
