/** Fake lockds: deterministic, of any size, and failing on request. */
import { failure } from "../../../src/api/errors.ts";
import type { StatusResult } from "../../../src/api/lockd.ts";
import type { OverviewLease } from "../../../src/api/observation.ts";
import type { DeadLetter, QueueStats, QueueSummary } from "../../../src/api/queues.ts";
import type { TxnSummary } from "../../../src/api/transactions.ts";
import type {
  Action,
  DashboardSource,
  Detail,
  PollRequest,
  QueueName,
  Snapshot,
  StoreEvent,
  Subject,
} from "../../../src/tui/source/dashboard-source.ts";

/** 2026-11-27T12:00:00Z. */
export const sampleNowMs = 1_795_780_800_000;

const nowSeconds = sampleNowMs / 1000;

export function sampleLease(at: number, more: Partial<OverviewLease> = {}): OverviewLease {
  const number = String(at).padStart(6, "0");
  return {
    namespace: at % 3 === 0 ? "billing" : "default",
    key: at % 7 === 0 ? `reports/2026/quarterly/consolidated/${number}` : `order-${number}`,
    owner: `worker-${(at % 5) + 1}-${4_711 + (at % 5)}`,
    leaseId: `dc2n19irpqc3go${number}`,
    txnId: `dc2n19irpqc3gp${number}`,
    fencingToken: 1 + at * 3,
    acquiredAtUnix: nowSeconds - 20 - at,
    expiresAtUnix: nowSeconds + 2 + Math.ceil(at * 1.5),
    remainingMs: 2_000 + at * 1_500,
    waiters: at % 4 === 0 ? at % 9 : 0,
    version: at % 6,
    staged: at % 5 === 2,
    ...more,
  };
}

function sampleQueue(queue: string, counts: readonly number[], oldest?: number): QueueSummary {
  const [ready = 0, delayed = 0, inFlight = 0, dead = 0] = counts;
  const work = { workers: Math.max(1, inFlight / 2), ...(inFlight > 0 && { runningSeconds: 12 }) };
  return {
    namespace: "default",
    queue,
    ready,
    delayed,
    retrying: 0,
    inFlight,
    dead,
    oldestAgeSeconds: oldest,
    ...work,
  };
}

export const sampleQueues: readonly QueueSummary[] = [
  sampleQueue("emails", [1_204, 3, 8, 2], 95),
  sampleQueue("thumbnails", [0, 0, 64, 0]),
  sampleQueue("invoices-to-be-sent-at-the-end-of-the-month", [12, 480, 0, 0], 4_000),
  sampleQueue("webhooks", [250_000, 0, 16, 1_310], 90_061),
];

function sampleTransaction(at: number, more: Partial<TxnSummary>): TxnSummary {
  const participant = (key: string, applied: boolean) => ({
    namespace: "default",
    key,
    backendHash: "3f1c",
    applied,
  });
  return {
    txnId: `dc2n19irpqc3gq00000${at}`,
    state: "pending",
    participants: [participant("orders", false), participant(`stock-${at}`, at % 2 === 0)],
    createdAtUnix: nowSeconds - 12 - at * 60,
    updatedAtUnix: nowSeconds - 6,
    expiresAtUnix: nowSeconds + 45 - at * 30,
    tcTerm: 0,
    inDoubt: false,
    ...more,
  };
}

export const sampleTransactions: readonly TxnSummary[] = [
  sampleTransaction(0, {}),
  sampleTransaction(1, { state: "commit" }),
  sampleTransaction(2, { inDoubt: true }),
];

export function sampleEvents(count: number, from = 0): readonly StoreEvent[] {
  const kinds = ["lease_granted", "state_committed", "lease_released", "queue_enqueued"];
  return Array.from({ length: count }, (_, index): StoreEvent => {
    const at = from + index;
    const kind = kinds[at % kinds.length] ?? "";
    const lease = sampleLease(at);
    const common = { id: String(at), kind, atUnixMs: sampleNowMs - 60_000 + at * 700 };
    if (kind === "queue_enqueued") {
      const messageId = `0192f0c1-7c1e-7000-8000-${String(at).padStart(12, "0")}`;
      return { ...common, namespace: "default", queue: "emails", messageId };
    }
    const { namespace, key, owner, txnId, fencingToken } = lease;
    const version = kind === "state_committed" ? at : undefined;
    return { ...common, namespace, key, owner, txnId, fencingToken, version };
  });
}

export function sampleSnapshot(more: Partial<Snapshot> = {}): Snapshot {
  const leases = more.leases ?? Array.from({ length: 12 }, (_, at) => sampleLease(at));
  return {
    version: "1.2.3",
    mode: "server",
    store: "disk:///var/lib/lockd",
    uptimeMs: 3_725_000,
    draining: false,
    nowUnixMs: sampleNowMs,
    counts: {
      keysHeld: leases.length,
      keysMatching: leases.length,
      staged: leases.filter(({ staged }) => staged).length,
      liveLeases: leases.length + 88,
      waiters: leases.reduce((sum, { waiters = 0 }) => sum + waiters, 0),
    },
    complete: true,
    leases,
    cursor: undefined,
    queues: sampleQueues,
    moreQueues: false,
    transactions: sampleTransactions,
    moreTransactions: false,
    tc: { mode: "local" },
    qrfState: "disengaged",
    trouble: [],
    ...more,
  };
}

