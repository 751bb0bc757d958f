import type { Attachments } from "../../../api/attachments.ts";
import type { Backups } from "../../../api/backups.ts";
import type { Cluster } from "../../../api/cluster.ts";
import type { Islands } from "../../../api/islands.ts";
import type { Lockd } from "../../../api/lockd.ts";
import type { Observation } from "../../../api/observation.ts";
import { attachmentCalls } from "../../../api/operations/attachments.ts";
import { clusterCalls } from "../../../api/operations/cluster.ts";
import { islandCalls } from "../../../api/operations/islands.ts";
import { keyCalls } from "../../../api/operations/keys.ts";
import { observationCalls } from "../../../api/operations/observation.ts";
import { carried } from "../../../api/operations/operation.ts";
import { queryCalls } from "../../../api/operations/queries.ts";
import { carriedTransactions } from "../../../api/operations/transactions.ts";
import type { DocumentRow, Queries, QueryDocuments } from "../../../api/queries.ts";
import type { Queues } from "../../../api/queues.ts";
import type { Transactions } from "../../../api/transactions.ts";
import { withIdempotencyKey } from "../../retry/repeats.ts";
import { InProcessTransport } from "./in-process-transport.ts";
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
  // The plain calls of `keyCalls`, which the constructor adds.
  declare readonly keepAlive: Lockd["keepAlive"];
  declare readonly release: Lockd["release"];
  declare readonly remove: Lockd["remove"];
  declare readonly updateMetadata: Lockd["updateMetadata"];
  declare readonly describe: Lockd["describe"];
  declare readonly status: Lockd["status"];
  readonly #carrier: InProcessTransport;

  /** Opens nothing yet; a wrong URL shows with the first call. */
  constructor(options: LocalLockdOptions) {
    const carrier = new InProcessTransport(options);
    this.#carrier = carrier;
    Object.assign(this, carried(keyCalls, carrier.carry));
    this.queues = localQueues(carrier);
    this.attachments = localAttachments(carrier);
    this.transactions = carriedTransactions(carrier.carry);
    this.cluster = carried(clusterCalls, carrier.carry);
    this.islands = carried(islandCalls, carrier.carry);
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

  readonly get: Lockd["get"] = (request, call) =>
    this.#carrier.read("get", call, (lockd, limited) => lockd.get(request, limited));

  readonly update: Lockd["update"] = (request, body, call) =>
    this.#carrier.upload({ operation: "update", body }, call, (lockd, sent, limited) =>
      lockd.update(request, sent, limited),
    );

  readonly mutate: Lockd["mutate"] = async (request, call) => {
    const { isRepeatableMutate } = await import("../../../lql/mutation/repeatable.ts");
    return await this.#carrier.start(call, {
      operation: "mutate",
      changes: true,
      repeatable: (outcomeUnknown) => !outcomeUnknown || isRepeatableMutate(request),
      run: (lockd, limited) => lockd.mutate(request, limited),
    });
  };

  close(): Promise<void> {
    return this.#carrier.close();
  }
}

function localAttachments(carrier: InProcessTransport): Attachments {
  return {
    ...carried(attachmentCalls, carrier.carry),
    attach: (request, body, call) =>
      carrier.upload({ operation: "attach", body }, call, (lockd, sent, limited) =>
        lockd.attachments.attach(request, sent, limited),
      ),
    retrieve: (request, call) =>
      carrier.read("retrieve attachment", call, ({ attachments }, limited) =>
        attachments.retrieve(request, limited),
      ),
  };
}

function localBackups(carrier: InProcessTransport): Backups {
  return {
    save: (request, call) =>
      carrier.read("backup", call, ({ backups }, limited) => backups.save(request, limited)),
    restore: (request, body, call) =>
      carrier.upload({ operation: "restore", body, isOnce: true }, call, (lockd, sent, limited) =>
        lockd.backups.restore(request, sent, limited),
      ),
  };
}

function localObservation(carrier: InProcessTransport): Observation {
  return {
    ...carried(observationCalls, carrier.carry),
    /** Ends when a server takes the store over or leaves it; call again to continue. */
    async changes(request, call) {
      const stream = await carrier.read("changes", call, ({ observation }, limited) =>
        observation.changes(request, limited),
      );
      const events = carrier.untilMoved(stream);
      return { close: () => stream.close(), [Symbol.asyncIterator]: () => events };
    },
  };
}

function localQueries(carrier: InProcessTransport): Queries {
  return {
    ...carried(queryCalls, carrier.carry),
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
}

/** Keeps the process alive while a row is being read. */
async function* awakeRows(
  { inline }: InProcessTransport,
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
