/** Adapts a `Lockd` to a `DashboardSource`. */
import { pagesOf } from "../../api/call.ts";
import { ForbiddenError, failure } from "../../api/errors.ts";
import type { DescribeResult, Lockd } from "../../api/lockd.ts";
import type { OverviewLease, OverviewOrder, OverviewTrouble } from "../../api/observation.ts";
import type { DamagedLetter, DeadLetterSelection, SkippedLetter } from "../../api/queues.ts";
import { needsSecondLook, schedulesOf } from "../../cli/queue/queue-problems.ts";
import { damagedLetters } from "../../client/queue/message-fields.ts";
import { withSkippedLetters } from "../../client/queue/skipped-letters.ts";
import type { OwnerProbes } from "../../features/shared-log/client/owner-probes.ts";
import { describeFailure, plural } from "../../platform/text.ts";
import { leasesPerPoll } from "../limits.ts";
import type {
  Action,
  DashboardSource,
  PollRequest,
  QueueName,
  Snapshot,
} from "./dashboard-source.ts";
import { detailOf, isUnknownRoute } from "./details.ts";

/** Concurrent describe calls, for servers without the overview route. */
const describedAtOnce = 8;

/** Dead letters that a redrive or purge reads, and then changes at once. */
const deadLettersPerPage = 50;

/** Each poll reads this many dead letters of this many queues; a queue's page has more. */
const lettersPerQueue = 3;
const letterQueuesMax = 20;

/** Details that the caller supplies, because a server may not report them. */
export interface SourceInfo {
  readonly mode: "inline" | "server";
  readonly store: string;
  /** This program's version, if it opens the store itself. */
  readonly version: string | undefined;
  /** Follow the events of this namespace only. */
  readonly eventsOf?: string | undefined;
  readonly probes?: OwnerProbes | undefined;
}

export function lockdSource(
  lockd: Lockd,
  info: SourceInfo,
  now: () => number = Date.now,
): DashboardSource {
  let hasLooked = false;
  const overview = async (request: PollRequest, signal: AbortSignal) => {
    const found = await lockd.observation.overview(request, { signal });
    const isUnsure = !hasLooked && (await needsSecondLook(found.queues, { signal }));
    hasLooked = true;
    return isUnsure ? await lockd.observation.overview(request, { signal }) : found;
  };
  return {
    async poll(request, signal) {
      const snapshot = await overview(request, signal).then(
        // The engine does not know whether it runs behind a server.
        (found): Snapshot => ({
          ...found,
          mode: info.mode === "server" ? "server" : found.mode,
          version: found.version ?? info.version,
        }),
        async (error: unknown): Promise<Snapshot> => {
          if (!isUnknownRoute(error)) throw error;
          const { mode, store, version } = info;
          return {
            mode,
            store,
            version,
            ...(await pollWithoutOverview(lockd, request, signal, now)),
          };
        },
      );
      const [letters, inDoubt, { schedules, moreSchedules }] = await Promise.all([
        oldestLetters(lockd, snapshot, request, signal),
        withInDoubt(lockd, snapshot, signal),
        schedulesOf(lockd, snapshot.queues, { signal }),
      ]);
      return {
        ...snapshot,
        ...inDoubt,
        schedules,
        moreSchedules,
        ...(letters.length > 0 && { letters }),
      };
    },
    async owners(isLive, signal) {
      const { probes } = info;
      return isLive && probes?.count === 1 ? undefined : probes?.ask(signal);
    },
    async follow(after, signal) {
      const { eventsOf: namespace } = info;
      try {
        return await lockd.observation.changes({ after, namespace }, { signal });
      } catch (error) {
        if (isUnknownRoute(error) || error instanceof ForbiddenError) return undefined;
        throw error;
      }
    },
    detail: (subject, signal) => detailOf(lockd, subject, signal),
    act: (action, signal, onProgress = () => {}) => act(lockd, action, signal, onProgress),
  };
}

/** If a queue's dead letters cannot be read, the dashboard still shows their count. */
async function oldestLetters(
  lockd: Lockd,
  snapshot: Snapshot,
  request: PollRequest,
  signal: AbortSignal,
) {
  const { queues: wanted = [] } = request;
  const pages = snapshot.queues
    .filter(({ queue, dead }) => dead > 0 && (wanted.length === 0 || wanted.includes(queue)))
    .slice(0, letterQueuesMax)
    .map(async ({ namespace, queue }) => {
      const query = { namespace, queue, limit: lettersPerQueue };
      const page = await lockd.queues.deadLetters(query, { signal }).catch(() => undefined);
      return page?.letters.map((letter) => ({ ...letter, namespace, queue })) ?? [];
    });
  return (await Promise.all(pages)).flat();
}

