/** Counts and times engine calls, HTTP requests and store calls. */

import type {
  AttachmentList,
  AttachResult,
  DeleteAllAttachmentsResult,
  RetrievedAttachment,
} from "../../../api/attachments.ts";
import { errorRegistry } from "../../../api/error-registry.ts";
import { LockdApiError } from "../../../api/errors.ts";
import type { KeyAddress } from "../../../api/lockd.ts";
import type { AckBatch } from "../../../api/message-batch.ts";
import { isQueueStateKey, type Key } from "../../../api/names.ts";
import type {
  AckManyResult,
  Delivery,
  EnqueueManyResult,
  QueueAddress,
} from "../../../api/queues.ts";
import type { MeasureLabels } from "../../../ports/metrics.ts";
import type { ApplyResult } from "../../../ports/store.ts";
import type { CallMeters, Meter } from "../../../server/protection/watched-calls.ts";
import type { RequestObserver } from "../../../server/request-observer.ts";
import type { LockdMetrics } from "./lockd-metrics.ts";

/** The meters of a lockd's calls, by part of the interface and by method. */
export function callMeters(metrics: LockdMetrics): CallMeters {
  return {
    keys: {
      acquire: leaseMeter(metrics, "acquire"),
      keepAlive: leaseMeter(metrics, "keepalive"),
      release: leaseMeter(metrics, "release"),
    },
    queues: queueMeters(metrics),
    attachments: attachmentMeters(metrics),
    async *deliveries(at, stream) {
      for await (const delivery of stream) {
        countDelivery(metrics, at, delivery);
        yield delivery;
      }
    },
  };
}

const resultOf = (response: unknown): string => (response === undefined ? "error" : "success");

function leaseMeter(
  metrics: LockdMetrics,
  verb: "acquire" | "keepalive" | "release",
  kind?: string,
): Meter {
  return (request, response, ms) => {
    const { namespace = "", key = "" } = request as KeyAddress;
    const labels = {
      lockd_namespace: namespace,
      lockd_lease_result: resultOf(response),
      lockd_lease_kind: kind ?? (isQueueStateKey(key as Key) ? "queue_state" : "lock"),
    };
    metrics.count(`lockd.lease.${verb}`, 1, labels);
    metrics.observe(`lockd.lease.${verb}.duration_ms`, ms, labels);
  };
}

function queueMeters(metrics: LockdMetrics): Readonly<Record<string, Meter>> {
  const enqueueMany: Meter = (request, response, ms) => {
    if (response === undefined) return;
    const { messages } = response as EnqueueManyResult;
    const bytes = messages.reduce((sum, { payloadBytes }) => sum + payloadBytes, 0);
    const { namespace, queue } = request as QueueAddress;
    const labels = metrics.queueLabels(namespace, queue);
    metrics.count("lockd.queue.enqueue", messages.length, labels);
    metrics.count("lockd.queue.enqueue.bytes", bytes, labels);
    metrics.observe("lockd.queue.enqueue.duration_ms", ms, labels);
  };
  const enqueue: Meter = (request, response, ms) =>
    enqueueMany(request, response && { messages: [response] }, ms);
  const dequeue: Meter = (request, response, ms) => {
    if (response === undefined) return;
    const deliveries = response as readonly Delivery[];
    const labels = deliveryLabels(metrics, request as QueueAddress, deliveries[0]);
    metrics.observe("lockd.queue.dequeue.duration_ms", ms, labels);
    for (const delivery of deliveries) countDelivery(metrics, request as QueueAddress, delivery);
  };
  // In the lease metrics a delivery counts as an acquire, an extend as a keepalive, and an ack or
  // nack as a release.
  const release = leaseMeter(metrics, "release", "queue_message");
  const extend = leaseMeter(metrics, "keepalive", "queue_message");
  const ackMany: Meter = (request, response, ms) => {
    // After a failure, a client sends each ack alone, and it is counted then.
    if (response === undefined) return;
    for (const _ack of (request as AckBatch).messages) release(request, response, ms);
    for (const { delivery } of (response as AckManyResult).next) {
      countDelivery(metrics, request as QueueAddress, delivery);
    }
  };
  return { enqueue, enqueueMany, dequeue, ack: release, ackMany, nack: release, extend };
}

