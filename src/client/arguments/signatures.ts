/** The parameters of the library's methods as data, to validate calls from untyped programs. */
import type { BundleOptions, CertificateOptions } from "../../api/credentials.ts";
import type { ChangesRequest, OverviewRequest } from "../../api/observation.ts";
import type { QueryRequest } from "../../features/query/client/query-types.ts";
import type { ObservationApi } from "../../features/watch/client/observation-types.ts";
import type { ConsumerConfig } from "../queue/consumer-types.ts";
import type * as queues from "../queue/queue-types.ts";
import type { TransactionCalls, TransactionOptions, TxnApi } from "../txn/txn-types.ts";
import type * as library from "../types.ts";

/** The kinds that accept every value of `Type`. */
type KindOf<Type> = [Type] extends [string]
  ? "text" | "key" | "queue" | "namespace"
  : [Type] extends [number]
    ? "number" | "ms"
    : [Type] extends [boolean]
      ? "flag"
      : [Type] extends [library.AcquireRequest["waitMs"]]
        ? "wait"
        : KindOfObject<Type>;

type KindOfObject<Type> = [Type] extends [AbortSignal]
  ? "signal"
  : [Type] extends [Method]
    ? "function"
    : [Type] extends [readonly unknown[]]
      ? "list"
      : [Type] extends [library.BodyInput]
        ? "body"
        : [Type] extends [object]
          ? "object" | OptionKinds<Exclude<Type, AbortSignal>>
          : [Type] extends [queues.Payload]
            ? "payload"
            : never;

type Method = (...args: never[]) => unknown;

/** The kind of each option of `Type`. The compiler reports a missing option or a wrong kind. */
export type OptionKinds<Type> = {
  readonly [Name in keyof Type]-?: "any" | KindOf<NonNullable<Type[Name]>>;
};

type Parameter<Type> =
  | readonly [string, "any"]
  | readonly [undefined extends Type ? `${string}?` : string, KindOf<NonNullable<Type>>];

type ParametersOf<List> = { readonly [At in keyof List]-?: Parameter<List[At]> };

/** The kinds of the parameters of each method of `Api`, except the `Unchecked` methods. */
export type Signatures<Api, Unchecked = never> = {
  readonly [Name in Exclude<keyof Api & string, Unchecked> as Api[Name] extends Method
    ? Name
    : never]: Api[Name] extends (...args: infer List) => unknown ? ParametersOf<List> : never;
};

export const call = {
  signal: "signal",
  timeoutMs: "ms",
  correlationId: "text",
} as const satisfies OptionKinds<library.CallOptions>;

const callParameter = ["options?", call] as const;
export const inNamespace = { namespace: "namespace", ...call } as const;
const inTxn = { txnId: "text", txnLocal: "flag" } as const;
const backoffOptions = { baseMs: "ms", maxMs: "ms", multiplier: "number", jitterMs: "ms" } as const;

export const bundleOptions = {
  bundlePath: "text",
  bundlePathExpand: "flag",
  bundlePem: "any",
  serverName: "text",
} as const satisfies OptionKinds<BundleOptions>;

export const certificateOptions = {
  ...bundleOptions,
  tlsCertPath: "text",
  tlsKeyPath: "text",
  tlsCaPath: "text",
} as const satisfies OptionKinds<CertificateOptions>;

export const sessionOptions = {
  namespace: "text",
  forUpdateTimeoutMs: "ms",
  drainAware: "flag",
  logger: "any",
  failureRetries: "number",
  closeTimeoutMs: "ms",
  keepAliveTimeoutMs: "ms",
  clock: "object",
  random: "object",
} as const satisfies OptionKinds<library.SessionOptions>;

export const clientOptions = {
  ...sessionOptions,
  ...certificateOptions,
  endpoints: "any",
  shuffle: "flag",
  disableMtls: "flag",
  wire: "text",
  httpTimeoutMs: "ms",
  traceContext: "function",
  transport: "object",
} as const satisfies OptionKinds<library.ClientOptions>;

export const leaseOptions = {
  // Checked where the namespace is known, which it may begin with.
  key: "text",
  owner: "text",
  ttlMs: "ms",
  waitMs: "wait",
  slots: "number",
  ifNotExists: "flag",
  idempotencyKey: "text",
  autoKeepAlive: "flag",
  backoff: { ...backoffOptions, failureRetries: "number" },
  retryHandler: "flag",
  ...inTxn,
  ...inNamespace,
} as const satisfies OptionKinds<library.AcquireRequest> &
  OptionKinds<library.CallOptions> & { retryHandler: "flag" };

const enqueue = {
  delayMs: "ms",
  visibilityMs: "ms",
  ttlMs: "ms",
  maxAttempts: "number",
  attributes: "any",
  contentType: "text",
  maxDeliveries: "number",
  priority: "number",
  group: "text",
  dedupeKey: "any",
  dedupeWindowMs: "ms",
  unique: "text",
  replace: "flag",
  ...inTxn,
  ...inNamespace,
} as const satisfies OptionKinds<queues.EnqueueOptions>;

export const newMessage = { ...enqueue, payload: "payload" } as const;