export function sampleStatus(at: number, owners: readonly string[] = []): StatusResult {
  const waiting = owners.map((owner, place) => {
    return { owner, sinceUnixMs: sampleNowMs - 19_000 + place * 1_000 };
  });
  const state = { stateEtag: undefined, updatedAtUnix: undefined, metadata: {} };
  return { ...sampleLease(at), ...state, held: true, waiters: owners.length, waiting };
}

export function sampleKeyDetail(name: string, lines?: readonly string[]): Detail {
  const state = { name, "text with \u001b[31mcolour": "\u0007" };
  const text = lines ?? JSON.stringify(state, undefined, 2).split("\n");
  const status = sampleStatus(1, ["anna", "bob\u001b[2J"]);
  return { kind: "key", status, state: { bytes: 74, remark: "", lines: text } };
}

/** A page whose lists are empty. */
export function sampleQueueDetail(summary: QueueSummary): Detail {
  const none = { items: [], looked: 0, cursor: undefined };
  const stats = { workers: summary.workers, waitingConsumers: 0 } as QueueStats;
  const failures = { groups: [], letters: 0, messages: 0 };
  return { kind: "queue", summary, stats, dead: none, live: none, damaged: [], failures };
}

export function sampleLetter(queue: string, at: number, cause: string): DeadLetter & QueueName {
  return {
    namespace: "default",
    queue,
    messageId: `0192f0c1-7c1e-7000-8000-00000000000${at}`,
    attempts: 5,
    failureAttempts: 5,
    maxAttempts: 5,
    attributes: {},
    correlationId: "",
    enqueuedAtUnix: nowSeconds - 900,
    diedAtUnix: nowSeconds - 300 + at,
    payloadContentType: "application/json",
    payloadBytes: 2,
    lastError: { reason: "max_attempts_exceeded", previous: { detail: cause } },
  };
}

export interface FakeSourceOptions {
  /** Keys held. */
  readonly keys?: number;
  /** Polls that succeed before all later ones fail. */
  readonly goodPolls?: number;
  readonly events?: number;
  readonly hasEvents?: boolean;
  /** Listing its queues fails. */
  readonly withoutQueues?: boolean;
}

export class FakeSource implements DashboardSource {
  readonly #options: FakeSourceOptions;
  polls = 0;
  readonly requests: PollRequest[] = [];
  readonly actions: Action[] = [];

  constructor(options: FakeSourceOptions = {}) {
    this.#options = options;
  }

  async poll(request: PollRequest): Promise<Snapshot> {
    this.polls += 1;
    this.requests.push(request);
    const { keys = 12, goodPolls = Number.POSITIVE_INFINITY } = this.#options;
    if (this.polls > goodPolls) throw failure("transport", "connect ECONNREFUSED 127.0.0.1:9341");
    const from = request.after === undefined ? 0 : Number(request.after);
    const to = Math.min(keys, from + request.limit);
    const leases = Array.from({ length: to - from }, (_, at) => sampleLease(from + at));
    const snapshot = sampleSnapshot({ leases, cursor: to < keys ? String(to) : undefined });
    const counts = {
      ...snapshot.counts,
      keysHeld: keys,
      keysMatching: keys,
      staged: 2,
      waiters: 4,
    };
    const awaited = [sampleStatus(4, ["anna", "bob", "carl", "dora"])];
    const letters = [sampleLetter("emails", 1, "552 the mailbox of anna is full")];
    const whole = { ...snapshot, awaited, letters, counts };
    if (this.#options.withoutQueues !== true) return whole;
    const detail = "the store is busy; try again";
    const trouble = [{ part: "queues", code: "store_unavailable", detail }] as const;
    return { ...whole, queues: [], trouble };
  }

  async follow(_: unknown, signal: AbortSignal): Promise<AsyncIterable<StoreEvent> | undefined> {
    const { events = 0, hasEvents = true } = this.#options;
    return hasEvents ? emit(events, signal) : undefined;
  }

  async detail(subject: Subject): Promise<Detail> {
    if (subject.kind === "transaction") return { kind: "unexplained", isForbidden: true };
    if (subject.kind === "queue") return sampleQueueDetail(sampleQueues[0] as QueueSummary);
    return sampleKeyDetail(subject.kind === "key" ? subject.key : "");
  }

  async act(action: Action): Promise<string> {
    this.actions.push(action);
    return `${action.kind} done`;
  }
}

async function* emit(count: number, signal: AbortSignal): AsyncIterable<StoreEvent> {
  yield* sampleEvents(count);
  await new Promise<void>((resolve) => {
    if (signal.aborted) resolve();
    signal.addEventListener("abort", () => resolve(), { once: true });
  });
}
