import type { Attachments } from "../api/attachments.ts";
import type { Backups } from "../api/backups.ts";
import { isReplayable } from "../api/bodies.ts";
import type { Cluster } from "../api/cluster.ts";
import { LockdError } from "../api/errors.ts";
import type { Islands } from "../api/islands.ts";
import type { Lockd, LockdCall, StateResult } from "../api/lockd.ts";
import type { Observation } from "../api/observation.ts";
import { attachmentCalls } from "../api/operations/attachments.ts";
import { backupCalls } from "../api/operations/backups.ts";
import { clusterCalls } from "../api/operations/cluster.ts";
import { islandCalls } from "../api/operations/islands.ts";
import { keyCalls } from "../api/operations/keys.ts";
import { observationCalls } from "../api/operations/observation.ts";
import { methodsOf } from "../api/operations/operation.ts";
import { queryCalls } from "../api/operations/queries.ts";
import { queueCalls } from "../api/operations/queues.ts";
import { revocationCalls } from "../api/operations/revocations.ts";
import { scheduleCalls } from "../api/operations/schedules.ts";
import { transactionMethodsOf } from "../api/operations/transactions.ts";
import type { Queries } from "../api/queries.ts";
import type { Delivery, DeliveryStream, DequeueRequest, Queues } from "../api/queues.ts";
import type { Transactions } from "../api/transactions.ts";
import type { TransportCall } from "../api/transport-call.ts";
import { anySignal } from "../client/calls/call-options.ts";
import {
  mintRepeatKey,
  repeatMsMax,
  repeatMsOf,
  withIdempotencyKey,
  withOwnId,
  withoutOwnDuplicate,
  withRepeatKey,
} from "../client/retry/repeats.ts";
import {
  giveUp,
  type RetryPolicy,
  retryAtOnce,
  retryStream,
  StreamEnded,
} from "../client/retry/retry.ts";
import { withinGrace } from "../platform/pause.ts";
import { repeatCheckOf } from "./inline-engine.ts";
import type { LocalLockdOptions } from "./local-options.ts";
import { StoreCaller } from "./store-caller.ts";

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
  readonly revocations: Lockd["revocations"];
  readonly schedules: Lockd["schedules"];
  // The plain calls of `keyCalls`, which the constructor adds.
  declare readonly abandon: Lockd["abandon"];
  declare readonly awaitSlot: Lockd["awaitSlot"];
  declare readonly keepAlive: Lockd["keepAlive"];
  declare readonly release: Lockd["release"];
  declare readonly replace: Lockd["replace"];
  declare readonly remove: Lockd["remove"];
  declare readonly updateMetadata: Lockd["updateMetadata"];
  declare readonly describe: Lockd["describe"];
  declare readonly status: Lockd["status"];
  declare readonly storeId: Lockd["storeId"];
  readonly #caller: StoreCaller;

  /** Opens nothing yet; the first call reports a wrong URL. */
  constructor(options: LocalLockdOptions) {
    const caller = new StoreCaller(options);
    this.#caller = caller;
    Object.assign(this, methodsOf(keyCalls, caller.sendCall));
    this.awaitSlot = (request, call) =>
      caller.call(
        keyCalls.awaitSlot,
        request,
        { call, waits: { seconds: undefined } },
        (to, left) => to.awaitSlot(request, left),
      );
    this.queues = localQueues(caller);
    this.attachments = localAttachments(caller);
    this.transactions = transactionMethodsOf(caller.sendCall);
    this.cluster = methodsOf(clusterCalls, caller.sendCall);
    this.revocations = methodsOf(revocationCalls, caller.sendCall);
    this.schedules = methodsOf(scheduleCalls, caller.sendCall);
    this.islands = methodsOf(islandCalls, caller.sendCall);
    this.observation = localObservation(caller);
    this.queries = localQueries(caller);
    this.backups = localBackups(caller);
  }

  /** Opens what the first call would need. @throws invalid_store, store_unusable */
  open(): Promise<void> {
    return this.#caller.open();
  }

  readonly acquire: Lockd["acquire"] = async (provided, call) => {
    const request = (await this.#caller.isLog()) ? withIdempotencyKey(provided) : provided;
    const { blockSeconds: seconds, exact } = request;
    const waits = seconds === -1 ? undefined : { seconds, exact };
    const grant = await this.#caller.call(
      keyCalls.acquire,
      request,
      { call, waits },
      (lockd, limited, blockSeconds = seconds) =>
        lockd.acquire({ ...request, blockSeconds }, limited),
    );
    return grant.state === undefined ? grant : { ...grant, state: copyOf(grant.state) };
  };

  readonly get: Lockd["get"] = (request, call) =>
    this.#caller.call(keyCalls.get, request, { call }, async (lockd, limited) =>
      copyOf(await lockd.get(request, limited)),
    );

  readonly update: Lockd["update"] = (request, content, call) =>
    this.#caller.upload(keyCalls.update, request, { content, call }, (lockd, body, limited) =>
      lockd.update(request, body, limited),
    );

  readonly mutate: Lockd["mutate"] = async (request, call) => {
    const options = { call, isRepeatable: await repeatCheckOf(request) };
    return await this.#caller.call(keyCalls.mutate, request, options, (lockd, limited) =>
      lockd.mutate(request, limited),
    );
  };

  close(graceMs?: number): Promise<void> {
    return this.#caller.close(graceMs);
  }

  endWaits(): void {
    this.#caller.endWaits();
  }
}

