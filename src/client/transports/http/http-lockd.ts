import type {
  Attachments,
  RetrieveAttachmentRequest,
  RetrievedAttachment,
} from "../../../api/attachments.ts";
import type { Backups } from "../../../api/backups.ts";
import type { Cluster } from "../../../api/cluster.ts";
import { LockdApiError, LockdProtocolError } from "../../../api/errors.ts";
import type { Islands } from "../../../api/islands.ts";
import type {
  AcquireResult,
  DescribeResult,
  Lockd,
  MutateCounters,
  StateResult,
  StatusResult,
} from "../../../api/lockd.ts";
import type { HaStatus, Observation } from "../../../api/observation.ts";
import { attachmentCalls } from "../../../api/operations/attachments.ts";
import { backupCalls } from "../../../api/operations/backups.ts";
import { clusterCalls } from "../../../api/operations/cluster.ts";
import { rowsOf } from "../../../api/operations/fields.ts";
import { islandCalls } from "../../../api/operations/islands.ts";
import { keyCalls, mutateCounters } from "../../../api/operations/keys.ts";
import { carried } from "../../../api/operations/operation.ts";
import { carriedTransactions } from "../../../api/operations/transactions.ts";
import type { Queries } from "../../../api/queries.ts";
import type { Transactions } from "../../../api/transactions.ts";
import type { TransportCall } from "../../../api/transport-call.ts";
import { isRepeatableMutate } from "../../../lql/mutation/repeatable.ts";
import { withIdempotencyKey } from "../../retry/repeats.ts";
import type { HttpAnswer } from "./exchange.ts";
import { httpObservation } from "./http-observation.ts";
import type { HttpLockdOptions } from "./http-options.ts";
import { httpQueries } from "./http-queries.ts";
import { type HttpQueues, httpQueues } from "./http-queues.ts";
import { HttpTransport, haProbe, renewalProbe } from "./http-transport.ts";
import { OutgoingBody } from "./outgoing-body.ts";
import { collectedStateBytesMax, jsonAnswerBytesMax } from "./outgoing-call.ts";
import {
  type AnswerHeaders,
  headerDecimal,
  headerText,
  readAnswer,
  readMembers,
  smallBody,
} from "./read-response.ts";
import { acquireWaiting } from "./retry.ts";

/** A lease that is found again later than this after its acquire began is renewed. */
const freshMsMax = 1_000;

/**
 * lockd over HTTP. An acquire whose wait times out rejects with code `waiting`.
 *
 * @example const lockd = new HttpLockd({ endpoints: "unix:///run/lockd.sock" });
 */
export class HttpLockd implements Lockd {
  readonly queues: HttpQueues;
  readonly attachments: Attachments;
  readonly transactions: Transactions;
  readonly cluster: Cluster;
  readonly islands: Islands;
  readonly observation: Observation;
  readonly queries: Queries;
  readonly backups: Backups;
  readonly #carrier: HttpTransport;

  /** Makes no request. @throws LockdConfigError */
  constructor(options: HttpLockdOptions) {
    this.#carrier = new HttpTransport(options);
    this.observation = httpObservation(this.#carrier);
    this.queues = httpQueues(this.#carrier);
    this.attachments = httpAttachments(this.#carrier);
    this.queries = httpQueries(this.#carrier);
    this.backups = httpBackups(this.#carrier);
    this.transactions = carriedTransactions(this.#carrier.carry);
    this.cluster = carried(clusterCalls, this.#carrier.carry);
    this.islands = carried(islandCalls, this.#carrier.carry);
  }

  readonly acquire: Lockd["acquire"] = async (given, call: TransportCall = {}) => {
    const { options, closing, longPolls } = this.#carrier;
    const request = options.isStoresOwn ? given : withIdempotencyKey(given);
    const { blockSeconds, idempotencyKey } = request;
    // A blank key is sent too, so that the server rejects it instead of running without one.
    const headers = idempotencyKey?.trim() === "" ? ["x-idempotency-key", ""] : [];
    const progress = this.#carrier.begin(call, blockSeconds === -1 ? undefined : closing);
    const backoff = { ...options.backoff, ...call.backoff };
    let isGivenUp = false;
    // A repeated request may get the same lease, and a release would decide a transaction.
    const unwanted = (grant: Record<string, unknown>): void => {
      const mayBeRepeated = given.idempotencyKey || (idempotencyKey && !isGivenUp);
      if (!mayBeRepeated && !request.txnId) this.#giveBack(grant);
    };
    const began = options.clock.monotonicMs();
    const attempt = (seconds = 0) =>
      this.#carrier.send(
        keyCalls.acquire,
        { ...request, blockSeconds: seconds },
        {
          progress,
          headers,
          unwanted,
          waits: seconds >= 0,
          read: acquireResult,
          tryLimitMs: acquireLimitMs(seconds, options.httpTimeoutMs),
          collectBytesMax: jsonAnswerBytesMax + collectedStateBytesMax,
        },
      );
    try {
      const lease = await acquireWaiting(options, backoff, { progress, blockSeconds }, (seconds) =>
        longPolls.wait({ progress, seconds, waitsFor: "lease" }, attempt),
      );
      const isFound = lease.replayed === true && progress.lostAnswers > 0;
      if (!isFound || options.clock.monotonicMs() - began < freshMsMax) return lease;
      // It has been running since its answer was lost, and callers count its time from now.
      const { ttlSeconds, exact } = request;
      return { ...lease, ...(await this.keepAlive({ ...lease, ttlSeconds, exact }, call)) };
    } catch (error) {
      isGivenUp = true;
      throw error;
    }
  };

  /** A lease that was on its way when its acquire was given up. If this fails, it expires. */
  #giveBack(grant: Record<string, unknown>): void {
    const release = async () => await this.release(readMembers(keyCalls.acquire.answer, grant));
    release().catch(() => {});
  }

  readonly keepAlive: Lockd["keepAlive"] = (request, call) =>
    this.#carrier.call(keyCalls.keepAlive, request, call, {
      tryLimitMs: this.#carrier.options.keepAliveTimeoutMs,
    });

  readonly release: Lockd["release"] = (request, call) =>
    this.#carrier.call(keyCalls.release, request, call, {
      read: (answer) => {
        const result = readAnswer(keyCalls.release.answer, answer);
        if (result.released) return result;
        throw new LockdProtocolError("protocol", "the server answered released: false");
      },
    });

  readonly get: Lockd["get"] = (request, call) =>
    this.#carrier.call(keyCalls.get, request, call, {
      read: stateResult,
      collectBytesMax: collectedStateBytesMax,
      mayStream: true,
    });

