/** A store lists no empty queue, and a queue whose workers keep up is empty at most polls. */
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import type { WorkerCount } from "../../api/queue-workers.ts";
import { isWanted } from "../view-model/polls.ts";
import { historyMsMax } from "../view-model/queue-history.ts";
import {
  type ListedQueue,
  type PollRequest,
  type QueueName,
  queueId,
  type Snapshot,
} from "./dashboard-source.ts";
import { isInUse, NamedQueues } from "./named-queues.ts";
import { noMessages } from "./queue-detail.ts";

/** The 100 queues of an overview, and as many empty ones. */
const rememberedMax = 200;

/** A count of workers covers a minute, so it may be this old. Each costs a call. */
const workersAgeMsMax = 10_000;

/** A poll makes so many first counts. It renews only one, which keeps an idle dashboard cheap. */
const firstCountsPerPoll = 10;

/** If an overview has only some of the queues, one that it omits costs a call at every poll. */
const lookUpsPerPoll = 5;

interface RecentQueue extends QueueName {
  activeAtMs: number;
  workers: WorkerCount;
  countedAtMs: number;
}

export class RecentQueues {
  readonly #lockd: Pick<Lockd, "queues">;
  readonly #now: () => number;
  readonly #named: NamedQueues;
  /** By queue id, the least recently active first. */
  readonly #queues = new Map<string, RecentQueue>();

  constructor(lockd: Lockd, readable: readonly string[] | undefined, now: () => number) {
    this.#named = new NamedQueues(lockd, readable, now);
    this.#lockd = lockd;
    this.#now = now;
  }

  /** Notes that the queue has a message, or has just had one. */
  saw({ namespace, queue }: QueueName, count?: WorkerCount): void {
    const id = queueId({ namespace, queue });
    const uncounted = { workers: { workersAtLeast: true }, countedAtMs: 0 } as const;
    const recent = this.#queues.get(id) ?? { namespace, queue, activeAtMs: 0, ...uncounted };
    recent.activeAtMs = this.#now();
    if (count !== undefined) this.#setWorkers(recent, count);
    this.#queues.delete(id);
    this.#queues.set(id, recent);
    const [oldest = ""] = this.#queues.keys();
    if (this.#queues.size > rememberedMax) this.#queues.delete(oldest);
  }

  /**
   * `queues` has those of the snapshot, and those that are recent or that the request names.
   * `unlisted` has a row of zeros for each of the others, which only a complete listing can confirm.
   */
  async addTo(snapshot: Snapshot, request: PollRequest, call: LockdCall) {
    const { queues, moreQueues, trouble } = snapshot;
    if (trouble.some(({ part }) => part === "queues")) return { queues, unlisted: [] };
    for (const queue of queues) this.saw(queue, queue);
    for (const [id, { activeAtMs }] of this.#queues) {
      if (this.#now() - activeAtMs >= historyMsMax) this.#queues.delete(id);
    }
    const known = new Set(this.#wanted(request).map(({ queue }) => queue));
    const missing = (request.queues ?? []).filter((queue) => !known.has(queue));
    const named = await this.#named.find(missing, request, call);
    for (const queue of named.filter(isInUse)) this.saw(queue, queue);
    const unused = named.filter((queue) => !isInUse(queue));
    const listed = new Set(queues.map(queueId));
    const others = this.#wanted(request).filter((recent) => !listed.has(queueId(recent)));
    await this.#countWorkers(others, call);
    const unlisted = others.map((recent) => this.#emptyRow(recent)).sort(inStoreOrder);
    const checked = request.queues?.length ? unlisted : unlisted.slice(0, lookUpsPerPoll);
    const confirmed = moreQueues
      ? (await Promise.all(checked.map((row) => this.#lookUp(row, call)))).flat()
      : unlisted;
    const added = [...confirmed, ...unused];
    const all = added.length === 0 ? queues : [...queues, ...added].sort(inStoreOrder);
    return { queues: all, unlisted: [...unlisted, ...unused] };
  }

  #wanted({ namespaces, queues = [] }: PollRequest): readonly RecentQueue[] {
    return [...this.#queues.values()].filter((recent) => isWanted({ namespaces, queues }, recent));
  }

  async #countWorkers(queues: readonly RecentQueue[], call: LockdCall): Promise<void> {
    const counts = queues
      .filter(({ countedAtMs }) => Math.abs(this.#now() - countedAtMs) >= workersAgeMsMax)
      .sort((first, second) => first.countedAtMs - second.countedAtMs)
      .filter(({ countedAtMs }, at) => at < (countedAtMs === 0 ? firstCountsPerPoll : 1))
      .map(async (recent) => {
        const request = { namespace: recent.namespace, queue: recent.queue, withWorkers: true };
        // A queue that cannot be read must not fail the poll.
        const stats = await this.#lockd.queues.stats(request, call).catch(() => undefined);
        this.#setWorkers(recent, stats ?? { workersAtLeast: true });
      });
    await Promise.all(counts);
  }

  #setWorkers(recent: RecentQueue, { workers, workersAtLeast }: WorkerCount): void {
    recent.workers = { workers, workersAtLeast };
    recent.countedAtMs = this.#now();
  }

  async #lookUp(row: ListedQueue, call: LockdCall): Promise<readonly ListedQueue[]> {
    const { namespace, queue } = row;
    const page = await this.#lockd.queues.list({ namespace, queue }, call).catch(() => undefined);
    return page === undefined ? [] : [page.queues[0] ?? row];
  }

  #emptyRow({ namespace, queue, workers, activeAtMs }: RecentQueue): ListedQueue {
    return { namespace, queue, ...noMessages, ...workers, emptyForMs: this.#now() - activeAtMs };
  }
}

export function inStoreOrder(first: QueueName, second: QueueName): number {
  return `${queueId(first)}/` < `${queueId(second)}/` ? -1 : 1;
}
