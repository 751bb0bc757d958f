/**
 * The list of live servers. Another server is a member while it keeps announcing itself to this
 * one, and this server announces itself to every server that it knows of.
 */
import type * as api from "../../../../api/cluster.ts";
import { endpointList } from "../../../../api/endpoints.ts";
import { failure } from "../../../../api/errors.ts";
import { clusterCalls } from "../../../../api/operations/cluster.ts";
import { pause, within } from "../../../../ports/clock.ts";
import { fanOutDelayMs } from "../../ports/peers.ts";
import { callPeer, type NodeServices, type PeerAccess, reasonOf } from "./dependencies.ts";
import { Loop, Mutex } from "./loop.ts";
import type { Member } from "./owned-store.ts";

const sys = "tc.cluster.membership";

/** Servers that are notified of a leave concurrently. */
const leavesAtOnceMax = 16;

interface Lease extends Member {
  readonly updatedAtMs: number;
  /** By the monotonic clock. */
  readonly untilMs: number;
}

export interface MembershipHost {
  /** False for an entry of `--join` whose island has left or moved. */
  isInCluster(endpoint: string): boolean;
  /** The current `--join` list, and the last known endpoints of the other islands, however old. */
  islandEndpoints(): readonly string[];
  /** Called when the members, or `isComplete`, may have changed. */
  changed(): void;
  /** Called with each response to an announcement. */
  onResponse(endpoint: string, response: api.AnnounceResult): void;
  /** True while this server contacts no other, as its island has left the cluster for good. */
  isStandalone(): boolean;
}

type Dependencies = Pick<
  NodeServices,
  "clock" | "telemetry" | "self" | "join" | "leaseMs" | "ownership"
> &
  PeerAccess;

/** Modes: "member"; "leaving", which announces nothing and may be undone; "left". */
export class Membership {
  readonly loop: Loop;
  readonly #deps: Dependencies;
  readonly #identity: string;
  readonly #host: MembershipHost;
  readonly #leaseMs: number;
  readonly #leaveMutex = new Mutex();
  /** The other servers, by identity. */
  readonly #leases = new Map<string, Lease>();
  /**
   * The members that were stored when this server became the owner, until they respond or expire.
   */
  readonly #former = new Map<string, Lease>();
  /** By endpoint: the members that the server named in its last response. */
  readonly #responses = new Map<string, readonly string[]>();
  readonly #inFlight = new Map<string, Promise<void>>();
  /** The endpoints to which the last announcement failed, so that a failure is warned of once. */
  readonly #failing = new Set<string>();
  #mode: "member" | "leaving" | "left" = "member";
  #updatedAtMs: number;
  #roundAtMs = -Infinity;
  /** When discovery ends, after a start or a failover; undefined until its first round is over. */
  #discoveryUntilMs: number | undefined;