/** The engine caches the bytes of a small state, and the program that gets them may change them. */
function copyOf(state: StateResult): StateResult {
  return state.body instanceof Uint8Array ? { ...state, body: Buffer.from(state.body) } : state;
}

function localAttachments(caller: StoreCaller): Attachments {
  return {
    ...methodsOf(attachmentCalls, caller.sendCall),
    attach: (request, content, call) =>
      caller.upload(attachmentCalls.attach, request, { content, call }, (lockd, body, limited) =>
        lockd.attachments.attach(request, body, limited),
      ),
    retrieve: (request, call) =>
      caller.call(attachmentCalls.retrieve, request, { call }, ({ attachments }, limited) =>
        attachments.retrieve(request, limited),
      ),
  };
}

function localBackups(caller: StoreCaller): Backups {
  return {
    async save(request, call) {
      const body = await caller.call(backupCalls.save, request, { call }, ({ backups }, limited) =>
        backups.save(request, limited),
      );
      const chunks = awakeItems(caller, body);
      return { close: () => body.close(), [Symbol.asyncIterator]: () => chunks };
    },
    restore: (request, content, call) =>
      caller.upload(backupCalls.restore, request, { content, call }, (lockd, body, limited) =>
        lockd.backups.restore(request, body, limited),
      ),
  };
}

function localObservation(caller: StoreCaller): Observation {
  return {
    ...methodsOf(observationCalls, caller.sendCall),
    /** Ends when a server takes the store over or leaves it; call again to continue. */
    async changes(request, call) {
      const stream = await caller.call(
        observationCalls.changes,
        request,
        { call },
        ({ observation }, limited) => observation.changes(request, limited),
      );
      const events = caller.untilRouteChanges(stream);
      const signal = (await caller.isLog()) ? call?.signal : undefined;
      // The stream notices its signal only between two reads, and a read of a log may hang.
      const untilStopped = <T>(step: Promise<T>) =>
        signal === undefined ? step : withinGrace(caller.clock, step, signal, 0);
      const end = { done: true, value: undefined } as const;
      return {
        close: () => untilStopped(stream.close()),
        [Symbol.asyncIterator]: () => ({
          next: async () => (await untilStopped(events.next())) ?? end,
          return: async () => (await untilStopped(events.return(undefined))) ?? end,
        }),
      };
    },
  };
}

