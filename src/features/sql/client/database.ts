import { setImmediate } from "node:timers/promises";
import { inDoubtWarning, isDecider } from "../../../api/deciders.ts";
import { closedError } from "../../../api/transport-call.ts";
import { reasonOf } from "../../../api/usage-error.ts";
import { invalidOption } from "../../../client/arguments/argument-checks.ts";
import { checkCalls } from "../../../client/arguments/checked-calls.ts";
import { type ClientLogger, warnProgram } from "../../../client/calls/client-options.ts";
import { closeTimeoutMsDefault } from "../../../client/calls/common-options.ts";
import type { QueueCalls } from "../../../client/queue/queue-calls.ts";
import { runTransaction, transactionParameters } from "../../../client/txn/run-transaction.ts";
import type { RunOptions } from "../../../client/txn/running-transaction.ts";
import type { Database } from "../../../client/types.ts";
import { SystemClock } from "../../../platform/clock.ts";
import { type OpenedDatabase, RunningDatabaseTransaction } from "./database-transaction.ts";
import { DatabaseMessages } from "./message-transactions.ts";
import { Forwarder } from "./outbox/forwarder.ts";
import { leftRowsWarning, outboxWarnings } from "./outbox/outbox-advice.ts";
import { outboxEnqueue, rowOf } from "./outbox/outbox-rows.ts";
import type { WithOutbox } from "./outbox/outbox-table.ts";
import { settleOutbox } from "./outbox/settle-outbox.ts";
import type { DatabaseAdapter, ResourceManager, SettleResult } from "./ports.ts";
import { isPool, type PostgresPool, type PostgresSource } from "./postgres/driver.ts";
import { Recovery } from "./recovery.ts";

const databaseSignatures = {
  enqueue: [
    ["transaction", "any"],
    ["queue", "queue"],
    ["payload", "payload"],
    ["options?", outboxEnqueue],
  ],
  transaction: transactionParameters,
  with: [["pool", "any"]],
} as const;

/** Opens a database for a client, and settles what waits for it. */
export async function openDatabase<Handle>(
  client: QueueCalls,
  adapter: DatabaseAdapter<Handle>,
): Promise<Database<Handle>> {
  if (!isDecider(adapter?.decider) || typeof adapter.outcome !== "function") {
    throw invalidOption("database takes a DatabaseAdapter; for a pool of pg, use postgres");
  }
  if (client.shared.closed !== undefined) throw closedError();
  const database = new ClientDatabase(client, adapter);
  await Promise.all([database.recovery.start(), database.forwarder?.start()]);
  return database;
}

/** As {@link openDatabase}, for PostgreSQL through a pool or a driver. */
export async function openPostgres(
  client: QueueCalls,
  source: PostgresSource,
): Promise<Database<unknown>> {
  const { postgresAdapter } = await import("./postgres/adapter.ts");
  const onLateFailure = (error: unknown): void => {
    const message =
      "a transaction is committed, but the driver's transaction(work) has failed afterwards, so " +
      `any SQL that was sent after the end of work is lost: ${reasonOf(error)}`;
    warnProgram(client.options.logger, "client.database.late_failure", message);
  };
  const adapter = await postgresAdapter(source, { onLateFailure });
  const { sharedPoolerWarning, sharesPooler } = await import("./postgres/pooler.ts");
  if (await sharesPooler(source, client.options.place?.()))
    warnOfPooler(client, sharedPoolerWarning);
  return await openDatabase(client, adapter);
}

function warnOfPooler({ options }: QueueCalls, message: string): void {
  warnProgram(options.logger, "client.database.pooler", message);
}

class ClientDatabase<Handle> implements Database<Handle>, OpenedDatabase<Handle> {
  readonly decider: string;
  readonly client: QueueCalls;
  readonly recovery: Recovery<Handle>;
  /** Undefined for an adapter without an outbox. */
  readonly forwarder: Forwarder | undefined;
  readonly managers = new Set<object>();
  #closed: Promise<void> | undefined;

  constructor(client: QueueCalls, adapter: DatabaseAdapter<Handle>) {
    const { lockd, options } = client;
    const deps = { clock: options.clock, logger: announcing(options.logger) };
    this.decider = adapter.decider;
    this.client = client;
    this.recovery = new Recovery({ ...deps, transactions: lockd.transactions }, adapter);
    const { outbox }: Partial<WithOutbox> = Object(adapter);
    this.forwarder = outbox && new Forwarder({ ...deps, lockd, place: options.place?.() }, outbox);
    client.shared.databases.add(this);
    checkCalls<Database<Handle>>(this, databaseSignatures);
  }