/**
 * Adds the transactions in doubt from beyond the overview's first page, if the caller may list
 * them.
 */
async function withInDoubt(lockd: Lockd, snapshot: Snapshot, signal: AbortSignal) {
  if (!snapshot.moreTransactions) return {};
  const page = await lockd.transactions.list({ inDoubt: true }, { signal }).catch(() => undefined);
  const known = new Set(snapshot.transactions.map(({ txnId }) => txnId));
  const others = (page?.transactions ?? []).filter((one) => !known.has(one.txnId));
  const moreInDoubt = page === undefined || page.cursor !== undefined;
  return { transactions: [...snapshot.transactions, ...others], moreInDoubt };
}

type Release = Action & { readonly kind: "release" };
type LetterChange = Action & { readonly kind: "redrive" | "purge" };

async function release(lockd: Lockd, { lease, count = 1 }: Release, signal: AbortSignal) {
  const { namespace, key, leaseId, txnId, fencingToken } = lease;
  // The release rolls back the whole transaction, which may have more participants than the user
  // confirmed.
  const txn = await lockd.transactions.explain({ txnId }, { signal }).catch(() => undefined);
  const all = txn?.state === "pending" ? txn.participants : [];
  const participants =
    1 + all.filter((one) => one.namespace !== namespace || one.key !== key).length;
  if (participants > count) {
    const detail = `nothing was changed: its transaction has ${participants} keys or messages`;
    throw failure("txn_conflict", `${detail}; lockd txn rollback ${txnId} ends them all`);
  }
  const address = { namespace, key, leaseId, txnId, fencingToken, forced: "1" };
  const { released } = await lockd.release({ ...address, rollback: true }, { signal });
  const name = `${namespace}/${key}`;
  if (!released) return `nothing was changed: that lease of ${name} had ended`;
  return `released ${name}${count > 1 ? " and the rest of its transaction" : ""}`;
}

/** Redrives or purges, page by page, the dead letters that the user confirmed. */
async function changeLetters(lockd: Lockd, action: LetterChange, signal: AbortSignal) {
  const { namespace, queue, kind, messageId, count, isAtLeast, diedByUnix = Infinity } = action;
  const skipped: SkippedLetter[] = [];
  const change = async (which: DeadLetterSelection): Promise<number> => {
    const step = await lockd.queues[kind]({ namespace, queue, ...which }, { signal });
    skipped.push(...(step.skipped ?? []));
    return step.changed;
  };
  const unlessSkipped = (changed: number): number => {
    const error = withSkippedLetters(undefined, queue, skipped);
    if (error !== undefined) throw error;
    return changed;
  };
  if (messageId !== undefined) return unlessSkipped(await change({ messageId }));
  let changed = 0;
  let left = isAtLeast ? Infinity : count;
  let cursor: string | undefined;
  do {
    const query = { namespace, queue, cursor, limit: deadLettersPerPage };
    const page = await lockd.queues.deadLetters(query, { signal });
    const counted = page.letters
      .filter(({ diedAtUnix }) => diedAtUnix <= diedByUnix)
      .slice(0, left);
    // Name each by its id: a call for the whole queue would include newer dead letters.
    const changes = counted.map(({ messageId }) => change({ messageId }).catch(unlessGone));
    for (const one of await Promise.all(changes)) changed += one;
    left -= counted.length;
    cursor = page.cursor;
  } while (cursor !== undefined && left > 0);
  return unlessSkipped(changed);
}

function unlessGone(error: unknown): number {
  if (describeFailure(error).code === "message_not_found") return 0;
  throw error;
}

async function purgeMessages(
  lockd: Lockd,
  { namespace, queue }: QueueName,
  signal: AbortSignal,
  onProgress: (text: string) => void,
): Promise<string> {
  const read = (cursor?: string) =>
    lockd.queues.purgeMessages({ namespace, queue, cursor }, { signal });
  const damaged: DamagedLetter[] = [];
  let [purged, inFlight] = [0, 0];
  const done = () => `deleted ${plural(purged, "message")} of ${namespace}/${queue}`;
  for await (const page of pagesOf(read)) {
    purged += page.purged;
    inFlight += page.inFlight;
    damaged.push(...page.damaged);
    onProgress(`${done()} so far`);
  }
  const error = damagedLetters(queue, damaged, "messages");
  if (error !== undefined) throw error;
  return inFlight === 0 ? done() : `${done()}; left ${inFlight} in flight`;
}

