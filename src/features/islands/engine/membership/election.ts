/**
 * The candidate's side of the leader election. A server leads while a majority of the live members,
 * itself included, has granted it a lease, counted from before it asked.
 *
 * The leader is only the server to which islands send their requests; Paxos decides the outcomes.
 * The majority is one of the members that are live, so a long partition has a leader on each side,
 * which does no harm.
 */
import type * as api from "../../../../api/cluster.ts";
import { LockdApiError } from "../../../../api/errors.ts";
import { clusterCalls } from "../../../../api/operations/cluster.ts";
import type { PlainOperation } from "../../../../api/operations/operation.ts";
import { majorityOf } from "../../api/island-health.ts";
import type { Leader } from "../../ports/peers.ts";
import { callPeer, type NodeServices, type PeerAccess, reasonOf } from "./dependencies.ts";
import { Grantor } from "./grantor.ts";
import { Loop } from "./loop.ts";

/**
 * Staggers the first candidacies, so that servers do not split the vote after losing their leader.
 */
const skewMsMax = 500;
const backoffMs = { first: 500, most: 3_000 };
/** Milliseconds between checks by a server that cannot be a candidate. */
const idleMs = 1_000;

export interface Electorate {
  /** Sorted. Includes this server, or is empty: then the election is off. */
  peers(): readonly string[];
  /** False while more servers are expected to announce themselves. */
  isComplete(): boolean;
  /** Called when the leader may have changed. */
  changed(): void;
}

interface Leadership {
  readonly term: number;
  readonly untilMs: number;
  /** The members that were asked in the last round. */
  readonly peers: readonly string[];
  readonly renewAtMs: number;
}

type Dependencies = Pick<
  NodeServices,
  "clock" | "random" | "telemetry" | "self" | "leaseMs" | "hooks" | "ownership"
> &
  PeerAccess;

export class Election {
  readonly grantor: Grantor;
  readonly loop: Loop;
  readonly #deps: Dependencies;
  readonly #id: string;
  readonly #electorate: Electorate;
  /** The requests in flight, by endpoint; a release must not overtake them. */
  readonly #requests = new Map<string, Promise<unknown>>();
  #lead: Leadership | undefined;
  /** When to be a candidate next; undefined until the first, staggered attempt is scheduled. */
  #nextCandidacy:
    | { readonly atMs: number; readonly backoffMs: number; readonly among: string }
    | undefined;
  #storedTerm = 0;

