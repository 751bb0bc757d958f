/**
 * Without a server no event reports a job, and a finished job leaves no record. So while other
 * processes write to a directory, this looks for the jobs that come and go between two polls.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Lockd } from "../../api/lockd.ts";
import { workerAbsenceSecondsMax } from "../../api/queue-workers.ts";
import { lastIdOf, type MessageIds } from "./arrivals.ts";
import { type ListedQueue, type QueueName, queueId, type Snapshot } from "./dashboard-source.ts";

/** After a look comes a pause of this multiple of its time, within these bounds. */
const pausePerLook = 25;
const pauseMsMin = 20;
const pauseMsMax = 5_000;

/** While jobs pass, the looks go on for this long after a write; its notice comes 50 ms late. */
const looksAfterWriteMs = 1_000;

/** One look reads up to this many namespaces, queues of each, and new messages of each queue. */
const lookLimit = 20;

/** Ids of one queue that are kept for the next poll, and names of its workers. */
const keptMax = 1_000;

export class PassingJobs {
  readonly #lockd: Pick<Lockd, "observation">;
  readonly #onJob: (queue: QueueName) => void;
  readonly #now: () => number;
  /** By queue id: the messages since the last poll, and when each worker last held one. */
  #ids = new Map<string, Set<string>>();
  readonly #workers = new Map<string, Map<string, number>>();
  #since: { readonly cursor: string; readonly namespaces: readonly string[] } | undefined;
  #writtenAtMs = 0;
  #isLooking = false;

  constructor(
    lockd: Pick<Lockd, "observation">,
    onJob: (queue: QueueName) => void,
    now: () => number,
  ) {
    this.#lockd = lockd;
    this.#onJob = onJob;
    this.#now = now;
  }

  /** The messages seen since `restart`. As with `messagesSince`, ask before the next overview. */
  seen(): MessageIds {
    return [...this.#ids].map(([id, ids]) => [id, [...ids]] as const);
  }

  /** From now on, only the messages after `snapshot` count. */
  restart(snapshot: Snapshot, namespaces: readonly string[]): void {
    this.#ids = new Map();
    this.#since = { cursor: lastIdOf(snapshot), namespaces };
    const oldestMs = this.#now() - workerAbsenceSecondsMax * 1000;
    for (const [id, workers] of this.#workers) {
      for (const [owner, seenAtMs] of workers) if (seenAtMs <= oldestMs) workers.delete(owner);
      if (workers.size === 0) this.#workers.delete(id);
    }
  }

  /** Raises a lower bound of the queue's workers to those that were seen with a job. */
  withWorkers(queue: ListedQueue): ListedQueue {
    const workers = this.#workers.get(queueId(queue))?.size ?? 0;
    return queue.workersAtLeast && workers > (queue.workers ?? 0) ? { ...queue, workers } : queue;
  }

  /** Call this when another process has written. Never rejects: a poll reports what fails. */
  async onWrite(signal: AbortSignal): Promise<void> {
    this.#writtenAtMs = this.#now();
    if (this.#isLooking) return;
    this.#isLooking = true;
    let isDue = true;
    while (isDue && !signal.aborted) {
      const startedMs = this.#now();
      await this.look(signal).catch(() => {});
      const pauseMs = Math.max(pauseMsMin, (this.#now() - startedMs) * pausePerLook);
      await sleep(Math.min(pauseMs, pauseMsMax), undefined, { signal, ref: false }).catch(() => {});
      const afterWriteMs = this.#workers.size + this.#ids.size > 0 ? looksAfterWriteMs : 0;
      isDue = this.#writtenAtMs + afterWriteMs > startedMs;
    }
    this.#isLooking = false;
  }

  /** @throws store errors */
  async look(signal: AbortSignal): Promise<void> {
    if (this.#since === undefined) return;
    const { observation } = this.#lockd;
    const namesOf = async (kind: "namespace" | "queue", namespace?: string) =>
      (await observation.names({ kind, namespace, limit: lookLimit }, { signal })).names;
    const { namespaces: wanted, cursor } = this.#since;
    for (const namespace of wanted.length > 0 ? wanted : await namesOf("namespace")) {
      for (const queue of await namesOf("queue", namespace)) {
        const request = { namespace, queue, cursor, limit: lookLimit };
        const { messages } = await observation.messages(request, { signal });
        for (const { messageId, owner } of messages) this.#saw(request, messageId, owner);
      }
    }
  }

  #saw(queue: QueueName, messageId: string, owner: string | undefined): void {
    const id = queueId(queue);
    const ids = this.#ids.get(id) ?? new Set();
    const workers = this.#workers.get(id) ?? new Map<string, number>();
    const isNew = messageId > (this.#since?.cursor ?? "");
    if (isNew && ids.size < keptMax) this.#ids.set(id, ids.add(messageId));
    if (owner && workers.size < keptMax) this.#workers.set(id, workers.set(owner, this.#now()));
    this.#onJob(queue);
  }
}
