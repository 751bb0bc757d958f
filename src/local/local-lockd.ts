import type { Attachments } from "../api/attachments.ts";
import type { Backups } from "../api/backups.ts";
import type { Cluster } from "../api/cluster.ts";
import type { Islands } from "../api/islands.ts";
import type { Lockd } from "../api/lockd.ts";
import type { Observation } from "../api/observation.ts";
import { CarriedAttachments } from "../api/operations/attachments.ts";
import { CarriedCluster } from "../api/operations/cluster.ts";
import { CarriedIslands } from "../api/operations/islands.ts";
import { keyCalls } from "../api/operations/keys.ts";
import { CarriedObservation } from "../api/operations/observation.ts";
import { CarriedQueries } from "../api/operations/queries.ts";
import { CarriedTransactions } from "../api/operations/transactions.ts";
import type { DocumentRow, Queries, QueryDocuments } from "../api/queries.ts";
import type { Queues } from "../api/queues.ts";
import type { Transactions } from "../api/transactions.ts";
import { withIdempotencyKey } from "../host/repeats.ts";
import { LocalCarrier } from "./local-carrier.ts";
import type { LocalLockdOptions } from "./local-options.ts";
import { localQueues } from "./local-queues.ts";

/**
 * One store: through the server that owns it, or in this process.
 *
 * @example const lockd = new LocalLockd({ store: "disk:///var/lib/lockd" });
 */
export class LocalLockd implements Lockd {
  readonly queues: Queues;
  readonly attachments: Attachments;
  readonly transactions: Transactions;
  readonly cluster: Cluster;
  readonly islands: Islands;
  readonly observation: Observation;
  readonly queries: Queries;
  readonly backups: Backups;
  readonly #carrier: LocalCarrier;

  /** Opens nothing yet; a wrong URL shows with the first call. */
  constructor(options: LocalLockdOptions) {
    const carrier = new LocalCarrier(options);
    this.#carrier = carrier;
    this.queues = localQueues(carrier);
    this.attachments = localAttachments(carrier);
    this.transactions = new CarriedTransactions(carrier.carry);
    this.cluster = new CarriedCluster(carrier.carry);
    this.islands = new CarriedIslands(carrier.carry);
    this.observation = localObservation(carrier);
    this.queries = localQueries(carrier);
    this.backups = localBackups(carrier);
  }

  /** Opens what the first call would need. @throws invalid_store, store_unusable */
  open(): Promise<void> {
    return this.#carrier.open();
  }

  readonly acquire: Lockd["acquire"] = async (request, call) => {
    const keyed = (await this.#carrier.isLog()) ? withIdempotencyKey(request) : request;
    return await this.#carrier.start(call, {
      operation: "acquire",
      changes: true,
      repeatable: () => true,
      ...(request.blockSeconds === -1
        ? {}
        : { waits: { seconds: request.blockSeconds, exact: request.exact } }),
      run: (lockd, limited, blockSeconds = request.blockSeconds) =>
        lockd.acquire({ ...keyed, blockSeconds }, limited),
    });
  };

  readonly keepAlive: Lockd["keepAlive"] = (request, call) =>
    this.#carrier.change("keepalive", call, (lockd, limited) => lockd.keepAlive(request, limited));

  readonly release: Lockd["release"] = (request, call) =>
    this.#carrier.change("release", call, (lockd, limited) => lockd.release(request, limited));

  readonly get: Lockd["get"] = (request, call) =>
    this.#carrier.read("get", call, (lockd, limited) => lockd.get(request, limited));

  readonly update: Lockd["update"] = (request, body, call) =>
    this.#carrier.upload({ operation: "update", body }, call, (lockd, sent, limited) =>
      lockd.update(request, sent, limited),
    );

  readonly mutate: Lockd["mutate"] = async (request, call) => {
    const { isRepeatableMutate } = await import("../lql/mutation/repeatable.ts");
    return await this.#carrier.start(call, {
      operation: "mutate",
      changes: true,
      repeatable: (outcomeUnknown) => !outcomeUnknown || isRepeatableMutate(request),
      run: (lockd, limited) => lockd.mutate(request, limited),
    });
  };

  readonly remove: Lockd["remove"] = (request, call) =>
    this.#carrier.change("remove", call, (lockd, limited) => lockd.remove(request, limited));

  readonly updateMetadata: Lockd["updateMetadata"] = (request, call) =>
    this.#carrier.change("metadata", call, (lockd, limited) =>
      lockd.updateMetadata(request, limited),
    );

  readonly describe: Lockd["describe"] = (request, call) =>
    this.#carrier.carry(keyCalls.describe, request, call);

  readonly status: Lockd["status"] = (request, call) =>
    this.#carrier.carry(keyCalls.status, request, call);

  close(): Promise<void> {
    return this.#carrier.close();
  }
}

function localAttachments(carrier: LocalCarrier): Attachments {
  const streamed: Pick<Attachments, "attach" | "retrieve"> = {
    attach: (request, body, call) =>
      carrier.upload({ operation: "attach", body }, call, (lockd, sent, limited) =>
        lockd.attachments.attach(request, sent, limited),
      ),
    retrieve: (request, call) =>
      carrier.read("retrieve attachment", call, ({ attachments }, limited) =>
        attachments.retrieve(request, limited),
      ),
  };
  return Object.assign(new CarriedAttachments(carrier.carry), streamed);
}

function localBackups(carrier: LocalCarrier): Backups {
  return {
    save: (request, call) =>
      carrier.read("backup", call, ({ backups }, limited) => backups.save(request, limited)),
    restore: (request, body, call) =>
      carrier.upload({ operation: "restore", body, isOnce: true }, call, (lockd, sent, limited) =>
        lockd.backups.restore(request, sent, limited),
      ),
  };
}

function localObservation(carrier: LocalCarrier): Observation {
  const streamed: Pick<Observation, "changes"> = {
    /** Ends when a server takes the store over or leaves it; call again to continue. */
    async changes(request, call) {
      const stream = await carrier.read("changes", call, ({ observation }, limited) =>
        observation.changes(request, limited),
      );
      const events = carrier.untilMoved(stream);
      return { close: () => stream.close(), [Symbol.asyncIterator]: () => events };
    },
  };
  return Object.assign(new CarriedObservation(carrier.carry), streamed);
}

function localQueries(carrier: LocalCarrier): Queries {
  const streamed: Pick<Queries, "keys" | "documents"> = {
    keys: (request, call) =>
      carrier.read("query", call, ({ queries }, limited) => queries.keys(request, limited)),
    async documents(request, call) {
      const documents = await carrier.read("query", call, ({ queries }, limited) =>
        queries.documents(request, limited),
      );
      const rows = awakeRows(carrier, documents);
      return {
        namespace: documents.namespace,
        get end() {
          return documents.end;
        },
        close: () => documents.close(),
        [Symbol.asyncIterator]: () => rows,
      };
    },
  };
  return Object.assign(new CarriedQueries(carrier.carry), streamed);
}

/** Keeps the process alive while a row is being read. */
async function* awakeRows(
  { inline }: LocalCarrier,
  documents: QueryDocuments,
): AsyncGenerator<DocumentRow> {
  const rows = documents[Symbol.asyncIterator]();
  try {
    for (;;) {
      const row = await inline.whileAwake(() => rows.next());
      if (row.done === true) return;
      yield row.value;
    }
  } finally {
    await documents.close();
  }
}