const consumeOptions = {
  owner: "text",
  visibilityMs: "ms",
  waitMs: "wait",
  onCloseDelayMs: "ms",
} as const;

const dequeue = {
  ...consumeOptions,
  pageSize: "number",
  startAfter: "text",
  txnBound: "flag",
  ...inTxn,
  ...inNamespace,
} as const satisfies OptionKinds<queues.DequeueOptions>;

const subscribe = {
  ...consumeOptions,
  prefetch: "number",
  withState: "flag",
  startAfter: "text",
  limitMs: "ms",
  ...inNamespace,
} as const satisfies OptionKinds<queues.SubscribeOptions & queues.HandlerOptions>;

export const consumerOptions = {
  queue: "text",
  name: "text",
  namespace: "text",
  withState: "flag",
  handler: "function",
  settle: "text",
  database: "any",
  workers: "number",
  retryDelayMs: "any",
  limitMs: "ms",
  subscribe: { ...consumeOptions, prefetch: "number" },
  restart: { ...backoffOptions, immediateRetries: "number", maxFailures: "number" },
  onStart: "function",
  onStop: "function",
  onError: "function",
} as const satisfies OptionKinds<ConsumerConfig>;

const transaction = {
  owner: "text",
  ttlMs: "ms",
  waitMs: "wait",
  retries: "number",
  islands: "flag",
  ...call,
} as const satisfies OptionKinds<TransactionOptions>;

const query = {
  lql: "text",
  selector: "object",
  namespace: "namespace",
  limit: "number",
  cursor: "text",
  engine: "text",
  refresh: "text",
  fields: "object",
} as const satisfies OptionKinds<QueryRequest>;

const key = ["key", "key"] as const;
const queue = ["queue", "queue"] as const;
const namespace = ["namespace?", "namespace"] as const;
const namespaceParameter = ["options?", inNamespace] as const;
const read = ["options?", { leaseId: "text", public: "flag", ...inNamespace }] as const;
const enqueueParameters = [queue, ["payload", "payload"], ["options?", enqueue]] as const;
const dequeueParameters = [queue, ["options", dequeue]] as const;

/** These methods are overloaded; `leaseCall` tells the overloads apart and validates them. */
export const leaseSignatures = {
  withLease: [],
  tryWithLease: [],
  acquire: [],
  tryAcquire: [],
  acquireForUpdate: [],
} as const;

type Unchecked = "useLeaseId" | "clearLeaseId" | "registerLeaseToken" | "close";

export const clientSignatures = {
  get: [key, read],
  getBytes: [key, read],
  load: [key, read],
  loadOr: [key, ["fallback", "any"], read],
  modify: [key, ["change", "function"], ["options?", { waitMs: "wait", ...inNamespace }]],
  describe: [key, namespaceParameter],
  publicAttachments: [key, namespaceParameter],
  attachSession: [["ids", "object"]],
  useNamespace: [["namespace", "text"]],
  transaction: [
    ["work", "function"],
    ["options?", transaction],
  ],
  database: [["adapter", "any"]],
  postgres: [["pool", "any"]],
  enqueue: enqueueParameters,
  enqueueMany: [queue, ["messages", "list"], ["options?", enqueue]],
  dequeue: dequeueParameters,
  dequeueWithState: dequeueParameters,
  dequeueBatch: dequeueParameters,
  subscribe: [queue, ["options", subscribe], ["handler?", "function"]],
  watch: [queue, namespaceParameter],
  queueStats: [queue, namespaceParameter],
  query: [["request?", { ...query, return: "text" }], callParameter],
  queryAll: [["request", { ...query, pageSize: "number" }], callParameter],
  flushIndex: [namespace, ["options?", { mode: "text", ...call }]],
  getNamespaceConfig: [namespace, callParameter],
  updateNamespaceConfig: [
    [
      "config",
      { preferredEngine: "text", fallbackEngine: "text", keys: "text", retentionMs: "any" },
    ],
    ["options?", { ifMatch: "text", ...inNamespace }],
  ],
} as const satisfies Signatures<library.LockdClient, keyof typeof leaseSignatures | Unchecked>;

/** Methods that return no promise, unless they are given a handler. */
export const synchronousMethods = [
  ...["attachSession", "publicAttachments", "useNamespace", "subscribe", "watch", "queryAll"],
  ...["deadLetters", "peek", "events", "retrieveAll"],
];

const conditions = { ifEtag: "text", ifVersion: "any", ...call } as const;
const change = { ...conditions, queryHidden: "flag" } as const;
const update = ["options?", { ...change, expectedSha256: "text", expectedBytes: "any" }] as const;
const local = { ...change, baseDir: "text", openFile: "function", useFetchedCas: "flag" } as const;
const updateParameters = [["body", "body"], update] as const;
const saveParameters = [["value", "any"], update] as const;