  /** Repeated after a lost answer when the body can be read again (bytes, `ReplayableBody`). */
  readonly update: Lockd["update"] = (request, state, call) => {
    const body = new OutgoingBody(state);
    return this.#carrier.call(keyCalls.update, request, call, {
      body,
      repeatable: body.replayable,
    });
  };

  /** Repeated after a lost answer only when it cannot apply twice. */
  readonly mutate: Lockd["mutate"] = (request, call) =>
    this.#carrier.call(keyCalls.mutate, request, call, {
      repeatable: isRepeatableMutate(request),
      read: (answer) => ({
        ...readAnswer(keyCalls.mutate.answer, answer, request),
        counters: countersIn(answer.headers),
      }),
    });

  readonly remove: Lockd["remove"] = (request, call) =>
    this.#carrier.call(keyCalls.remove, request, call);

  readonly updateMetadata: Lockd["updateMetadata"] = (request, call) =>
    this.#carrier.call(keyCalls.updateMetadata, request, call);

  readonly describe: Lockd["describe"] = (request, call) =>
    this.#carrier.call(keyCalls.describe, request, call);

  /** Falls back to describe if the server has no status endpoint. */
  readonly status: Lockd["status"] = async (request, call) => {
    const progress = this.#carrier.begin(call);
    try {
      return await this.#carrier.call(keyCalls.status, request, call, { progress });
    } catch (error) {
      const unknownPath = error instanceof LockdApiError && error.status === 404;
      if (!unknownPath) throw error;
    }
    const description = await this.#carrier.call(keyCalls.describe, request, call, { progress });
    return statusOfDescription(description, this.#carrier.options.clock.wallMs());
  };

  /** Resolves if a lockd that takes calls answers in time. @throws as any call */
  ready(call: TransportCall): Promise<void> {
    return this.#carrier.ready(call);
  }

  /** Like `ready`, with the number of a frame that the owner of a shared log has just written. */
  renewedFrame(call: TransportCall): Promise<number | undefined> {
    const read = (answer: HttpAnswer): number | undefined =>
      smallBody(answer).byteLength === 0 ? undefined : readAnswer(haProbe.answer, answer).frame;
    return this.#carrier.call(renewalProbe, {}, call, { read });
  }

  /** Who owns the server's store; a standby answers too. @throws as any call */
  haStatus(call?: TransportCall): Promise<HaStatus> {
    return this.#carrier.call(haProbe, {}, call);
  }

  /** Ends waiting acquires, gives other calls `closeTimeoutMs` to finish, then aborts them. */
  close(): Promise<void> {
    return this.#carrier.close();
  }
}

/** The timeout of an acquire is its wait plus the ordinary request timeout. */
function acquireLimitMs(blockSeconds: number, httpTimeoutMs: number): number | undefined {
  if (blockSeconds === -1) return httpTimeoutMs;
  return blockSeconds <= 0 ? undefined : Math.ceil(blockSeconds) * 1_000 + httpTimeoutMs;
}

