/** Takes a transaction of the library over the islands of one cluster. */
import assert from "node:assert";
import type { Lockd } from "../../../api/lockd.ts";
import type { TransportCall } from "../../../api/transport-call.ts";
import { checkCalls } from "../../../client/arguments/checked-calls.ts";
import { copyOfTree } from "../../../client/arguments/copies.ts";
import { anySignal, callOptions } from "../../../client/calls/call-options.ts";
import type { Call } from "../../../client/calls/call-types.ts";
import {
  copyOfMessage,
  copyOfMessages,
  type QueueCalls,
} from "../../../client/queue/queue-calls.ts";
import type { RunOptions } from "../../../client/txn/running-transaction.ts";
import { transactionSignatures } from "../../../client/txn/transaction-part.ts";
import type { DistributedRun, OpenRun } from "../../../client/txn/txn-ports.ts";
import type { TransactionCalls } from "../../../client/txn/txn-types.ts";
import type { LockdClient } from "../../../client/types.ts";
import type { ClusterIslands } from "./cluster-islands.ts";
import { decideDistributed, islandsCommitMsMax } from "./distributed-decision.ts";
import { type ClusterMember, OneCluster } from "./one-cluster.ts";

/** The islands of a client's cluster, by their names. */
type NamedIslands = Pick<ClusterIslands<QueueCalls & Pick<LockdClient, "useNamespace">>, "reach">;

/** The islands of one run of a transaction. */
export class IslandsCommit implements DistributedRun {
  readonly commitMsMax = islandsCommitMsMax;
  readonly enqueueLookups = new Set<Promise<unknown>>();
  readonly decide = decideDistributed;
  readonly #client: QueueCalls;
  readonly #islands: NamedIslands | undefined;
  readonly #options: RunOptions;
  readonly #cluster: OneCluster;
  /** By the names in `tx.on`: an island stays the same for the whole run. */
  readonly #byName = new Map<string, Promise<TransactionCalls>>();

  constructor(client: QueueCalls, islands: NamedIslands | undefined, options: RunOptions) {
    this.#client = client;
    this.#islands = islands;
    this.#options = options;
    this.#cluster = new OneCluster(client.options.clock);
  }

  admit(lockd: Lockd, call: TransportCall): Promise<ClusterMember> {
    return this.#cluster.admit(lockd, call, "the store of one of its clients");
  }

  onNamed(name: string, run: OpenRun): TransactionCalls {
    const part = (options: Call<object> | undefined): Promise<TransactionCalls> => {
      const found = this.#byName.getOrInsertComputed(name, () => this.#lookUp(name, run, options));
      found.catch(() => this.#byName.delete(name));
      return found;
    };
    const send = async <T>(
      options: Call<object> | undefined,
      to: (part: TransactionCalls) => Promise<T>,
    ) => {
      const found = part(options);
      this.enqueueLookups.add(found);
      try {
        return await to(await found);
      } finally {
        this.enqueueLookups.delete(found);
      }
    };
    const calls: TransactionCalls = {
      acquire: async (given, options) => {
        const key = copyOfTree(given);
        return await (await part(options)).acquire(key, options);
      },
      acquireAll: async (given, options) => {
        const keys = copyOfTree(given);
        return await (await part(options)).acquireAll(keys, options);
      },
      dequeue: async (queue, options) => await (await part(options)).dequeue(queue, options),
      dequeueWithState: async (queue, options) =>
        await (await part(options)).dequeueWithState(queue, options),
      enqueue: async (queue, payload, options) => {
        const message = copyOfMessage(this.#client, queue, payload, callOptions(options));
        return await send(options, (found) => found.enqueue(queue, ...message));
      },
      enqueueMany: async (queue, given, options) => {
        const messages = copyOfMessages(this.#client, queue, given, callOptions(options));
        return await send(options, (found) => found.enqueueMany(queue, ...messages));
      },
    };
    return checkCalls(calls, transactionSignatures);
  }

  async #lookUp(
    name: string,
    run: OpenRun,
    given: Call<object> | undefined,
  ): Promise<TransactionCalls> {
    assert(this.#islands !== undefined, "only a client with endpoints is asked for names");
    run.assertOpen("on");
    const { signal, correlationId } = this.#options;
    const options = { correlationId, ...callOptions(given) };
    const call = this.#client.transportOptions({
      ...options,
      signal: anySignal(options.signal, signal),
    });
    const other = await this.#islands.reach(name, call);
    other.useNamespace(this.#client.namespace);
    return run.partOf(other);
  }
}
