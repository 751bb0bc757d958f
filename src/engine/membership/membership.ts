/**
 * The list of live servers. Another server is a member while it keeps announcing itself to this
 * one, and this server announces itself to every server that it knows of.
 */
import type * as api from "../../api/cluster.ts";
import { endpointList } from "../../api/endpoints.ts";
import { failure } from "../../api/errors.ts";
import { clusterCalls } from "../../api/operations/cluster.ts";
import { pause, within } from "../ports/clock.ts";
import { fanOutDelayMs } from "../ports/peers.ts";
import type { Member } from "./kept.ts";
import { Loop, Turns } from "./loop.ts";
import { callPeer, type NodeParts, reasonOf } from "./node-parts.ts";

const sys = "tc.cluster.membership";

/** Servers that are notified of a leave concurrently. */
const leavesAtOnceMax = 16;

interface Lease extends Member {
  readonly updatedAtMs: number;
  /** By the monotonic clock. */
  readonly untilMs: number;
}

export interface Surroundings {
  /** The last known endpoints of the other islands, however old. */
  islandEndpoints(): readonly string[];
  /** Called when the members, or `isComplete`, may have changed. */
  changed(): void;
}

/** Modes: "member"; "leaving", which announces nothing and may be undone; "left". */
export class Membership {
  readonly loop: Loop;
  readonly #parts: NodeParts;
  readonly #identity: string;
  readonly #around: Surroundings;
  readonly #leaseMs: number;
  readonly #leaves = new Turns();
  /** The other servers, by identity. */
  readonly #leases = new Map<string, Lease>();
  /**
   * The members that were stored when this server became the owner, until they respond or expire.
   */
  readonly #former = new Map<string, Lease>();
  /** By endpoint: the members that the server named in its last response. */
  readonly #answers = new Map<string, readonly string[]>();
  readonly #underWay = new Map<string, Promise<void>>();
  /** The endpoints to which the last announcement failed, so that a failure is warned of once. */
  readonly #silent = new Set<string>();
  #mode: "member" | "leaving" | "left" = "member";
  #updatedAtMs: number;
  #roundAtMs = -Infinity;
  /** When discovery ends, after a start or a failover; undefined until its first round is over. */
  #searchUntilMs: number | undefined;