/** Parses a grant, splitting off the state if the server appended it to the JSON. */
function acquireResult(answer: HttpAnswer): AcquireResult {
  const bytes = smallBody(answer);
  const returned = headerText(answer.headers, "x-lockd-returned-state");
  const exists = returned !== undefined && returned !== "none";
  const size = exists ? (headerDecimal(answer.headers, "x-lockd-returned-state") ?? 0) : 0;
  if (size > bytes.byteLength) {
    throw new LockdProtocolError("protocol", "the returned state is longer than the answer");
  }
  const end = bytes.byteLength - size;
  const lease = readAnswer(keyCalls.acquire.answer, { ...answer, body: bytes.subarray(0, end) });
  if (returned === undefined) return { ...lease, state: undefined };
  const { fencingToken } = lease;
  const [version, etag] = exists ? [lease.version, lease.stateEtag ?? ""] : [0, ""];
  const body = bytes.subarray(end);
  return { ...lease, state: { exists, version, etag, size, body, fencingToken } };
}

function stateResult({ status, headers, body }: HttpAnswer): StateResult {
  const fencingToken = headerDecimal(headers, "x-fencing-token");
  if (status === 204) {
    const nothing = new Uint8Array(0);
    return { exists: false, version: 0, etag: "", size: 0, body: nothing, fencingToken };
  }
  const etag = headerText(headers, "etag")?.replace(/^(W\/)?"?|"$/g, "");
  const version = headerDecimal(headers, "x-key-version");
  if (etag === undefined || version === undefined) {
    throw new LockdProtocolError("protocol", "the answer carries a state without etag or version");
  }
  const size =
    body instanceof Uint8Array ? body.byteLength : (headerDecimal(headers, "content-length") ?? -1);
  return { exists: true, version, etag, size, body, fencingToken };
}

function countersIn(headers: AnswerHeaders): MutateCounters {
  const counters = rowsOf(mutateCounters).map(({ name, wire }) => {
    return [name, headerDecimal(headers, `x-lockd-mutate-${wire.replaceAll("_", "-")}`) ?? 0];
  });
  return Object.fromEntries(counters);
}

/** The best status that describe can give, for servers without a status endpoint. */
function statusOfDescription(description: DescribeResult, wallMs: number): StatusResult {
  const { leaseId, expiresAtUnix } = description;
  const remainingMs = expiresAtUnix === undefined ? 0 : expiresAtUnix * 1_000 - wallMs;
  const held = leaseId !== undefined && remainingMs > 0;
  return {
    ...description,
    held,
    remainingMs: held ? Math.round(remainingMs) : undefined,
    fencingToken: 0,
    txnId: undefined,
    staged: false,
    acquiredAtUnix: undefined,
    waiters: undefined,
  };
}

/** Attachments over HTTP; bodies are streamed both ways and never kept. */
function httpAttachments(carrier: HttpTransport): Attachments {
  const { attach, retrieve } = attachmentCalls;
  return {
    ...carried(attachmentCalls, carrier.carry),
    /** Fails over to another endpoint only if the body can still be sent from its start. */
    attach: async (request, content, call) => {
      const body = new OutgoingBody(content);
      return await carrier.call(attach, request, call, { body, repeatable: body.replayable });
    },
    retrieve: (request, call) =>
      carrier.call(retrieve, request, call, {
        mayStream: true,
        collectBytesMax: collectedStateBytesMax,
        read: (answer) => retrieved(answer, request),
      }),
  };
}

function retrieved(
  { headers, body }: HttpAnswer,
  request: RetrieveAttachmentRequest,
): RetrievedAttachment {
  const collected = body instanceof Uint8Array ? body.byteLength : undefined;
  const length = headerDecimal(headers, "content-length") ?? collected ?? -1;
  // The name is UTF-8, but HTTP libraries decode headers as Latin-1.
  const sentName = Buffer.from(headerText(headers, "x-attachment-name") ?? "", "latin1");
  const attachment = {
    id: headerText(headers, "x-attachment-id") ?? request.id ?? "",
    // Prefer the requested name: in the header, control characters were replaced.
    name: request.name?.trim() || sentName.toString("utf8"),
    size: headerDecimal(headers, "x-attachment-size") ?? length,
    sha256: headerText(headers, "x-attachment-sha256"),
    contentType: headerText(headers, "content-type") ?? "",
    createdAtUnix: headerDecimal(headers, "x-attachment-created-at") ?? 0,
    updatedAtUnix: headerDecimal(headers, "x-attachment-updated-at") ?? 0,
  };
  return { attachment, body };
}

function httpBackups(carrier: HttpTransport): Backups {
  return {
    save: async (request, call) =>
      await carrier.send(backupCalls.save, request, {
        progress: carrier.begin(call, carrier.closing),
        mayStream: "always",
        read: ({ body }) => {
          if (!(body instanceof Uint8Array)) return body;
          throw new LockdProtocolError("protocol", "the answer is not a backup");
        },
      }),
    /** Never retried: a restore whose response was lost may have begun. */
    restore: async (request, backup, call) =>
      await carrier.call(backupCalls.restore, request, call, { body: new OutgoingBody(backup) }),
  };
}