  constructor(deps: Dependencies, identity: string, host: MembershipHost) {
    this.#deps = deps;
    this.#identity = identity;
    this.#host = host;
    this.#leaseMs = Math.max(1_000, 3 * deps.leaseMs);
    this.#updatedAtMs = deps.clock.wallMs();
    this.loop = new Loop(deps, sys, async () => this.#step());
  }

  get hasLeft(): boolean {
    return this.#mode === "left";
  }

  /** True if there is nobody to announce this server to. */
  get isAlone(): boolean {
    return this.contacts().length === 0;
  }

  /**
   * False during discovery, while members that have responded have not announced themselves here.
   */
  get isComplete(): boolean {
    if (this.#discoveryUntilMs === undefined) return this.isAlone;
    if (this.#discoveryUntilMs <= this.#nowMs) return true;
    const { endpoints } = this.list();
    return [...this.#responses].every(
      ([one, named]) => !named.includes(one) || endpoints.includes(one),
    );
  }

  list(): api.Members {
    const own = { endpoint: this.#deps.self, updatedAtMs: this.#updatedAtMs };
    const live = [...(this.hasLeft ? [] : [own]), ...this.#live(this.#leases)];
    const times = live.map(({ updatedAtMs }) => updatedAtMs);
    return {
      endpoints: [...new Set(live.map(({ endpoint }) => endpoint))].sort(),
      updatedAtMs: times.length === 0 ? undefined : Math.max(...times),
    };
  }

  /** Handles an announcement; returns the Unix milliseconds at which that membership expires. */
  admit({ identity, endpoint }: Member): number {
    const { self, clock, telemetry, ended } = this.#deps;
    if (identity === this.#identity) {
      if (endpoint !== self) this.#warnOfSharedIdentity(endpoint);
      this.#updatedAtMs = clock.wallMs();
      if (this.hasLeft && !ended.aborted) this.#rejoin();
    } else {
      const isKnown = this.#live(this.#leases).some(
        (one) => one.identity === identity && one.endpoint === endpoint,
      );
      this.#leases.set(identity, this.#leaseOf({ identity, endpoint }));
      this.#former.delete(identity);
      if (!isKnown) {
        telemetry.info(sys, "tc.cluster.member.joined", { identity, endpoint });
        // An announcement in flight may have been sent before the other server could respond.
        void Promise.resolve(this.#inFlight.get(endpoint)).then(() => this.#announce(endpoint));
        this.#changed();
      }
    }
    return clock.wallMs() + this.#leaseMs;
  }

  /** Called when another server has left. */
  remove(identity: string): void {
    const { endpoint } = this.#leases.get(identity) ?? {};
    this.#former.delete(identity);
    this.#leases.delete(identity);
    if (endpoint !== undefined) {
      this.#responses.delete(endpoint);
      this.#deps.telemetry.info(sys, "tc.cluster.member.left", { identity, endpoint });
    }
    this.#changed();
  }

  /** Called for a server whose island has left for good, and which may be unable to say so. */
  removeAt(endpoint: string): void {
    const known = [...this.#leases.values(), ...this.#former.values()];
    for (const one of known) if (one.endpoint === endpoint) this.remove(one.identity);
  }

  /** Called when this server has become the owner of a store, with the members stored there. */
  onOwnership(members: readonly Member[]): void {
    for (const member of members) {
      const isNew = member.identity !== this.#identity && !this.#leases.has(member.identity);
      if (isNew) this.#former.set(member.identity, this.#leaseOf(member));
    }
    this.#startDiscovery();
  }

  /** Announces this server to all others; true if one of `--join` responded. Never rejects. */
  async round(): Promise<boolean> {
    const { join, clock } = this.#deps;
    const isDiscovering = this.#discoveryUntilMs === undefined;
    const contacts = this.contacts();
    this.#roundAtMs = this.#nowMs + this.#leaseMs / 3;
    this.#updatedAtMs = clock.wallMs();
    for (const known of [this.#responses, this.#failing]) {
      for (const one of known.keys()) if (!contacts.includes(one)) known.delete(one);
    }
    await Promise.all(contacts.map((endpoint) => this.#announce(endpoint)));
    if (isDiscovering) {
      // By then every other server has had a round of its own.
      this.#discoveryUntilMs = this.#nowMs + this.#leaseMs / 2;
      this.#host.changed();
    }
    return join.some((endpoint) => this.#responses.has(endpoint));
  }

  /**
   * Leaves the cluster, provided that all members can be notified. @throws tc_cluster_unavailable
   */
  leave(signal: AbortSignal | undefined): Promise<void> {
    return this.#leaveMutex.run(async () => {
      if (this.hasLeft) return;
      const { clock, fanOut, telemetry, ended } = this.#deps;
      const pending = new Map(this.#leaveRecipients().map((endpoint) => [endpoint, "no response"]));
      const over = new AbortController();
      const notifyAll = async (): Promise<void> => {
        for (let round = 0; round < fanOut.attempts && pending.size > 0; round += 1) {
          if (round > 0) await pause(clock, fanOutDelayMs(fanOut, round - 1), over.signal);
          await this.#notifyLeave(pending, over.signal);
        }
      };
      this.#mode = "leaving";
      await within(clock, this.#leaseMs, notifyAll(), signal);
      over.abort();
      if (pending.size > 0) {
        const error = [...pending].map(([endpoint, reason]) => `${endpoint}: ${reason}`).join("; ");
        telemetry.warn("tc.cluster.leave", "tc.cluster.leave.failed", { error });
        if (!this.hasLeft && !ended.aborted) this.#rejoin();
        throw failure("tc_cluster_unavailable", `still a member, as not all were told: ${error}`);
      }
      this.#mode = "left";
      telemetry.info("tc.cluster.leave", "tc.cluster.left");
      this.#host.changed();
    });
  }

  /** Leaves at once, and tries once to notify each member. Never rejects. */
  async depart(): Promise<void> {
    const pending = new Map(
      this.hasLeft ? [] : this.#leaveRecipients().map((endpoint) => [endpoint, ""]),
    );
    this.#mode = "left";
    await this.#notifyLeave(pending, this.#deps.ended);
  }

  /** Forgets all other servers, and is a member again: of a cluster without them. */
  startAfresh(): void {
    for (const known of [this.#leases, this.#former, this.#responses]) known.clear();
    this.#rejoin();
  }

  get #nowMs(): number {
    return this.#deps.clock.monotonicMs();
  }

  #step(): number {
    for (const leases of [this.#leases, this.#former]) {
      for (const { identity, endpoint, untilMs } of leases.values()) {
        if (untilMs > this.#nowMs) continue;
        leases.delete(identity);
        this.#deps.telemetry.warn(sys, "tc.cluster.member.expired", { identity, endpoint });
      }
    }
    if (this.#roundAtMs <= this.#nowMs) void this.round();
    this.#store();
    this.#host.changed();
    const ends = [...this.#leases.values()].map(({ untilMs }) => untilMs);
    return Math.min(this.#roundAtMs, ...ends) - this.#nowMs;
  }

  #store(): void {
    const { ownership, telemetry } = this.#deps;
    const members = [...this.#leases.values(), ...this.#former.values()]
      .map(({ identity, endpoint }) => ({ identity, endpoint }))
      .sort((a, b) => (a.identity < b.identity ? -1 : 1));
    ownership.store
      ?.change("members", () => members)
      .catch((error: unknown) => {
        telemetry.warn("tc.cluster.store", "tc.cluster.store.failed", { error: reasonOf(error) });
      });
  }

  #changed(): void {
    this.loop.wake();
    this.#host.changed();
  }

  #rejoin(): void {
    this.#mode = "member";
    this.#startDiscovery();
  }

  #startDiscovery(): void {
    this.#discoveryUntilMs = undefined;
    this.#roundAtMs = -Infinity;
    this.#changed();
  }

  #leaseOf({ identity, endpoint }: Member): Lease {
    const updatedAtMs = this.#deps.clock.wallMs();
    return { identity, endpoint, updatedAtMs, untilMs: this.#nowMs + this.#leaseMs };
  }

  #live(leases: ReadonlyMap<string, Lease>): readonly Lease[] {
    return [...leases.values()].filter(({ untilMs }) => untilMs > this.#nowMs);
  }

  /** Every other server that this one knows of, also those that are down. */
  contacts(): readonly string[] {
    if (this.#host.isStandalone()) return [];
    const known = [...this.#live(this.#leases), ...this.#live(this.#former)];
    return this.#others([
      ...known.map(({ endpoint }) => endpoint),
      ...this.#host.islandEndpoints(),
      ...[...this.#responses.values()].flat(),
    ]);
  }

  #leaveRecipients(): readonly string[] {
    if (this.#host.isStandalone()) return [];
    const join = this.#deps.join.filter((endpoint) => this.#host.isInCluster(endpoint));
    return this.#others([...join, ...this.list().endpoints, ...this.#responses.keys()]);
  }

  #others(endpoints: readonly string[]): readonly string[] {
    return [...new Set(endpoints)].filter((endpoint) => endpoint !== this.#deps.self).sort();
  }

  /** Never rejects. */
  #announce(endpoint: string): Promise<void> {
    const { self, ownership, telemetry, ended } = this.#deps;
    const isSilent = this.#mode !== "member" || this.#host.isStandalone();
    if (isSilent || endpoint === self) return Promise.resolve();
    const running = this.#inFlight.get(endpoint);
    if (running !== undefined) return running;
    const { island } = ownership.store ?? {};
    const own = { backendHash: island?.backendHash, storeId: island?.storeId() };
    const call = callPeer(this.#deps, endpoint, clusterCalls.announce, {
      selfEndpoint: self,
      ...own,
    })
      .then(
        (response) => {
          this.#onResponse(endpoint, endpointList(response.endpoints));
          this.#host.onResponse(endpoint, response);
        },
        (error: unknown) => {
          const level = this.#failing.has(endpoint) || ended.aborted ? "debug" : "warn";
          this.#failing.add(endpoint);
          this.#responses.delete(endpoint);
          telemetry[level](sys, "tc.cluster.announce.failed", { endpoint, error: reasonOf(error) });
        },
      )
      .finally(() => this.#inFlight.delete(endpoint));
    this.#inFlight.set(endpoint, call);
    return call;
  }

  #onResponse(endpoint: string, named: readonly string[]): void {
    const { self } = this.#deps;
    const known = this.contacts();
    // A server lists whoever has just announced itself, unless it takes the caller for itself.
    const wasListed = this.#responses.get(endpoint)?.includes(self) ?? true;
    if (wasListed && !named.includes(self)) this.#warnOfSharedIdentity(endpoint);
    this.#failing.delete(endpoint);
    this.#responses.set(endpoint, named);
    // Announce to newly named servers too, so that knowing one member is enough to find all.
    for (const other of named) if (!known.includes(other)) void this.#announce(other);
    // After a quick restart the other server still lists this one, and so does not announce itself
    // early. Its response counts as an announcement.
    const former = this.#live(this.#former).find((one) => one.endpoint === endpoint);
    if (former === undefined || !named.includes(endpoint)) return;
    this.#former.delete(former.identity);
    this.#leases.set(former.identity, this.#leaseOf(former));
    this.#changed();
  }

  #warnOfSharedIdentity(endpoint: string): void {
    const advice = "give each server its own bundle, and announce it by its --self";
    const fields = { identity: this.#identity, endpoint, advice };
    this.#deps.telemetry.warn(sys, "tc.cluster.identity.shared", fields);
  }

  /**
   * Removes the servers that were notified from `pending`, and records there why the others were
   * not.
   */
  async #notifyLeave(pending: Map<string, string>, signal: AbortSignal): Promise<void> {
    const queue = [...pending.keys()].values();
    const work = async (): Promise<void> => {
      for (const endpoint of queue) {
        // An announcement that arrives later would make this server a member again.
        await this.#inFlight.get(endpoint);
        if (signal.aborted) return;
        await callPeer(this.#deps, endpoint, clusterCalls.leave, { fanout: "1" }).then(
          () => pending.delete(endpoint),
          (error: unknown) => pending.set(endpoint, reasonOf(error)),
        );
      }
    };
    await Promise.all(Array.from({ length: leavesAtOnceMax }, work));
  }
}
