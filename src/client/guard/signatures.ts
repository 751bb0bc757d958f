/** What the library's methods take, for programs that no compiler checks. */
import type { BundleOptions } from "../../api/credentials.ts";
import type { ChangesRequest, OverviewRequest } from "../../api/observation.ts";
import type { ObservationApi } from "../observation/observation-types.ts";
import type { QueryRequest } from "../query/query-types.ts";
import type * as queues from "../queue/queue-types.ts";
import type { TransactionCalls, TransactionOptions, TxnApi } from "../txn/txn-types.ts";
import type * as sdk from "../types.ts";

/** The kinds that refuse no value of `Type`. */
type KindOf<Type> = [Type] extends [string]
  ? "text" | "key" | "queue" | "namespace"
  : [Type] extends [number]
    ? "number" | "ms"
    : [Type] extends [boolean]
      ? "flag"
      : [Type] extends [sdk.AcquireRequest["waitMs"]]
        ? "wait"
        : KindOfObject<Type>;

type KindOfObject<Type> = [Type] extends [AbortSignal]
  ? "signal"
  : [Type] extends [Method]
    ? "function"
    : [Type] extends [readonly unknown[]]
      ? "list"
      : [Type] extends [sdk.BodyInput]
        ? "body"
        : [Type] extends [object]
          ? "object" | Table<Exclude<Type, AbortSignal>>
          : never;

type Method = (...args: never[]) => unknown;

/** The compiler names an option that is missing here, or whose kind does not fit its type. */
export type Table<Type> = {
  readonly [Name in keyof Type]-?: "any" | KindOf<NonNullable<Type[Name]>>;
};

type Parameter<Type> =
  | readonly [string, "any"]
  | readonly [undefined extends Type ? `${string}?` : string, KindOf<NonNullable<Type>>];

type ParametersOf<List> = { readonly [At in keyof List]-?: Parameter<List[At]> };

/** The same for the methods of `Api` and their parameters, but for the `Unchecked` ones. */
type Signatures<Api, Unchecked = never> = {
  readonly [Name in Exclude<keyof Api & string, Unchecked> as Api[Name] extends Method
    ? Name
    : never]: Api[Name] extends (...args: infer List) => unknown ? ParametersOf<List> : never;
};

export const call = {
  signal: "signal",
  timeoutMs: "ms",
  correlationId: "text",
} as const satisfies Table<sdk.CallOptions>;

const plain = ["options?", call] as const;
const inNamespace = { namespace: "namespace", ...call } as const;
const inTxn = { txnId: "text", txnLocal: "flag" } as const;
const pauses = { baseMs: "ms", maxMs: "ms", multiplier: "number", jitterMs: "ms" } as const;

export const bundleOptions = {
  bundlePath: "text",
  bundlePathExpand: "flag",
  bundlePem: "any",
} as const satisfies Table<BundleOptions>;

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
} as const satisfies Table<sdk.SessionOptions>;

export const clientOptions = {
  ...sessionOptions,
  ...bundleOptions,
  endpoints: "any",
  shuffle: "flag",
  disableMtls: "flag",
  wire: "text",
  httpTimeoutMs: "ms",
  traceContext: "function",
  transport: "object",
} as const satisfies Table<sdk.ClientOptions>;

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
  backoff: { ...pauses, failureRetries: "number" },
  retryHandler: "flag",
  ...inTxn,
  ...inNamespace,
} as const satisfies Table<sdk.AcquireRequest> & Table<sdk.CallOptions> & { retryHandler: "flag" };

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
  ...inTxn,
  ...inNamespace,
} as const satisfies Table<queues.EnqueueOptions>;

const consuming = {
  owner: "text",
  visibilityMs: "ms",
  waitMs: "wait",
  onCloseDelayMs: "ms",
} as const;

const dequeue = {
  ...consuming,
  pageSize: "number",
  startAfter: "text",
  txnBound: "flag",
  ...inTxn,
  ...inNamespace,
} as const satisfies Table<queues.DequeueOptions>;

const subscribe = {
  ...consuming,
  prefetch: "number",
  withState: "flag",
  startAfter: "text",
  ...inNamespace,
} as const satisfies Table<queues.SubscribeOptions>;

export const consumerOptions = {
  queue: "text",
  name: "text",
  namespace: "text",
  withState: "flag",
  handler: "function",
  settle: "text",
  workers: "number",
  subscribe: { ...consuming, prefetch: "number" },
  restart: { ...pauses, immediateRetries: "number", maxFailures: "number" },
  onStart: "function",
  onStop: "function",
  onError: "function",
} as const satisfies Table<queues.ConsumerConfig>;

const transaction = {
  owner: "text",
  ttlMs: "ms",
  waitMs: "wait",
  retries: "number",
  islands: "flag",
  ...call,
} as const satisfies Table<TransactionOptions>;

const query = {
  lql: "text",
  selector: "object",
  namespace: "namespace",
  limit: "number",
  cursor: "text",
  engine: "text",
  refresh: "text",
  fields: "object",
} as const satisfies Table<QueryRequest>;

const key = ["key", "key"] as const;
const queue = ["queue", "queue"] as const;
const namespace = ["namespace?", "namespace"] as const;
const where = ["options?", inNamespace] as const;
const read = ["options?", { leaseId: "text", public: "flag", ...inNamespace }] as const;
const sending = [queue, ["payload", "body"], ["options?", enqueue]] as const;
const taking = [queue, ["options", dequeue]] as const;

