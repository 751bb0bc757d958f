/** Updates a server's state after a poll (a `Look`), a failed poll, or a batch of events. */
import type { OverviewLease } from "../../api/observation.ts";
import { leasesPerLook } from "../limits.ts";
import type { Happening, Look, LookRequest } from "../source/dashboard-source.ts";
import {
  changedServer,
  type DashboardEvent,
  type DashboardState,
  type QueueTally,
  type ServerState,
} from "./state.ts";

/** Events that can be scrolled through, for each server. */
const eventsKeptMax = 500;

/** Samples kept for a sparkline, one per poll. */
const rateSamplesMax = 32;

type EventOf<Kind extends DashboardEvent["kind"]> = DashboardEvent & { readonly kind: Kind };

export function afterLook(state: DashboardState, event: EventOf<"looked">): DashboardState {
  const { server: index, question, nowMs } = event;
  if (question !== questionOf(lookRequest(state, index))) return state;
  const look = wantedLook(state, event.look);
  const next = changedServer(state, index, (server) => ({
    ...server,
    phase: "live",
    look,
    lookAtMs: nowMs,
    failure: undefined,
    spans: leaseSpans(server.spans, look),
    rates: sampled(server.rates, look, nowMs - (server.lookAtMs ?? nowMs)),
    windows: stillThere(server, look),
  }));
  return { ...next, nowMs: Math.max(state.nowMs, nowMs) };
}

type Named = { readonly namespace?: string | undefined; readonly queue?: string | undefined };

/** An item that names no namespace or queue passes that filter. */
function isWanted({ namespaces, queues }: DashboardState, { namespace, queue }: Named): boolean {
  const isHere = (wanted: readonly string[], name: string | undefined): boolean =>
    wanted.length === 0 || name === undefined || wanted.includes(name);
  return isHere(namespaces, namespace) && isHere(queues, queue);
}

/** The server filters leases by namespace; queues and transactions are filtered here. */
function wantedLook(state: DashboardState, look: Look): Look {
  const queues = look.queues.filter((queue) => isWanted(state, queue));
  const transactions = look.transactions.filter(
    ({ participants }) =>
      participants.length === 0 || participants.some((one) => isWanted(state, one)),
  );
  return { ...look, queues, transactions };
}

/** Restricts the dashboard, including events already received, to these namespaces (empty: all). */
export function inNamespaces(before: DashboardState, namespaces: readonly string[]) {
  const state = { ...before, namespaces };
  const wanted = (events: readonly Happening[]) => events.filter((one) => isWanted(state, one));
  const servers = state.servers.map((server) => ({
    ...server,
    events: wanted(server.events),
    held: wanted(server.held),
  }));
  return { ...state, servers };
}

/** Goes back one page when the current page of leases has become empty. */
function stillThere({ windows }: ServerState, look: Look): ServerState["windows"] {
  return look.leases.length === 0 && windows.length > 1 ? windows.slice(0, -1) : windows;
}

export function afterLookFailure(
  state: DashboardState,
  { server: index, failure, nowMs }: EventOf<"lookFailed">,
): DashboardState {
  const phase = failure.code === "node_passive" ? "passive" : "lost";
  const next = changedServer(state, index, (server) => ({ ...server, phase, failure }));
  return { ...next, nowMs: Math.max(state.nowMs, nowMs) };
}

export function afterHappenings(
  state: DashboardState,
  { server: index, events: all, tally }: EventOf<"happened">,
): DashboardState {
  const events = all.filter((one) => isWanted(state, one));
  const list = state.paused ? "held" : "events";
  return changedServer(state, index, (server) => ({
    ...server,
    rates: counted(server.rates, tally),
    [list]: bounded(server[list], events),
  }));
}

/** Ends a pause and shows the events that were held back. */
export function resumed(state: DashboardState): DashboardState {
  const servers = state.servers.map((server) => ({
    ...server,
    events: bounded(server.events, server.held),
    held: [],
  }));
  return { ...state, paused: false, servers };
}

function bounded(before: readonly Happening[], more: readonly Happening[]): readonly Happening[] {
  if (more.length === 0) return before;
  return [...before, ...more].slice(-eventsKeptMax);
}