  constructor(parts: NodeParts, identity: string, around: Surroundings) {
    this.#parts = parts;
    this.#identity = identity;
    this.#around = around;
    this.#leaseMs = Math.max(1_000, 3 * parts.leaseMs);
    this.#updatedAtMs = parts.clock.wallMs();
    this.loop = new Loop(parts, sys, async () => this.#step());
  }

  get hasLeft(): boolean {
    return this.#mode === "left";
  }

  /** True if there is nobody to announce this server to. */
  get isAlone(): boolean {
    return this.#contacts().length === 0;
  }

  /**
   * False during discovery, while members that have responded have not announced themselves here.
   */
  get isComplete(): boolean {
    if (this.#searchUntilMs === undefined) return this.isAlone;
    if (this.#searchUntilMs <= this.#nowMs) return true;
    const { endpoints } = this.list();
    return [...this.#answers].every(
      ([one, named]) => !named.includes(one) || endpoints.includes(one),
    );
  }

  list(): api.Members {
    const own = { endpoint: this.#parts.self, updatedAtMs: this.#updatedAtMs };
    const live = [...(this.hasLeft ? [] : [own]), ...this.#live(this.#leases)];
    const times = live.map(({ updatedAtMs }) => updatedAtMs);
    return {
      endpoints: [...new Set(live.map(({ endpoint }) => endpoint))].sort(),
      updatedAtMs: times.length === 0 ? undefined : Math.max(...times),
    };
  }

  /** Handles an announcement; returns the Unix milliseconds at which that membership expires. */
  admit({ identity, endpoint }: Member): number {
    const { self, clock, telemetry, ended } = this.#parts;
    if (identity === this.#identity) {
      if (endpoint !== self) this.#warnOfTwin(endpoint);
      this.#updatedAtMs = clock.wallMs();
      if (this.hasLeft && !ended.aborted) this.#return();
    } else {
      const isKnown = this.#live(this.#leases).some(
        (one) => one.identity === identity && one.endpoint === endpoint,
      );
      this.#leases.set(identity, this.#leaseOf({ identity, endpoint }));
      this.#former.delete(identity);
      if (!isKnown) {
        telemetry.info(sys, "tc.cluster.member.joined", { identity, endpoint });
        // An announcement in flight may have been sent before the other server could respond.
        void Promise.resolve(this.#underWay.get(endpoint)).then(() => this.#announce(endpoint));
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
      this.#answers.delete(endpoint);
      this.#parts.telemetry.info(sys, "tc.cluster.member.left", { identity, endpoint });
    }
    this.#changed();
  }

  /** Called when this server has become the owner of a store, with the members stored there. */
  begin(members: readonly Member[]): void {
    for (const member of members) {
      const isNew = member.identity !== this.#identity && !this.#leases.has(member.identity);
      if (isNew) this.#former.set(member.identity, this.#leaseOf(member));
    }
    this.#search();
  }

  /** Announces this server to all others; true if one of `--join` responded. Never rejects. */
  async round(): Promise<boolean> {
    const { join, clock } = this.#parts;
    const isSearching = this.#searchUntilMs === undefined;
    const contacts = this.#contacts();
    this.#roundAtMs = this.#nowMs + this.#leaseMs / 3;
    this.#updatedAtMs = clock.wallMs();
    for (const known of [this.#answers, this.#silent]) {
      for (const one of known.keys()) if (!contacts.includes(one)) known.delete(one);
    }
    await Promise.all(contacts.map((endpoint) => this.#announce(endpoint)));
    if (isSearching) {
      // By then every other server has had a round of its own.
      this.#searchUntilMs = this.#nowMs + this.#leaseMs / 2;
      this.#around.changed();
    }
    return join.some((endpoint) => this.#answers.has(endpoint));
  }

  /**
   * Leaves the cluster, provided that all members can be notified. @throws tc_cluster_unavailable
   */
  leave(signal: AbortSignal | undefined): Promise<void> {
    return this.#leaves.take(async () => {
      if (this.hasLeft) return;
      const { clock, fanOut, telemetry, ended } = this.#parts;
      const untold = new Map(this.#toTell().map((endpoint) => [endpoint, "no answer"]));
      const over = new AbortController();
      const tellAll = async (): Promise<void> => {
        for (let round = 0; round < fanOut.attempts && untold.size > 0; round += 1) {
          if (round > 0) await pause(clock, fanOutDelayMs(fanOut, round - 1), over.signal);
          await this.#tell(untold, over.signal);
        }
      };
      this.#mode = "leaving";
      await within(clock, this.#leaseMs, tellAll(), signal);
      over.abort();
      if (untold.size > 0) {
        const error = [...untold].map(([endpoint, reason]) => `${endpoint}: ${reason}`).join("; ");
        telemetry.warn("tc.cluster.leave", "tc.cluster.leave.failed", { error });
        if (!this.hasLeft && !ended.aborted) this.#return();
        throw failure("tc_cluster_unavailable", `still a member, as not all were told: ${error}`);
      }
      this.#mode = "left";
      telemetry.info("tc.cluster.leave", "tc.cluster.left");
      this.#around.changed();
    });
  }

  /** Leaves at once, and tries once to notify each member. Never rejects. */
  async depart(): Promise<void> {
    const untold = new Map(this.hasLeft ? [] : this.#toTell().map((endpoint) => [endpoint, ""]));
    this.#mode = "left";
    await this.#tell(untold, this.#parts.ended);
  }

  get #nowMs(): number {
    return this.#parts.clock.monotonicMs();
  }

  #step(): number {
    for (const leases of [this.#leases, this.#former]) {
      for (const { identity, endpoint, untilMs } of leases.values()) {
        if (untilMs > this.#nowMs) continue;
        leases.delete(identity);
        this.#parts.telemetry.warn(sys, "tc.cluster.member.expired", { identity, endpoint });
      }
    }
    if (this.#roundAtMs <= this.#nowMs) void this.round();
    this.#store();
    this.#around.changed();
    const ends = [...this.#leases.values()].map(({ untilMs }) => untilMs);
    return Math.min(this.#roundAtMs, ...ends) - this.#nowMs;
  }

  #store(): void {
    const { kept, telemetry } = this.#parts;
    const members = [...this.#leases.values(), ...this.#former.values()]
      .map(({ identity, endpoint }) => ({ identity, endpoint }))
      .sort((a, b) => (a.identity < b.identity ? -1 : 1));
    kept.store
      ?.change("members", () => members)
      .catch((error: unknown) => {
        telemetry.warn("tc.cluster.store", "tc.cluster.store.failed", { error: reasonOf(error) });
      });
  }

  #changed(): void {
    this.loop.wake();
    this.#around.changed();
  }

  #return(): void {
    this.#mode = "member";
    this.#search();
  }

  #search(): void {
    this.#searchUntilMs = undefined;
    this.#roundAtMs = -Infinity;
    this.#changed();
  }

  #leaseOf({ identity, endpoint }: Member): Lease {
    const updatedAtMs = this.#parts.clock.wallMs();
    return { identity, endpoint, updatedAtMs, untilMs: this.#nowMs + this.#leaseMs };
  }

  #live(leases: ReadonlyMap<string, Lease>): readonly Lease[] {
    return [...leases.values()].filter(({ untilMs }) => untilMs > this.#nowMs);
  }

  #contacts(): readonly string[] {
    const known = [...this.#live(this.#leases), ...this.#live(this.#former)];
    return this.#others([
      ...this.#parts.join,
      ...known.map(({ endpoint }) => endpoint),
      ...this.#around.islandEndpoints(),
      ...[...this.#answers.values()].flat(),
    ]);
  }

  #toTell(): readonly string[] {
    return this.#others([...this.#parts.join, ...this.list().endpoints, ...this.#answers.keys()]);
  }

  #others(endpoints: readonly string[]): readonly string[] {
    return [...new Set(endpoints)].filter((endpoint) => endpoint !== this.#parts.self).sort();
  }

  /** Never rejects. */
  #announce(endpoint: string): Promise<void> {
    const { self, kept, telemetry, ended } = this.#parts;
    if (this.#mode !== "member" || endpoint === self) return Promise.resolve();
    const running = this.#underWay.get(endpoint);
    if (running !== undefined) return running;
    const { island } = kept.store ?? {};
    const own = { backendHash: island?.backendHash, storeId: island?.storeId() };
    const call = callPeer(this.#parts, endpoint, clusterCalls.announce, {
      selfEndpoint: self,
      ...own,
    })
      .then(
        ({ endpoints }) => this.#answered(endpoint, endpointList(endpoints)),
        (error: unknown) => {
          const level = this.#silent.has(endpoint) || ended.aborted ? "debug" : "warn";
          this.#silent.add(endpoint);
          this.#answers.delete(endpoint);
          telemetry[level](sys, "tc.cluster.announce.failed", { endpoint, error: reasonOf(error) });
        },
      )
      .finally(() => this.#underWay.delete(endpoint));
    this.#underWay.set(endpoint, call);
    return call;
  }

  #answered(endpoint: string, named: readonly string[]): void {
    const { self } = this.#parts;
    const known = this.#contacts();
    // A server lists whoever has just announced itself, unless it takes the caller for itself.
    const wasListed = this.#answers.get(endpoint)?.includes(self) ?? true;
    if (wasListed && !named.includes(self)) this.#warnOfTwin(endpoint);
    this.#silent.delete(endpoint);
    this.#answers.set(endpoint, named);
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

  #warnOfTwin(endpoint: string): void {
    const advice = "give each server its own bundle, and announce it by its --self";
    const fields = { identity: this.#identity, endpoint, advice };
    this.#parts.telemetry.warn(sys, "tc.cluster.identity.shared", fields);
  }

  /**
   * Removes the servers that were notified from `pending`, and records there why the others were
   * not.
   */
  async #tell(untold: Map<string, string>, signal: AbortSignal): Promise<void> {
    const line = [...untold.keys()].values();
    const work = async (): Promise<void> => {
      for (const endpoint of line) {
        // An announcement that arrives later would make this server a member again.
        await this.#underWay.get(endpoint);
        if (signal.aborted) return;
        await callPeer(this.#parts, endpoint, clusterCalls.leave, { fanout: "1" }).then(
          () => untold.delete(endpoint),
          (error: unknown) => untold.set(endpoint, reasonOf(error)),
        );
      }
    };
    await Promise.all(Array.from({ length: leavesAtOnceMax }, work));
  }
}