export const stateSignatures = {
  get: [callParameter],
  getBytes: [callParameter],
  load: [callParameter],
  loadOr: [["fallback", "any"], callParameter],
  update: updateParameters,
  updateBytes: updateParameters,
  updateStream: updateParameters,
  updateAndRelease: updateParameters,
  save: saveParameters,
  saveAndRelease: saveParameters,
  mutate: [
    ["lql", "any"],
    ["options?", change],
  ],
  mutateLocal: [
    ["lql", "any"],
    ["options?", local],
  ],
  updateMetadata: [
    ["metadata", { queryHidden: "flag" }],
    ["options?", conditions],
  ],
  remove: [["options?", conditions]],
} as const satisfies Signatures<library.StateAccess>;

export const sessionSignatures = {
  keepAlive: [["options?", { ttlMs: "ms", ...call }]],
  release: [["options?", { rollback: "flag", ...call }]],
} as const satisfies Signatures<library.LeaseSession, keyof library.StateAccess | "close">;

const selectorParameters = [["selector", "object"], callParameter] as const;

export const readerSignatures = {
  list: [callParameter],
  retrieve: selectorParameters,
  retrieveAll: [callParameter],
} as const satisfies Signatures<library.AttachmentReader>;

const attachment = {
  name: "text",
  body: "body",
  contentType: "text",
  maxBytes: "number",
  preventOverwrite: "flag",
} as const;

export const attachmentSignatures = {
  attach: [["attachment", attachment], callParameter],
  delete: selectorParameters,
  deleteAll: [callParameter],
} as const satisfies Signatures<library.AttachmentStore, keyof library.AttachmentReader>;

const nack = ["options?", { delayMs: "ms", error: "any", intent: "text", ...call }] as const;
const extend = ["options?", { byMs: "ms", ...call }] as const;

export const messageSignatures = {
  ack: [["options?", { result: "any", ...call }]],
  nack: [nack],
  defer: [nack],
  extend: [extend],
} as const satisfies Signatures<queues.QueueMessage, "close">;

const deadLetterParameters = [queue, ["choice", "object"], namespaceParameter] as const;
const ids = ["ids", "object"] as const;

export const queueAdminSignatures = {
  list: [namespaceParameter],
  peek: [queue, namespaceParameter],
  show: [queue, ["messageId", "text"], ["options?", { finished: "flag", ...inNamespace }]],
  wait: [queue, ["messageId", "text"], namespaceParameter],
  setKeep: [queue, ["keepMs", "any"], namespaceParameter],
  cancel: [queue, ["messageId", "text"], namespaceParameter],
  purgeMessages: [queue, ["options?", { dryRun: "flag", ...inNamespace }]],
  pause: [queue, namespaceParameter],
  resume: [queue, namespaceParameter],
  setRate: [queue, ["rate", "text"], namespaceParameter],
  deadLetters: [queue, namespaceParameter],
  deadLetter: [queue, ["messageId", "text"], namespaceParameter],
  redrive: deadLetterParameters,
  purge: deadLetterParameters,
  ack: [ids, ["options?", { stateEtag: "text", result: "any", ...call }]],
  nack: [ids, nack],
  extend: [ids, extend],
} as const satisfies Signatures<queues.QueueAdmin>;

const anyOptions = ["options?", "object"] as const;

export const transactionSignatures = {
  acquire: [["key", "any"], anyOptions],
  acquireAll: [["keys", "list"], anyOptions],
  enqueue: enqueueParameters,
  enqueueMany: clientSignatures.enqueueMany,
  dequeue: [queue, ["options?", dequeue]],
  dequeueWithState: [queue, ["options?", dequeue]],
} as const satisfies Signatures<TransactionCalls>;

const { txnId: _txnId, txnLocal: _txnLocal, ...ownEnqueue } = enqueue;

export const outboxEnqueue = { ...ownEnqueue, correlationId: "text" } as const;

export const databaseSignatures = {
  enqueue: [["transaction", "any"], queue, ["payload", "payload"], ["options?", outboxEnqueue]],
  transaction: clientSignatures.transaction,
  with: [["pool", "any"]],
} as const;

export const sqlSignatures = { sql: [["work", "function"]] } as const;

const decisionParameters = [["decision", "object"], callParameter] as const;
const ofTxn = [["txnId", "text"], callParameter] as const;

export const txnSignatures = {
  prepare: decisionParameters,
  commit: decisionParameters,
  rollback: decisionParameters,
  applyCommit: decisionParameters,
  applyRollback: decisionParameters,
  resolve: decisionParameters,
  replay: ofTxn,
  explain: ofTxn,
  list: [["request?", "object"], callParameter],
} as const satisfies Signatures<TxnApi>;

const changes = {
  namespace: "namespace",
  key: "text",
  prefix: "text",
  queue: "queue",
  txnId: "text",
  after: "text",
  fromVersion: "any",
} as const satisfies OptionKinds<Omit<ChangesRequest, "slotWaiter">>;

const overview = {
  namespaces: "list",
  after: "text",
  limit: "number",
  order: "text",
  filter: "text",
} as const satisfies OptionKinds<OverviewRequest>;

export const observationSignatures = {
  overview: [["request?", overview], callParameter],
  events: [
    ["request?", changes],
    ["options?", { onInterruption: "function", ...call }],
  ],
} as const satisfies Signatures<ObservationApi>;