export function lookRequest(state: DashboardState, server: number): LookRequest {
  const windows = state.servers[server]?.windows ?? [];
  return {
    namespaces: state.namespaces,
    ...(state.queues.length > 0 && { queues: state.queues }),
    after: windows.at(-1)?.after,
    limit: leasesPerLook,
    order: state.order,
    filter: state.filters.keys.trim(),
  };
}

export function questionOf(request: LookRequest): string {
  return JSON.stringify(request);
}

export interface LeaseSpan {
  /** Estimated time from the grant or last renewal to the expiry. */
  readonly wholeMs: number;
  /** By the server's clock. */
  readonly endsAtMs: number;
  /** True once a renewal was seen or the server reported the TTL. */
  readonly isRenewed: boolean;
}

/** The default maximum TTL of a server; a lease that spans more has been renewed. */
const unrenewedMsMax = 30 * 60 * 1000;

/** An expiry that moves by no more than this is rounding, not a renewal. */
const jitterMs = 500;

/** Updates the estimated duration of each lease in a snapshot, and forgets all other leases. */
export function leaseSpans(
  before: ReadonlyMap<string, LeaseSpan>,
  look: Look,
): ReadonlyMap<string, LeaseSpan> {
  return new Map(
    look.leases.map((lease) => [
      lease.leaseId,
      leaseSpan(before.get(lease.leaseId), lease, look.nowUnixMs),
    ]),
  );
}

function leaseSpan(before: LeaseSpan | undefined, lease: OverviewLease, nowMs: number): LeaseSpan {
  const { remainingMs, acquiredAtUnix, ttlMs = 0 } = lease;
  const endsAtMs = nowMs + remainingMs;
  // Expiry times are stored in whole seconds, so the remaining time may exceed the TTL.
  if (ttlMs > 0) return { wholeMs: Math.max(ttlMs, remainingMs), endsAtMs, isRenewed: true };
  if (before === undefined) {
    const sinceGrant = endsAtMs - acquiredAtUnix * 1000;
    const wholeMs = sinceGrant > unrenewedMsMax ? remainingMs : Math.max(remainingMs, sinceGrant);
    return { wholeMs, endsAtMs, isRenewed: false };
  }
  if (endsAtMs - before.endsAtMs <= jitterMs) return { ...before, endsAtMs };
  // The first renewal replaces the guess; after that, the longest remaining time is closest.
  const wholeMs = before.isRenewed ? Math.max(before.wholeMs, remainingMs) : remainingMs;
  return { wholeMs, endsAtMs, isRenewed: true };
}

export interface QueueRates {
  /** Messages counted since the last poll. */
  readonly in: number;
  readonly out: number;
  /** Per second between the last two polls; undefined until there have been two. */
  readonly inRate: number | undefined;
  readonly outRate: number | undefined;
  /** Messages in and out per second, oldest first. */
  readonly samples: readonly number[];
}

const noRates: QueueRates = { in: 0, out: 0, inRate: undefined, outRate: undefined, samples: [] };

type RateMap = ReadonlyMap<string, QueueRates>;

export function queueId(queue: { readonly namespace: string; readonly queue: string }): string {
  return `${queue.namespace}/${queue.queue}`;
}

function counted(rates: RateMap, tally: ReadonlyMap<string, QueueTally>): RateMap {
  if (tally.size === 0) return rates;
  const next = new Map(rates);
  for (const [id, more] of tally) {
    const before = next.get(id) ?? noRates;
    next.set(id, { ...before, in: before.in + more.in, out: before.out + more.out });
  }
  return next;
}

/** Turns the counts since the last poll into rates, and forgets queues that are gone. */
function sampled(rates: RateMap, look: Look, sinceMs: number): RateMap {
  const next = look.queues.map((queue): [string, QueueRates] => {
    const id = queueId(queue);
    const before = rates.get(id) ?? noRates;
    if (sinceMs <= 0) return [id, before];
    const inRate = (before.in * 1000) / sinceMs;
    const outRate = (before.out * 1000) / sinceMs;
    const samples = [...before.samples, inRate + outRate].slice(-rateSamplesMax);
    return [id, { in: 0, out: 0, inRate, outRate, samples }];
  });
  return new Map(next);
}
