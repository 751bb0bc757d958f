/** Finds the queues of `--queue` that no overview lists and no event has named. */
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import type { ListedQueue, PollRequest } from "./dashboard-source.ts";
import { noMessages } from "./queue-detail.ts";

/** A search costs two calls for each name and namespace, so it is repeated only after this time. */
const searchPauseMs = 10_000;
const namespacesMax = 20;

export class NamedQueues {
  readonly #lockd: Lockd;
  readonly #now: () => number;
  /** What a restricted certificate may read. The server would log a look at any other namespace. */
  readonly #readable: readonly string[] | undefined;
  #last: { readonly key: string; readonly atMs: number; found: readonly ListedQueue[] } | undefined;

  constructor(lockd: Lockd, readable: readonly string[] | undefined, now: () => number) {
    this.#lockd = lockd;
    this.#readable = readable;
    this.#now = now;
  }

  /**
   * For each name, the queues that have messages or workers. If none has, the rows are those of the
   * chosen namespaces, or else of the default one. A queue that cannot be read has no row.
   */
  async find(names: readonly string[], { namespaces }: PollRequest, call: LockdCall) {
    if (names.length === 0) return [];
    const key = JSON.stringify([names, namespaces]);
    if (this.#last?.key !== key || Math.abs(this.#now() - this.#last.atMs) >= searchPauseMs) {
      const chosen = namespaces.length > 0 ? namespaces : this.#readable?.slice(0, namespacesMax);
      const others = chosen === undefined ? await this.#storedNamespaces(call) : [];
      const found = names.map(async (queue) => {
        const read = async (all: readonly (string | undefined)[]) =>
          (await Promise.all(all.map((namespace) => this.#rows(namespace, queue, call)))).flat();
        const own = await read(chosen ?? [undefined]);
        const rest = await read(others.filter((name) => name !== own[0]?.namespace));
        const inUse = [...own, ...rest].filter(isInUse);
        return inUse.length > 0 ? inUse : own;
      });
      this.#last = { key, atMs: this.#now(), found: (await Promise.all(found)).flat() };
    }
    return this.#last.found;
  }

  async #storedNamespaces(call: LockdCall): Promise<readonly string[]> {
    const request = { kind: "namespace", limit: namespacesMax } as const;
    return (await this.#lockd.observation.names(request, call).catch(() => undefined))?.names ?? [];
  }

  async #rows(chosen: string | undefined, name: string, call: LockdCall): Promise<ListedQueue[]> {
    const { queues } = this.#lockd;
    const address = { namespace: chosen, queue: name };
    try {
      const [listed] = (await queues.list(address, call)).queues;
      if (listed !== undefined) return [listed];
      const stats = await queues.stats({ ...address, withWorkers: true }, call);
      const { namespace, queue, workers, workersAtLeast } = stats;
      return [{ namespace, queue, ...noMessages, workers, workersAtLeast, emptyForMs: 0 }];
    } catch {
      return [];
    }
  }
}

export function isInUse({ emptyForMs, workers }: ListedQueue): boolean {
  return emptyForMs === undefined || Boolean(workers);
}