function localQueries(caller: StoreCaller): Queries {
  return {
    ...methodsOf(queryCalls, caller.sendCall),
    keys: (request, call) =>
      caller.call(queryCalls.keys, request, { call }, ({ queries }, limited) =>
        queries.keys(request, limited),
      ),
    async documents(request, call) {
      const documents = await caller.call(
        queryCalls.keys,
        request,
        { call },
        ({ queries }, limited) => queries.documents(request, limited),
      );
      const rows = awakeItems(caller, documents);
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

/** Keeps the process alive while a row or chunk is being read. */
async function* awakeItems<Item>(
  { inline }: StoreCaller,
  source: AsyncIterable<Item> & { close(): Promise<void> },
): AsyncGenerator<Item> {
  const items = source[Symbol.asyncIterator]();
  try {
    for (;;) {
      const item = await inline.whileAwake(() => items.next());
      if (item.done === true) return;
      yield item.value;
    }
  } finally {
    await items.return?.();
    await source.close();
  }
}

/** The queues of one store: through its owner, or in this process. */
function localQueues(caller: StoreCaller): Queues {
  return {
    ...methodsOf(queueCalls, caller.sendCall),
    /** Not repeated after a lost response unless a dedupe key makes that harmless. */
    async enqueue(request, payload, provided: TransportCall = {}) {
      const isKeyless = provided.repeatKey === undefined && isReplayable(payload);
      const repeatKey = isKeyless && (await caller.isLog()) ? mintRepeatKey() : provided.repeatKey;
      const call = withOwnId(request, { ...provided, repeatKey });
      const keyed = withRepeatKey(request, repeatKey);
      const attempt = keyedAfterLoss(request, keyed);
      let isRepeated = false;
      const options = { content: payload, call, repeatMs: repeatMsOf(keyed) };
      const result = await caller.upload(
        queueCalls.enqueue,
        keyed,
        options,
        ({ queues }, body, limited) =>
          attempt((sent, isAfterLoss) => {
            isRepeated = isAfterLoss;
            return queues.enqueue(sent, body, limited);
          }),
      );
      return isRepeated ? withoutOwnDuplicate(request, result, call.correlationId) : result;
    },

    enqueueMany(request, call: TransportCall = {}) {
      const keyed = { ...request, idempotencyKey: request.idempotencyKey ?? call.repeatKey };
      const attempt = keyedAfterLoss(request, keyed);
      const options = { call, repeatMs: repeatMsMax };
      return caller.call(queueCalls.enqueueMany, keyed, options, ({ queues }, limited) =>
        attempt((sent) => queues.enqueueMany(sent, limited)),
      );
    },

    dequeue: (request, call) => take(caller, "dequeue", request, call),

    subscribe: (request, call) => subscribe(caller, request, call ?? {}),

    /** Ends when a server takes the store over or leaves it; call again to continue. */
    async watch(request, call) {
      const events = await caller.call(queueCalls.watch, request, { call }, ({ queues }, limited) =>
        queues.watch(request, limited),
      );
      return { [Symbol.asyncIterator]: () => caller.untilRouteChanges(events) };
    },

    deadLetter: (request, call) =>
      caller.call(
        { name: "dead letter", changes: false },
        request,
        { call },
        ({ queues }, limited) => queues.deadLetter(request, limited),
      ),
  };
}

/**
 * Runs the attempts of an enqueue. An inline call is not repeated, so it gets the generated key
 * only after a lost response. A call to the owner always has it, from `TransportCall.repeatKey`.
 */
function keyedAfterLoss<Request>(request: Request, keyed: Request) {
  let isResponseLost = false;
  return async <Result>(
    send: (request: Request, isAfterLoss: boolean) => Promise<Result>,
  ): Promise<Result> => {
    try {
      return await send(isResponseLost ? keyed : request, isResponseLost);
    } catch (error) {
      isResponseLost ||= error instanceof LockdError && error.outcomeUnknown;
      throw error;
    }
  };
}

/** A subscription that continues when a server takes the store over or leaves it. */
async function subscribe(
  caller: StoreCaller,
  request: DequeueRequest,
  provided: LockdCall,
): Promise<DeliveryStream> {
  const closed = new AbortController();
  const call = { ...provided, signal: anySignal(provided.signal, closed.signal) };
  const open = (waitSeconds: number | undefined): Promise<DeliveryStream> =>
    take(caller, "subscribe", { ...request, waitSeconds }, call);
  let stream = await open(request.waitSeconds);
  let hasEnded = false;
  const current = async (): Promise<AsyncIterable<Delivery>> => {
    if (hasEnded) stream = await open(0);
    hasEnded = false;
    return caller.untilRouteChanges(stream);
  };
  // The stream ends when the route changes. `open` waits for the new one, so no pause is needed.
  const policy: RetryPolicy = (error) => {
    if (!(error instanceof StreamEnded)) return giveUp(error);
    hasEnded = true;
    return request.waitSeconds === -1 || call.signal.aborted ? giveUp(error) : retryAtOnce;
  };
  const endsQuietly = (error: unknown) =>
    error instanceof StreamEnded || (hasEnded && closed.signal.aborted);
  const { clock } = caller;
  return {
    close: async () => {
      await stream.close();
      closed.abort(new Error("the subscription was closed"));
    },
    [Symbol.asyncIterator]: () =>
      retryStream(current, { clock, policy, endless: true, endsQuietly }),
  };
}

/** A call that takes messages; a retry waits only for the rest of the original time. */
function take<Operation extends "dequeue" | "subscribe">(
  caller: StoreCaller,
  operation: Operation,
  request: DequeueRequest,
  call: LockdCall | undefined,
): ReturnType<Queues[Operation]> {
  const entry = queueCalls[operation];
  const { waitSeconds: seconds, exact } = request;
  const waits = entry.waits?.(request) === true ? { seconds, exact } : undefined;
  const taking = caller.call(
    entry,
    request,
    { call, waits },
    async ({ queues }, limited, waitSeconds = seconds) =>
      await queues[operation]({ ...request, waitSeconds }, limited),
  );
  return taking as ReturnType<Queues[Operation]>;
}