  readonly enqueue: Database<Handle>["enqueue"] = async (db, queue, payload, options) => {
    const { client, forwarder } = this;
    if (this.recovery.isClosed || client.shared.isOver)
      throw invalidOption("this database was closed");
    if (forwarder === undefined) throw invalidOption("enqueue needs a database of lockd.postgres");
    const { namespace = client.namespace, correlationId = client.correlationId } = options ?? {};
    const row = rowOf(queue, payload, { ...options, namespace, correlationId }, client);
    await forwarder.write(db, row instanceof Promise ? await row : row);
  };

  readonly transaction: Database<Handle>["transaction"] = (work, given) =>
    runTransaction(
      this.client,
      work,
      given,
      (options: RunOptions) => new RunningDatabaseTransaction(this, options),
    );

  /** For one worker of a consumer. */
  messageTransactions(): DatabaseMessages<Handle> {
    return new DatabaseMessages(this);
  }

  async with<Other>(source: object): Promise<ResourceManager<Other>> {
    const manager = (await resourceManagerOf(source)) as ResourceManager<Other>;
    if (!isDecider(manager.name) || manager.name === this.decider) {
      throw invalidOption("with takes another database than the deciding one, with a valid name");
    }
    if (isPool(source)) {
      const { furtherPoolerWarning, isBehindPooler } = await import("./postgres/pooler.ts");
      if (await isBehindPooler(source)) warnOfPooler(this.client, furtherPoolerWarning);
    }
    this.managers.add(manager);
    await this.recovery.add(manager);
    return manager;
  }

  async settle(): Promise<SettleResult> {
    const { forwarder } = this;
    const [result, outbox] = await Promise.all([
      this.recovery.settle(),
      forwarder && settleOutbox(forwarder),
    ]);
    for (const group of outbox?.stranded ?? []) forwarder?.warnOfStranded(group);
    for (const error of outbox?.failures ?? []) throw error;
    return outbox?.left.length ? { ...result, outbox: { left: outbox.left } } : result;
  }

  close(): Promise<void> {
    this.#closed ??= this.#close().finally(() => this.client.shared.databases.delete(this));
    return this.#closed;
  }

  async #close(): Promise<void> {
    const { clock, logger, givenCloseTimeoutMs = Infinity } = this.client.options;
    // A program may have chosen a short limit for its handlers, and still count on its messages.
    const limitMs = Math.max(givenCloseTimeoutMs, closeTimeoutMsDefault);
    // A test's clock jumps ahead when its client closes, but the database takes real time.
    const closing = this.forwarder?.close(limitMs, clock.isManual ? new SystemClock() : clock);
    const [left] = await Promise.all([closing, this.recovery.close()]);
    if (left === undefined) return;
    logger.warn("client.outbox.delayed", { count: left.count, error: left.cause });
    process.emitWarning(leftRowsWarning(left), { type: "LockdWarning", code: "LOCKD_OUTBOX" });
    // Node.js prints a warning in a later tick, and the program may exit as soon as we return.
    await setImmediate();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** The default logger prints nothing, so the first of each event that needs a person is emitted. */
function announcing(logger: ClientLogger): Pick<ClientLogger, "warn"> {
  const announced = new Set<string>();
  const warn: ClientLogger["warn"] = (event, fields) => {
    logger.warn(event, fields);
    if (announced.has(event)) return;
    announced.add(event);
    const text = outboxWarnings[event];
    const detail = fields?.error as string | undefined;
    if (text !== undefined)
      process.emitWarning(text, { type: "LockdWarning", code: "LOCKD_OUTBOX", detail });
    if (event === "client.database.fingerprint_differs")
      process.emitWarning(
        `${fields?.txn_id}: ${inDoubtWarning}: ${detail?.replace(/^\w*Error: /, "")}`,
        "LockdWarning",
      );
  };
  return { warn };
}

async function resourceManagerOf(source: object): Promise<ResourceManager<unknown>> {
  if ("prepared" in Object(source)) return source as ResourceManager<unknown>;
  const { postgresResourceManager } = await import("./postgres/resource-manager.ts");
  return await postgresResourceManager(source as PostgresPool);
}
