/** The parameters of the methods for queues and messages, to validate calls. */
import {
  call,
  inNamespace,
  inTxn,
  namespaceParameter,
  type OptionKinds,
  type Signatures,
} from "../calls/signatures.ts";
import type { QueueAdmin, QueueClient } from "./queue-client-types.ts";
import type {
  DequeueOptions,
  EnqueueOptions,
  HandlerOptions,
  QueueMessage,
  SubscribeOptions,
} from "./queue-types.ts";

export const enqueueOptions = {
  delayMs: "ms",
  visibilityMs: "ms",
  ttlMs: "ms",
  maxAttempts: "number",
  attributes: "attributes",
  contentType: "text",
  maxDeliveries: "number",
  priority: "number",
  group: "text",
  dedupeKey: "dedupeKey",
  dedupeWindowMs: "ms",
  unique: "text",
  replace: "flag",
  ...inTxn,
  ...inNamespace,
} as const satisfies OptionKinds<EnqueueOptions>;

export const newMessage = { ...enqueueOptions, payload: "payload" } as const;

export const consumeOptions = {
  owner: "text",
  visibilityMs: "ms",
  waitMs: "wait",
  onCloseDelayMs: "ms",
} as const;

export const dequeueOptions = {
  ...consumeOptions,
  pageSize: "number",
  startAfter: "text",
  txnBound: "flag",
  ...inTxn,
  ...inNamespace,
} as const satisfies OptionKinds<DequeueOptions>;

const subscribe = {
  ...consumeOptions,
  prefetch: "number",
  withState: "flag",
  startAfter: "text",
  limitMs: "ms",
  ...inNamespace,
} as const satisfies OptionKinds<SubscribeOptions & HandlerOptions>;

export const queue = ["queue", "queue"] as const;
const enqueueParameters = [queue, ["payload", "payload"], ["options?", enqueueOptions]] as const;
const dequeueParameters = [queue, ["options", dequeueOptions]] as const;

export const queueSignatures = {
  enqueue: enqueueParameters,
  enqueueMany: [queue, ["messages", "list"], ["options?", enqueueOptions]],
  dequeue: dequeueParameters,
  dequeueWithState: dequeueParameters,
  dequeueBatch: dequeueParameters,
  subscribe: [queue, ["options", subscribe], ["handler?", "function"]],
  watch: [queue, namespaceParameter],
  queueStats: [queue, namespaceParameter],
} as const satisfies Signatures<QueueClient>;

const nack = ["options?", { delayMs: "ms", error: "any", intent: "text", ...call }] as const;
const extend = ["options?", { byMs: "ms", progress: "any", ...call }] as const;

export const messageSignatures = {
  ack: [["options?", { result: "any", ...call }]],
  nack: [nack],
  defer: [nack],
  extend: [extend],
} as const satisfies Signatures<QueueMessage, "close">;

const choice = ["choice", { messageId: "text", all: "flag" }] as const;
const choiceParameters = [queue, choice, namespaceParameter] as const;
const ids = ["ids", "object"] as const;

export const queueAdminSignatures = {
  list: [namespaceParameter],
  peek: [queue, namespaceParameter],
  show: [queue, ["messageId", "text"], ["options?", { finished: "flag", ...inNamespace }]],
  wait: [queue, ["messageId", "text"], namespaceParameter],
  setKeep: [queue, ["keepMs", "any"], namespaceParameter],
  cancel: [queue, ["messageId", "text"], namespaceParameter],
  cancelUnique: [queue, ["unique", "text"], namespaceParameter],
  retry: choiceParameters,
  purgeMessages: [queue, ["options?", { dryRun: "flag", finished: "flag", ...inNamespace }]],
  pause: [queue, namespaceParameter],
  resume: [queue, namespaceParameter],
  setRate: [queue, ["rate", "text"], namespaceParameter],
  deadLetters: [queue, namespaceParameter],
  deadLetter: [queue, ["messageId", "text"], namespaceParameter],
  redrive: choiceParameters,
  purge: choiceParameters,
  ack: [ids, ["options?", { stateEtag: "text", result: "any", ...call }]],
  nack: [ids, nack],
  extend: [ids, extend],
} as const satisfies Signatures<QueueAdmin>;