  constructor(deps: Dependencies, id: string, electorate: Electorate) {
    this.#deps = deps;
    this.#id = id;
    this.#electorate = electorate;
    this.loop = new Loop(deps, "tc.leader", () => this.#step().finally(electorate.changed));
    this.grantor = new Grantor(deps, () => {
      this.loop.wake();
      electorate.changed();
    });
  }

  liveLeader(): Leader | undefined {
    if (this.#electorate.peers().length === 0) return undefined;
    const { leaderId, leaderEndpoint: endpoint, term = 0, expiresAtMs = 0 } = this.info();
    const isSelf = leaderId === this.#id;
    if (endpoint === undefined || (!isSelf && this.grantor.remainingMs === 0)) return undefined;
    return { endpoint, term, expiresAtMs, isSelf };
  }

  /**
   * The current leader. Names this server only while it leads, whatever it has granted to itself.
   */
  info(): api.LeaderInfo {
    const lead = this.#lead;
    if (lead !== undefined && lead.untilMs > this.#nowMs && this.#isEligible) {
      const expiresAtMs = this.grantor.wallMsOf(lead.untilMs);
      return { leaderId: this.#id, leaderEndpoint: this.#deps.self, term: lead.term, expiresAtMs };
    }
    const info = this.grantor.info();
    // The others would take a former leader at this address for this server, and keep following it.
    if (info.leaderId !== this.#id && info.leaderEndpoint !== this.#deps.self) return info;
    return { ...info, leaderId: undefined, leaderEndpoint: undefined };
  }

  /**
   * Called when this server has become the owner of a store, with the highest term stored there.
   */
  onOwnership(storedTerm: number): void {
    this.#storedTerm = storedTerm;
    this.grantor.raise(storedTerm);
  }

  /**
   * Stops leading at once; resolves when every member has been notified or has failed to respond.
   */
  async stepDown(reason: string): Promise<void> {
    const lead = this.#lead;
    if (lead === undefined) return;
    this.#lead = undefined;
    this.#nextCandidacy = undefined;
    this.#deps.telemetry.info("tc.leader", "tc.leader.stepped_down", { term: lead.term, reason });
    const released = this.#release(lead.term, [...lead.peers, ...this.#electorate.peers()]);
    this.#electorate.changed();
    await released;
  }

  get #nowMs(): number {
    return this.#deps.clock.monotonicMs();
  }

  get #isEligible(): boolean {
    return this.#deps.ownership.store !== undefined && this.#electorate.peers().length > 0;
  }

  async #step(): Promise<number> {
    const peers = this.#electorate.peers();
    this.#storeSeenTerm();
    if (this.#lead !== undefined) return this.#keepLeading(this.#lead, peers);
    if (peers.length === 0) return idleMs;
    const { remainingMs, grant } = this.grantor;
    if (remainingMs > 0 && grant.holder?.id === this.#id) return this.#resume(grant.term, peers);
    if (remainingMs > 0) {
      if (grant.isObserved) this.#nextCandidacy = undefined;
      return Math.min(remainingMs, this.#deps.leaseMs / 3);
    }
    const mayCampaign = this.#isEligible && this.#electorate.isComplete();
    const waitMs = mayCampaign ? this.#nextCandidacyMs(peers) - this.#nowMs : 0;
    if (waitMs > 0) return waitMs;
    const highest = await this.#survey(peers);
    if (this.grantor.remainingMs > 0 || peers.join() !== this.#electorate.peers().join()) return 0;
    if (!mayCampaign || !this.#isEligible) return idleMs;
    await this.#campaign(highest + 1, peers);
    return 0;
  }

  #nextCandidacyMs(peers: readonly string[]): number {
    if (this.#nextCandidacy?.among !== peers.join()) {
      const atMs = this.#nowMs + (skewMsMax * peers.indexOf(this.#deps.self)) / peers.length;
      this.#nextCandidacy = { atMs, backoffMs: backoffMs.first, among: peers.join() };
    }
    return this.#nextCandidacy.atMs;
  }

  /** Follows the first live leader that a peer names; otherwise returns the highest term. */
  async #survey(peers: readonly string[]): Promise<number> {
    const found = Promise.withResolvers<void>();
    let highest = 0;
    let isOver = false;
    const ask = async (endpoint: string): Promise<void> => {
      const info = await this.#call(endpoint, clusterCalls.leader, {}).catch(() => undefined);
      if (info === undefined || isOver) return;
      highest = Math.max(highest, info.term ?? 0);
      if (this.grantor.follow(info, endpoint)) found.resolve();
    };
    await Promise.race([found.promise, Promise.all(this.#others(peers).map(ask))]);
    isOver = true;
    return Math.max(highest, this.grantor.grant.term);
  }

  async #campaign(term: number, peers: readonly string[]): Promise<void> {
    const { telemetry, random, leaseMs } = this.#deps;
    const startMs = this.#nowMs;
    const request = this.#candidacy(term);
    const quorum = majorityOf(peers);
    try {
      this.grantor.acquire(request);
      const { grants, failures } = await this.#round(peers, (endpoint) =>
        this.#call(endpoint, clusterCalls.acquireLead, request),
      );
      if (grants < quorum) throw new Error(`${grants} of ${quorum} grants; ${failures}`);
      await this.#storeTerm(term);
      if (!this.#isEligible) throw new Error("this server can lead no more");
      this.#lead = { term, untilMs: startMs + leaseMs, peers, renewAtMs: startMs };
      telemetry.info("tc.leader", "tc.leader.elected", { term, quorum, grants });
    } catch (error) {
      const pauseMs = this.#nextCandidacy?.backoffMs ?? backoffMs.first;
      const atMs = this.#nowMs + pauseMs * (1 + random.fraction());
      this.#nextCandidacy = {
        atMs,
        backoffMs: Math.min(2 * pauseMs, backoffMs.most),
        among: peers.join(),
      };
      void this.#release(term, peers);
      // One split vote is normal. A persistent failure is warned of once.
      const level = pauseMs === 4 * backoffMs.first ? "warn" : "debug";
      telemetry[level]("tc.leader", "tc.leader.election.failed", { term, error: reasonOf(error) });
      return;
    }
    this.#electorate.changed();
  }

  /** Resumes leading after a restart, while the other members still hold this server's lease. */
  async #resume(term: number, peers: readonly string[]): Promise<number> {
    const { telemetry, leaseMs } = this.#deps;
    const startMs = this.#nowMs;
    const quorum = majorityOf(peers);
    // A renewal names no address, so a leader that has moved needs a new election.
    const mayResume = this.#isEligible && this.grantor.grant.holder?.endpoint === this.#deps.self;
    const { grants } = mayResume ? await this.#renew(term, peers) : { grants: 0 };
    if (grants < quorum) {
      void this.#release(term, peers);
      return 0;
    }
    await this.#storeTerm(term);
    this.#lead = { term, untilMs: startMs + leaseMs, peers, renewAtMs: startMs + leaseMs / 3 };
    telemetry.info("tc.leader", "tc.leader.elected", { term, quorum, grants, resumed: true });
    return 0;
  }

  async #keepLeading(lead: Leadership, peers: readonly string[]): Promise<number> {
    const { telemetry, leaseMs, hooks, clock } = this.#deps;
    const { term } = lead;
    if (!this.#isEligible || lead.untilMs <= this.#nowMs) {
      const lost = peers.length === 0 ? "left the cluster" : "lost the store";
      void this.stepDown(this.#isEligible ? "the lease ran out" : lost);
      return 0;
    }
    const dueMs = Math.min(lead.renewAtMs, lead.untilMs) - this.#nowMs;
    if (dueMs > 0 && peers.join() === lead.peers.join()) return dueMs;
    const expiry = clock.schedule(lead.untilMs - this.#nowMs, () => {
      void this.stepDown("the lease ran out");
    });
    try {
      await hooks?.beforeRenewRound?.(term);
      if (this.#lead !== lead) return 0;
      const startMs = this.#nowMs;
      const { grants, failures } = await this.#renew(term, peers);
      if (this.#lead !== lead) return 0;
      const quorum = majorityOf(peers);
      if (grants >= quorum) {
        this.#lead = { term, untilMs: startMs + leaseMs, peers, renewAtMs: startMs + leaseMs / 3 };
      } else {
        this.#lead = { ...lead, peers, renewAtMs: this.#nowMs + leaseMs / 6 };
        const fields = { term, quorum, grants, error: failures };
        telemetry.warn("tc.leader", "tc.leader.renew.failed", fields);
      }
      return 0;
    } finally {
      expiry.cancel();
    }
  }

  async #renew(term: number, peers: readonly string[]): Promise<Tally> {
    const request = { leaderId: this.#id, term, ttlMs: this.#deps.leaseMs };
    try {
      this.grantor.renew(request);
    } catch (error) {
      return { grants: 0, failures: `${this.#deps.self}: ${reasonOf(error)}` };
    }
    let rivals = 0;
    const renewAt = async (endpoint: string): Promise<void> => {
      const isGranted = (call: Promise<unknown>) => call.then(() => true, falseIfRefused);
      if (await isGranted(this.#call(endpoint, clusterCalls.renewLead, request))) return;
      if (this.grantor.grant.holder?.id !== this.#id) throw new Error("given up");
      // A server that has restarted, or is new, has nothing to renew.
      if (await isGranted(this.#call(endpoint, clusterCalls.acquireLead, this.#candidacy(term)))) {
        await this.#call(endpoint, clusterCalls.renewLead, request);
        return;
      }
      const info = await this.#call(endpoint, clusterCalls.leader, {});
      const isLive = (info.expiresAtMs ?? 0) > this.#deps.clock.wallMs();
      const isCandidate = isLive && info.leaderId === undefined;
      if (isLive && !isCandidate && info.leaderId !== this.#id) rivals += 1;
      // Step down now, because waiting for the lease to expire would help in neither case: a server
      // that has seen a higher term never follows this one, even while all others do.
      const isOutdated = !isCandidate && (info.term ?? 0) > term;
      if (this.#lead?.term === term && (isOutdated || peers.length - rivals < majorityOf(peers))) {
        void this.stepDown(`${endpoint} has seen another leader, in term ${info.term}`);
      }
      throw new Error(`refused, in term ${info.term}`);
    };
    return this.#round(peers, renewAt);
  }

  /**
   * Asks the other members, and waits only until the result is certain. This server's own grant
   * counts.
   */
  #round(peers: readonly string[], ask: (endpoint: string) => Promise<unknown>): Promise<Tally> {
    const { promise, resolve } = Promise.withResolvers<Tally>();
    const failures: string[] = [];
    let grants = 1;
    const count = (): void => {
      const isLost = peers.length - failures.length < majorityOf(peers);
      if (isLost || grants >= majorityOf(peers)) resolve({ grants, failures: failures.join("; ") });
    };
    for (const endpoint of this.#others(peers)) {
      const asked = ask(endpoint).then(
        () => {
          grants += 1;
        },
        (error: unknown) => failures.push(`${endpoint}: ${reasonOf(error)}`),
      );
      this.#requests.set(endpoint, asked);
      void asked.then(() => {
        if (this.#requests.get(endpoint) === asked) this.#requests.delete(endpoint);
        count();
      });
    }
    count();
    return promise;
  }

  /** Never rejects: a lease that is not released expires. */
  async #release(term: number, peers: readonly string[]): Promise<void> {
    const request = { leaderId: this.#id, term };
    const here = async (): Promise<unknown> => this.grantor.release(request);
    const there = async (endpoint: string): Promise<unknown> => {
      await this.#requests.get(endpoint);
      // A later candidacy in the same term would lose its grant.
      const { holder, term: granted } = this.grantor.grant;
      if (holder?.id === this.#id && granted === term) return undefined;
      return this.#call(endpoint, clusterCalls.releaseLead, request);
    };
    await Promise.allSettled([here(), ...this.#others(peers).map(there)]);
  }

  async #storeTerm(term: number): Promise<void> {
    await this.#deps.ownership.raiseTerm(term);
    this.#storedTerm = Math.max(this.#storedTerm, term);
  }

  #storeSeenTerm(): void {
    const { ownership, telemetry } = this.#deps;
    const { observedTerm: term } = this.grantor.grant;
    if (ownership.store === undefined || term <= this.#storedTerm) return;
    this.#storeTerm(term).catch((error: unknown) => {
      telemetry.warn("tc.leader", "tc.leader.store.failed", { term, error: reasonOf(error) });
    });
  }

  #candidacy(term: number): api.LeaderLeaseRequest {
    const { self, leaseMs } = this.#deps;
    return { candidateId: this.#id, candidateEndpoint: self, term, ttlMs: leaseMs };
  }

  #others(peers: readonly string[]): readonly string[] {
    return [...new Set(peers)].filter((endpoint) => endpoint !== this.#deps.self);
  }

  #call<Request, Result>(
    endpoint: string,
    operation: PlainOperation<Request, Result>,
    request: Request,
  ): Promise<Result> {
    const timeoutMs = Math.floor(Math.min(5_000, (2 * this.#deps.leaseMs) / 3)) - 100;
    return callPeer(this.#deps, { endpoint, timeoutMs }, operation, request);
  }
}

interface Tally {
  readonly grants: number;
  readonly failures: string;
}

function falseIfRefused(error: unknown): false {
  if (error instanceof LockdApiError && error.status === 409) return false;
  throw error;
}