function deliveryLabels(metrics: LockdMetrics, at: QueueAddress, delivery: Delivery | undefined) {
  const labels = metrics.queueLabels(at.namespace, at.queue);
  return { ...labels, lockd_queue_stateful: String(delivery?.state !== undefined) };
}

function countDelivery(metrics: LockdMetrics, at: QueueAddress, delivery: Delivery): void {
  const { payloadBytes, state } = delivery;
  const labels = deliveryLabels(metrics, at, delivery);
  metrics.count("lockd.queue.dequeue", 1, labels);
  metrics.count("lockd.queue.dequeue.bytes", payloadBytes, labels);
  const { lockd_namespace } = labels;
  const lease = { lockd_namespace, lockd_lease_result: "success" };
  metrics.count("lockd.lease.acquire", 1, { ...lease, lockd_lease_kind: "queue_message" });
  if (state === undefined) return;
  metrics.count("lockd.lease.acquire", 1, { ...lease, lockd_lease_kind: "queue_state" });
}

function attachmentMeters(metrics: LockdMetrics): Readonly<Record<string, Meter>> {
  const meter =
    <Result>(
      verb: "attach" | "list" | "retrieve" | "delete" | "delete_all",
      countContents?: (response: Result, labels: MeasureLabels) => void,
    ): Meter =>
    (request, response, ms) => {
      const labels = {
        lockd_namespace: (request as KeyAddress).namespace ?? "",
        lockd_attachment_result: resultOf(response),
      };
      metrics.count(`lockd.attachments.${verb}`, 1, labels);
      metrics.observe(`lockd.attachments.${verb}.duration_ms`, ms, labels);
      if (response !== undefined) countContents?.(response as Result, labels);
    };
  return {
    attach: meter("attach", ({ attachment, noop }: AttachResult, labels) =>
      metrics.count("lockd.attachments.attach.bytes", noop ? 0 : attachment.size, labels),
    ),
    list: meter("list", ({ attachments }: AttachmentList, labels) =>
      metrics.observe("lockd.attachments.list.items", attachments.length, labels),
    ),
    retrieve: meter("retrieve", ({ attachment }: RetrievedAttachment, labels) =>
      metrics.count("lockd.attachments.retrieve.bytes", attachment.size, labels),
    ),
    delete: meter("delete"),
    deleteAll: meter("delete_all", ({ deleted }: DeleteAllAttachmentsResult, labels) =>
      metrics.observe("lockd.attachments.delete_all.items", deleted, labels),
    ),
  };
}

/**
 * Counts requests by operation, a bounded label. `outer` wraps this observer. `use_http` is no
 * failure: the call comes again over HTTP, and is counted then.
 */
export function meteredRequests(metrics: LockdMetrics, outer?: RequestObserver): RequestObserver {
  const inflight = metrics.gauge("lockd.http.inflight");
  return {
    request(observed, run) {
      const counted = async (): Promise<void> => {
        const from = performance.now();
        inflight.inc();
        await run();
        inflight.dec();
        if (observed.status() === errorRegistry.use_http.status) return;
        const labels = { lockd_operation: observed.operation };
        metrics.observe("lockd.http.duration_ms", performance.now() - from, labels);
        const status = String(observed.status());
        metrics.count("lockd.http.requests", 1, { ...labels, lockd_http_status: status });
      };
      return outer === undefined ? counted() : outer.request(observed, counted);
    },
    async operation(observed, run) {
      try {
        await (outer?.operation(observed, run) ?? run());
      } catch (error) {
        // Codes come from the error registry, so they are few.
        if (error instanceof LockdApiError && error.code !== "use_http") {
          metrics.count("lockd.http.errors", 1, { lockd_error_code: error.code });
        }
        throw error;
      }
    },
  };
}

/** Counts and times store calls by verb; an `apply` is labelled with its outcome. */
export function meteredStoreCalls(metrics: LockdMetrics) {
  return async <T>({ verb }: { readonly verb: string }, run: () => Promise<T>): Promise<T> => {
    const operation = { lockd_storage_operation: verb };
    const from = performance.now();
    let result = "error";
    try {
      const response = await run();
      result = verb === "apply" ? (response as ApplyResult).kind : "success";
      if (result === "applied") result = "success";
      return response;
    } finally {
      metrics.observe("lockd.storage.duration_ms", performance.now() - from, operation);
      const labels = { ...operation, lockd_storage_result: result };
      metrics.count("lockd.storage.operations", 1, labels);
    }
  };
}
