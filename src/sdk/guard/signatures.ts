/** What the library's methods take, for programs that no compiler checks. */
import type { BundleOptions } from "../../api/credentials.ts";
import type { ChangesRequest, OverviewRequest } from "../../api/observation.ts";
import type { QueryRequest } from "../query/query-types.ts";
import type * as queues from "../queue/queue-types.ts";
import type { TransactionOptions } from "../txn/txn-types.ts";
import type * as sdk from "../types.ts";
import type { Kind } from "./argument-checks.ts";

/** The compiler names an option that is missing here. */
export type Table<Type> = { readonly [Name in keyof Type]-?: Kind };

export const call = {
  signal: "signal",
  timeoutMs: "ms",
  correlationId: "text",
} as const satisfies Table<sdk.CallOptions>;

const plain = { "options?": call } as const;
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
} as const satisfies Table<sdk.AcquireRequest> & Record<string, Kind>;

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

const read = { leaseId: "text", public: "flag", ...inNamespace } as const;
const ofQueue = { queue: "queue", "options?": inNamespace } as const;
const sending = { queue: "queue", payload: "body", "options?": enqueue } as const;
const taking = { queue: "queue", options: dequeue } as const;

/** They take several forms, which `leaseCall` tells apart and checks. */
const leasing = {};

export const clientSignatures = {
  withLease: leasing,
  tryWithLease: leasing,
  acquire: leasing,
  tryAcquire: leasing,
  acquireForUpdate: leasing,
  get: { key: "key", "options?": read },
  getBytes: { key: "key", "options?": read },
  load: { key: "key", "options?": read },
  loadOr: { key: "key", fallback: "any", "options?": read },
  describe: { key: "key", "options?": inNamespace },
  publicAttachments: { key: "key", "options?": inNamespace },
  attachSession: { ids: "object" },
  useNamespace: { namespace: "text" },
  transaction: { work: "function", "options?": transaction },
  enqueue: sending,
  dequeue: taking,
  dequeueWithState: taking,
  dequeueBatch: taking,
  subscribe: { queue: "queue", options: subscribe, "handler?": "function" },
  watch: ofQueue,
  queueStats: ofQueue,
  query: { "request?": { ...query, return: "text" }, ...plain },
  queryAll: { request: { ...query, pageSize: "number" }, ...plain },
  flushIndex: { "namespace?": "namespace", "options?": { mode: "text", ...call } },
  getNamespaceConfig: { "namespace?": "namespace", ...plain },
  updateNamespaceConfig: {
    config: { preferredEngine: "text", fallbackEngine: "text" },
    "options?": { ifMatch: "text", ...inNamespace },
  },
} as const;

/** Methods that return no promise, unless they are given a handler. */
export const atOnce = [
  ...["attachSession", "publicAttachments", "useNamespace", "subscribe", "watch", "queryAll"],
  ...["deadLetters", "events", "retrieveAll"],
];

const conditions = { ifEtag: "text", ifVersion: "any", ...call } as const;
const change = { ...conditions, queryHidden: "flag" } as const;
const update = { "options?": { ...change, expectedSha256: "text", expectedBytes: "any" } } as const;
const local = { ...change, baseDir: "text", openFile: "function", useFetchedCas: "flag" } as const;

export const stateSignatures = {
  get: plain,
  getBytes: plain,
  load: plain,
  loadOr: { fallback: "any", ...plain },
  update: { body: "body", ...update },
  updateBytes: { body: "body", ...update },
  updateStream: { body: "body", ...update },
  updateAndRelease: { body: "body", ...update },
  save: { value: "any", ...update },
  saveAndRelease: { value: "any", ...update },
  mutate: { lql: "any", "options?": change },
  mutateLocal: { lql: "any", "options?": local },
  updateMetadata: { metadata: { queryHidden: "flag" }, "options?": conditions },
  remove: { "options?": conditions },
} as const;

export const sessionSignatures = {
  keepAlive: { "options?": { ttlMs: "ms", ...call } },
  release: { "options?": { rollback: "flag", ...call } },
} as const;

const selector = { selector: "object", ...plain } as const;

export const readerSignatures = { list: plain, retrieve: selector, retrieveAll: plain } as const;

const attachment = {
  name: "text",
  body: "body",
  contentType: "text",
  maxBytes: "number",
  preventOverwrite: "flag",
} as const satisfies Table<sdk.AttachOptions>;

export const attachmentSignatures = {
  attach: { attachment, ...plain },
  delete: selector,
  deleteAll: plain,
} as const;

const nack = { "options?": { delayMs: "ms", error: "any", intent: "text", ...call } } as const;
const extend = { "options?": { byMs: "ms", ...call } } as const;

export const messageSignatures = { ack: plain, nack, defer: nack, extend } as const;

const letters = { queue: "queue", choice: "object", "options?": inNamespace } as const;

export const queueAdminSignatures = {
  list: { "options?": inNamespace },
  deadLetters: ofQueue,
  deadLetter: { queue: "queue", messageId: "text", "options?": inNamespace },
  redrive: letters,
  purge: letters,
  ack: { ids: "object", ...plain },
  nack: { ids: "object", ...nack },
  extend: { ids: "object", ...extend },
} as const;

export const transactionSignatures = {
  acquire: { key: "any", "options?": "object" },
  acquireAll: { keys: "list", "options?": "object" },
  enqueue: sending,
  dequeue: { queue: "queue", "options?": dequeue },
  dequeueWithState: { queue: "queue", "options?": dequeue },
} as const;

const decision = { decision: "object", ...plain } as const;
const ofTxn = { txnId: "text", ...plain } as const;

export const txnSignatures = {
  prepare: decision,
  commit: decision,
  rollback: decision,
  applyCommit: decision,
  applyRollback: decision,
  resolve: decision,
  replay: ofTxn,
  explain: ofTxn,
  list: { "request?": "object", ...plain },
} as const;

const changes = {
  namespace: "namespace",
  key: "text",
  prefix: "text",
  queue: "queue",
  txnId: "text",
  after: "text",
  fromVersion: "any",
} as const satisfies Partial<Table<ChangesRequest>>;

const overview = {
  namespaces: "list",
  after: "text",
  limit: "number",
  order: "text",
  filter: "text",
} as const satisfies Partial<Table<OverviewRequest>>;

export const observationSignatures = {
  overview: { "request?": overview, ...plain },
  events: { "request?": changes, "options?": { onInterruption: "function", ...call } },
} as const;