async function act(
  lockd: Lockd,
  action: Action,
  signal: AbortSignal,
  onProgress: (text: string) => void,
): Promise<string> {
  if (action.kind === "release") return await release(lockd, action, signal);
  const { namespace, queue } = action;
  const name = `${namespace}/${queue}`;
  switch (action.kind) {
    case "pause":
    case "resume": {
      const paused = action.kind === "pause";
      await lockd.queues.configure({ namespace, queue, paused }, { signal });
      return `${action.kind}d ${name}`;
    }
    case "cancel": {
      const { messageId } = action;
      const { state } = await lockd.queues.cancel({ namespace, queue, messageId }, { signal });
      return `cancelled a message of ${name} that was ${state.replace("_", " ")}`;
    }
    case "purgeMessages":
      return await purgeMessages(lockd, action, signal, onProgress);
    default: {
      const changed = plural(await changeLetters(lockd, action, signal), "dead letter");
      return `${action.kind === "redrive" ? "put back" : "deleted"} ${changed} of ${name}`;
    }
  }
}

/** Builds a snapshot from other routes when there is no overview; failed parts go in `trouble`. */
async function pollWithoutOverview(
  lockd: Lockd,
  request: PollRequest,
  signal: AbortSignal,
  now: () => number,
): Promise<Omit<Snapshot, keyof SourceInfo>> {
  // Fails the whole poll if the server is unreachable.
  await lockd.describe({ key: "lockd-dashboard" }, { signal });
  const trouble: OverviewTrouble[] = [];
  const tryPart = async <Result>(part: OverviewTrouble["part"], get: () => Promise<Result>) => {
    try {
      return await get();
    } catch (error) {
      if (signal.aborted) throw error;
      trouble.push({ part, ...describeFailure(error) });
      return undefined;
    }
  };
  const leases = await tryPart("leases", () => heldLeases(lockd, request, signal, now));
  const queues = await tryPart("queues", () => lockd.queues.list({ limit: 100 }, { signal }));
  const transactions = await tryPart("transactions", () => lockd.transactions.list({}, { signal }));
  for (const { detail } of transactions?.damaged ?? []) {
    trouble.push({ part: "transactions", code: "store_corrupt", detail });
  }
  return {
    uptimeMs: undefined,
    draining: false,
    nowUnixMs: now(),
    counts: undefined,
    complete: false,
    leases: leases ?? [],
    cursor: undefined,
    queues: queues?.queues ?? [],
    moreQueues: queues?.cursor !== undefined,
    transactions: transactions?.transactions ?? [],
    moreTransactions: transactions?.cursor !== undefined,
    tc: { mode: "local" },
    qrfState: "disengaged",
    trouble,
  };
}

/** Lists keys with a query, then describes each one to find its holder. */
async function heldLeases(
  lockd: Lockd,
  { namespaces, filter, order }: PollRequest,
  signal: AbortSignal,
  now: () => number,
): Promise<readonly OverviewLease[]> {
  const addresses: { readonly namespace: string; readonly key: string }[] = [];
  for (const namespace of namespaces.length === 0 ? [undefined] : namespaces) {
    const limit = leasesPerPoll - addresses.length;
    if (limit <= 0) break;
    const found = await lockd.queries.keys({ namespace, limit }, { signal });
    addresses.push(...found.keys.map((key) => ({ namespace: found.namespace, key })));
  }
  const leases: OverviewLease[] = [];
  for (let from = 0; from < addresses.length; from += describedAtOnce) {
    const some = addresses.slice(from, from + describedAtOnce);
    const described = await Promise.all(some.map((address) => lockd.describe(address, { signal })));
    leases.push(...described.flatMap((one) => leaseOf(one, now()) ?? []));
  }
  const wanted = filter.toLowerCase();
  return leases
    .filter(
      (one) =>
        nameOf(one).toLowerCase().includes(wanted) || one.owner.toLowerCase().includes(wanted),
    )
    .sort((one, other) => compareLeases(one, other, order));
}

function leaseOf(described: DescribeResult, nowMs: number): OverviewLease | undefined {
  const { namespace, key, owner, leaseId, expiresAtUnix = 0, version } = described;
  const remainingMs = expiresAtUnix * 1000 - nowMs;
  if (owner === undefined || leaseId === undefined || remainingMs <= 0) return undefined;
  const unknown = { txnId: "", fencingToken: 0, acquiredAtUnix: 0, waiters: undefined };
  const known = { namespace, key, owner, leaseId, expiresAtUnix, remainingMs, version };
  return { ...unknown, ...known, staged: false };
}

function nameOf({ namespace, key }: OverviewLease): string {
  return `${namespace}/${key}`;
}

function compareLeases(one: OverviewLease, other: OverviewLease, order: OverviewOrder): number {
  const sooner = order === "expiry" ? one.remainingMs - other.remainingMs : 0;
  return sooner || (nameOf(one) < nameOf(other) ? -1 : 1);
}
