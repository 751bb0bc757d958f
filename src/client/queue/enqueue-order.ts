/**
 * Keeps one client's enqueues for one unique key or group in the order of its calls. Concurrent
 * requests can overtake each other: a large payload takes longer, and a retry comes later. So a
 * batch waits until the earlier ones that share a key or group with it have ended, in whatever way,
 * or goes behind them in the same request. Requests are formed only when they can be sent.
 */
import { BusyMap } from "../../platform/bytes/busy-map.ts";
import type { Batch, OutgoingMessage } from "./enqueue-batches.ts";

/** Stands for a batch that may share a request with others. */
interface Sharing {
  /** The fraction of a request that it fills; above 1 if it must be sent alone. */
  readonly size: number;
}

/** The place of one batch in the order. */
export interface Place<Member> {
  /**
   * Undefined if the batch need not wait. Resolves only for the first batch of a request, with all
   * members of that request.
   */
  readonly ready: Promise<readonly Member[]> | undefined;
  readonly member?: Member | undefined;
  /** Call it when the batch has ended, also if that has given up its wait. */
  readonly leave: () => void;
}

interface Entry<Member> {
  readonly names: ReadonlySet<string>;
  readonly queue: string;
  readonly isKeyed: boolean | undefined;
  /** The latest earlier batches with one of its names, until their requests have ended. */
  readonly before: Set<Entry<Member>>;
  readonly after: Entry<Member>[];
  readonly member: Member | undefined;
  readonly start: (members: readonly Member[]) => void;
  readonly left: Promise<void>;
  hasLeft: boolean;
}

/** The waiting batches of one queue that have no batch before them any more. */
interface Backlog<Member> {
  readonly free: Set<Entry<Member>>;
  /** The requests under way that were formed from small batches. */
  sharedRequests: number;
}

const unordered: Place<never> = { ready: undefined, leave() {} };

export class EnqueueOrder<Member extends Sharing = never> {
  /** By the name of a key or group, its latest batch that has not ended. */
  readonly #latest = new BusyMap<string, Entry<Member>>();
  readonly #backlogs = new BusyMap<string, Backlog<Member>>();

  /** Takes the last place. Without `memberOf`, a batch that waits gets a request of its own. */
  take(batch: Batch<OutgoingMessage>, memberOf?: () => Member): Place<Member> {
    const names = orderNamesOf(batch);
    if (names.size === 0) return unordered;
    const [{ request, isKeyed }] = batch;
    const { promise: ready, resolve: start } = Promise.withResolvers<readonly Member[]>();
    const { promise: left, resolve: onLeft } = Promise.withResolvers<void>();
    const before = new Set([...names].flatMap((name) => this.#latest.get(name) ?? []));
    const member = before.size > 0 ? memberOf?.() : undefined;
    const entry: Entry<Member> = {
      names,
      queue: queueNameOf(request),
      isKeyed,
      before,
      after: [],
      member,
      start,
      left,
      hasLeft: false,
    };
    for (const earlier of before) earlier.after.push(entry);
    for (const name of names) this.#latest.set(name, entry);
    const leave = (): void => {
      entry.hasLeft = true;
      onLeft();
    };
    if (before.size > 0) return { ready, member, leave };
    void left.then(() => this.#end(entry.queue, new Set([entry])));
    return { ready: undefined, leave };
  }

  /** Frees the batches behind a request that has ended. */
  #end(queue: string, request: ReadonlySet<Entry<Member>>): void {
    const backlog = this.#backlogs.get(queue) ?? { free: new Set(), sharedRequests: 0 };
    for (const entry of request) {
      for (const name of entry.names) {
        if (this.#latest.get(name) === entry) this.#latest.delete(name);
      }
      for (const later of entry.after) {
        later.before.delete(entry);
        if (later.before.size === 0 && !request.has(later)) backlog.free.add(later);
      }
    }
    // Batches with several names depend on each other crosswise. While their requests overlapped,
    // each request would free only a few of them.
    const isCrosswise = [...backlog.free].some(({ names }) => names.size > 1);
    if (!isCrosswise || backlog.sharedRequests === 0) {
      while (backlog.free.size > 0) void this.#run(queue, backlog);
    }
    if (backlog.sharedRequests > 0) this.#backlogs.set(queue, backlog);
    else this.#backlogs.delete(queue);
  }

  async #run(queue: string, backlog: Backlog<Member>): Promise<void> {
    const request = nextRequest(backlog.free);
    const waiting = [...request].filter(({ hasLeft }) => !hasLeft);
    const isShared = waiting.every((entry) => sizeOf(entry) <= 1);
    if (isShared) backlog.sharedRequests += 1;
    waiting[0]?.start(waiting.flatMap(({ member }) => member ?? []));
    await Promise.all(waiting.map(({ left }) => left));
    if (isShared) backlog.sharedRequests -= 1;
    this.#end(queue, request);
  }
}

/** Takes batches out of `free`, and adds those behind them, for as long as they fit. */
function nextRequest<Member extends Sharing>(free: Set<Entry<Member>>): Set<Entry<Member>> {
  const request = new Set<Entry<Member>>();
  const candidates = [...free];
  let first: Entry<Member> | undefined;
  let size = 0;
  // The loop also visits what it adds.
  for (const entry of candidates) {
    if (size > 1) break;
    if (!entry.hasLeft) {
      first ??= entry;
      const fits = size + sizeOf(entry) <= 1 && entry.isKeyed === first.isKeyed;
      if (!fits && request.size > 0) continue;
      size += sizeOf(entry);
    }
    request.add(entry);
    free.delete(entry);
    candidates.push(...entry.after.filter(({ before }) => before.isSubsetOf(request)));
  }
  return request;
}

function sizeOf<Member extends Sharing>({ member }: Entry<Member>): number {
  return member?.size ?? Number.POSITIVE_INFINITY;
}

/** The unique keys and groups of these messages, each with its queue, as the engine tells them. */
export function orderNamesOf(messages: Iterable<OutgoingMessage>): Set<string> {
  const names = new Set<string>();
  for (const { request } of messages) {
    const { unique, group, txnId } = request;
    // The messages of a transaction enter their queue with its commit.
    if (txnId !== undefined || !(unique || group)) continue;
    const ofQueue = queueNameOf(request);
    if (unique) names.add(`${ofQueue}\nunique ${String(unique).trim()}`);
    if (group) names.add(`${ofQueue}\ngroup ${String(group).trim()}`);
  }
  return names;
}

/** The same for all spellings of a queue. */
export function queueNameOf({ namespace = "", queue = "" }: OutgoingMessage["request"]): string {
  return `${String(namespace).trim()}\n${String(queue).trim()}`.toLowerCase();
}