/** They take several forms, which `leaseCall` tells apart and checks. */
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
  describe: [key, where],
  publicAttachments: [key, where],
  attachSession: [["ids", "object"]],
  useNamespace: [["namespace", "text"]],
  transaction: [
    ["work", "function"],
    ["options?", transaction],
  ],
  enqueue: sending,
  dequeue: taking,
  dequeueWithState: taking,
  dequeueBatch: taking,
  subscribe: [queue, ["options", subscribe], ["handler?", "function"]],
  watch: [queue, where],
  queueStats: [queue, where],
  query: [["request?", { ...query, return: "text" }], plain],
  queryAll: [["request", { ...query, pageSize: "number" }], plain],
  flushIndex: [namespace, ["options?", { mode: "text", ...call }]],
  getNamespaceConfig: [namespace, plain],
  updateNamespaceConfig: [
    ["config", { preferredEngine: "text", fallbackEngine: "text" }],
    ["options?", { ifMatch: "text", ...inNamespace }],
  ],
} as const satisfies Signatures<sdk.LockdClient, keyof typeof leaseSignatures | Unchecked>;

/** Methods that return no promise, unless they are given a handler. */
export const atOnce = [
  ...["attachSession", "publicAttachments", "useNamespace", "subscribe", "watch", "queryAll"],
  ...["deadLetters", "events", "retrieveAll"],
];

const conditions = { ifEtag: "text", ifVersion: "any", ...call } as const;
const change = { ...conditions, queryHidden: "flag" } as const;
const update = ["options?", { ...change, expectedSha256: "text", expectedBytes: "any" }] as const;
const local = { ...change, baseDir: "text", openFile: "function", useFetchedCas: "flag" } as const;
const updating = [["body", "body"], update] as const;
const saving = [["value", "any"], update] as const;

export const stateSignatures = {
  get: [plain],
  getBytes: [plain],
  load: [plain],
  loadOr: [["fallback", "any"], plain],
  update: updating,
  updateBytes: updating,
  updateStream: updating,
  updateAndRelease: updating,
  save: saving,
  saveAndRelease: saving,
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
} as const satisfies Signatures<sdk.StateAccess>;

export const sessionSignatures = {
  keepAlive: [["options?", { ttlMs: "ms", ...call }]],
  release: [["options?", { rollback: "flag", ...call }]],
} as const satisfies Signatures<sdk.LeaseSession, keyof sdk.StateAccess | "close">;

const selecting = [["selector", "object"], plain] as const;

export const readerSignatures = {
  list: [plain],
  retrieve: selecting,
  retrieveAll: [plain],
} as const satisfies Signatures<sdk.AttachmentReader>;

const attachment = {
  name: "text",
  body: "body",
  contentType: "text",
  maxBytes: "number",
  preventOverwrite: "flag",
} as const;

export const attachmentSignatures = {
  attach: [["attachment", attachment], plain],
  delete: selecting,
  deleteAll: [plain],
} as const satisfies Signatures<sdk.AttachmentStore, keyof sdk.AttachmentReader>;

const nack = ["options?", { delayMs: "ms", error: "any", intent: "text", ...call }] as const;
const extend = ["options?", { byMs: "ms", ...call }] as const;

export const messageSignatures = {
  ack: [plain],
  nack: [nack],
  defer: [nack],
  extend: [extend],
} as const satisfies Signatures<queues.QueueMessage, "close">;

const letters = [queue, ["choice", "object"], where] as const;
const ids = ["ids", "object"] as const;

export const queueAdminSignatures = {
  list: [where],
  deadLetters: [queue, where],
  deadLetter: [queue, ["messageId", "text"], where],
  redrive: letters,
  purge: letters,
  ack: [ids, ["options?", { stateEtag: "text", ...call }]],
  nack: [ids, nack],
  extend: [ids, extend],
} as const satisfies Signatures<queues.QueueAdmin>;

const anyOptions = ["options?", "object"] as const;

export const transactionSignatures = {
  acquire: [["key", "any"], anyOptions],
  acquireAll: [["keys", "list"], anyOptions],
  enqueue: sending,
  dequeue: [queue, ["options?", dequeue]],
  dequeueWithState: [queue, ["options?", dequeue]],
} as const satisfies Signatures<TransactionCalls>;

const deciding = [["decision", "object"], plain] as const;
const ofTxn = [["txnId", "text"], plain] as const;

export const txnSignatures = {
  prepare: deciding,
  commit: deciding,
  rollback: deciding,
  applyCommit: deciding,
  applyRollback: deciding,
  resolve: deciding,
  replay: ofTxn,
  explain: ofTxn,
  list: [["request?", "object"], plain],
} as const satisfies Signatures<TxnApi>;

const changes = {
  namespace: "namespace",
  key: "text",
  prefix: "text",
  queue: "queue",
  txnId: "text",
  after: "text",
  fromVersion: "any",
} as const satisfies Table<Omit<ChangesRequest, "slotWaiter">>;

const overview = {
  namespaces: "list",
  after: "text",
  limit: "number",
  order: "text",
  filter: "text",
} as const satisfies Table<OverviewRequest>;

export const observationSignatures = {
  overview: [["request?", overview], plain],
  events: [
    ["request?", changes],
    ["options?", { onInterruption: "function", ...call }],
  ],
} as const satisfies Signatures<ObservationApi>;
