/** One server in the cluster: membership, election and registry behind one life cycle. */
import assert from "node:assert";
import { createHash } from "node:crypto";
import type * as api from "../../../../api/cluster.ts";
import { endpointList, endpointRule, normalEndpoint } from "../../../../api/endpoints.ts";
import { failure } from "../../../../api/errors.ts";
import type { DepartRequest, Revocation, VoterConfig } from "../../../../api/islands.ts";
import type { LockdCall } from "../../../../api/lockd.ts";
import { within } from "../../../../ports/clock.ts";
import { reusedAddressText } from "../../api/island-health.ts";
import {
  formerIslandAt,
  type IslandListStore,
  type ListedServer,
} from "../../ports/island-list.ts";
import type { ActiveIsland, ClusterNode, Leader } from "../../ports/peers.ts";
import {
  type ClusterOptions,
  leaderLeaseMsMin,
  type NodeServices,
  reasonOf,
  standaloneError,
} from "./dependencies.ts";
import { Election } from "./election.ts";
import { isListedAt, withConfig, withMoves, withPresented } from "./known-servers.ts";
import { Membership } from "./membership.ts";
import { OwnedStore, Ownership } from "./owned-store.ts";
import { Registry } from "./registry.ts";
import { Revocations } from "./revocation.ts";

/** The longest that a stop waits for the other servers. */
const stopWaitMsMax = 2_000;

/**
 * Responds to calls from its construction on, and calls other servers after `start`. It acts as a
 * standby except between `activate`, which may come before or after `start`, and the end of that
 * engine.
 */
export class ServerNode implements ClusterNode {
  readonly self: string;
  readonly islandName: string | undefined;
  readonly islandList: IslandListStore | undefined;
  readonly #deps: NodeServices;
  readonly #identity: string;
  readonly #ending = new AbortController();
  readonly #membership: Membership;
  readonly #election: Election;
  readonly #registry: Registry;
  readonly #revocations: Revocations;
  /** By endpoint: the last responses of the servers that are not in the list of islands. */
  readonly #unrecorded = new Map<string, api.AnnounceResult>();
  /** By endpoint: the serial of the server certificate that last responded there. */
  readonly #serials = new Map<string, string | undefined>();
  #isStandalone: boolean;
  #started: Promise<{ readonly hasJoined: boolean }> | undefined;
  #stopped: Promise<void> | undefined;
  #listener: (() => void) | undefined;
  /** The values as of the last notification. */
  #notified = { members: "", isComplete: false, leader: "" };

  constructor(options: ClusterOptions) {
    const self = normalEndpoint(options.self);
    assert(self !== undefined, `self must be ${endpointRule}`);
    assert(options.leaseMs >= leaderLeaseMsMin, "the leader's lease is too short");
    this.self = self;
    this.islandName = options.islandName;
    this.islandList = options.islandList;
    const deps: NodeServices = {
      ...options,
      self,
      join: endpointList(options.join),
      ownership: new Ownership(),
      ended: this.#ending.signal,
    };
    this.#deps = deps;
    const digest = createHash("sha256").update(options.self).digest("hex");
    const changed = (): void => this.#changed();
    this.#identity = options.nodeId ?? digest;
    this.#isStandalone = options.islandList?.current.left === true && !this.isInvitedBack;
    this.#revocations = new Revocations(deps, (endpoint) => this.#membership.removeAt(endpoint));
    this.#registry = new Registry(deps, () => this.liveMembers());
    this.#membership = new Membership(deps, this.#identity, {
      isInCluster: (endpoint) => this.#isInCluster(endpoint),
      islandEndpoints: () => [...this.join, ...this.#islandEndpoints()],
      onResponse: (endpoint, response) => {
        this.#learnFrom(endpoint, response).catch((error: unknown) => {
          const fields = { error: reasonOf(error) };
          deps.telemetry.warn("tc.cluster.store", "tc.islands_file.failed", fields);
        });
      },
      isStandalone: () => this.#isStandalone,
      changed,
    });
    this.#election = new Election(deps, options.nodeId ?? `tc-${digest.slice(0, 16)}`, {
      peers: () => this.liveMembers(),
      isComplete: () => this.#membership.isComplete,
      changed,
    });
  }

  get join(): readonly string[] {
    if (this.#isStandalone) return [this.self];
    const { servers = [], former = [] } = this.islandList?.current ?? {};
    if (servers.length === 0) return this.#deps.join;
    const given = this.#deps.join.filter((one) => !former.some(({ endpoint }) => endpoint === one));
    return [...new Set([...given, ...servers.map(({ endpoint }) => endpoint), this.self])].sort();
  }

  async recordServers(config: VoterConfig | undefined, seen: readonly ListedServer[]) {
    // A server that is alone writes no file, so that its store and its address can still move.
    const isAlone = this.join.length <= 1 && seen.every(({ endpoint }) => endpoint === this.self);
    const { presented = [] } = this.#deps.certificates?.() ?? {};
    this.#serials.set(this.self, presented[0]);
    const known = this.islandList?.current.servers ?? [];
    const list = await this.islandList?.change((before) => {
      if (config === undefined || before.left) return before;
      const next = withMoves(withConfig(before, config, isAlone ? [] : seen), seen, this.#serials);
      // After a move, this server finds its own entry by its certificate too.
      const own = next.servers.find(({ endpoint }) => endpoint === this.self);
      return own && own.name === this.islandName ? withPresented(next, own, presented) : next;
    });
    if (list === undefined) return;
    for (const { endpoint, name } of list.servers) {
      const former = formerIslandAt(list, { endpoint, name });
      if (!former || known.some((one) => one.endpoint === endpoint && one.name === name)) continue;
      const problem = reusedAddressText(endpoint, former);
      this.#deps.telemetry.warn("tc.cluster.store", "tc.address.reused", { name, problem });
    }
    // A server's first response usually comes before it is listed.
    for (const [endpoint, response] of this.#unrecorded) {
      if (!isListedAt(list, endpoint, response)) continue;
      await this.#revocations.learn(endpoint, response);
      this.#unrecorded.delete(endpoint);
    }
    await this.#registry.dropOldAddresses(list);
  }

  get hasLeft(): boolean {
    return this.#membership.hasLeft && this.#stopped === undefined && !this.#isStandalone;
  }

  get isStandalone(): boolean {
    return this.#isStandalone;
  }

  get isInvitedBack(): boolean {
    const { left = false, invited = false, servers = [] } = this.islandList?.current ?? {};
    return invited || (left && servers.some(({ endpoint }) => endpoint !== this.self));
  }

  async detach(): Promise<void> {
    if (!this.#isStandalone) {
      const withdrawn = this.#withdraw("its island has left the cluster");
      this.#isStandalone = true;
      await withdrawn;
      if (this.#stopped === undefined) this.#membership.startAfresh();
    }
    await this.islandList?.change((list) =>
      list.left ? list : { servers: [], revoked: list.revoked, left: true },
    );
  }

  async rejoin(): Promise<void> {
    await this.islandList?.change((list) => ({ ...list, left: undefined }));
    if (!this.#isStandalone) return;
    this.#isStandalone = false;
    if (this.#stopped === undefined) this.#membership.startAfresh();
  }

  planRevocation(island: DepartRequest, islands: readonly string[]): () => Promise<Revocation> {
    const isOwn = island.backendHash === this.#deps.ownership.store?.island.backendHash;
    return this.#revocations.plan(island, { islands, members: this.liveMembers(), isOwn });
  }

  revoke(request: api.RevokeRequest): Promise<api.RevokeResult> {
    return this.#revocations.revoke(request);
  }

  /**
   * To be called once the server listens. Resolves after the first announcements, within the
   * fan-out's timeout. `hasJoined` is false if `join` names only other servers and none responded.
   */
  start(): Promise<{ readonly hasJoined: boolean }> {
    this.#started ??= this.#start();
    return this.#started;
  }

  /** Steps down and leaves, waiting up to two seconds for the other servers. Never rejects. */
  stop(): Promise<void> {
    this.#stopped ??= this.#withdraw("the server stops").then(() => this.abort());
    return this.#stopped;
  }

  /** Ends as a crash would: no other server is notified. */
  abort(): void {
    this.#deps.ownership.store = undefined;
    this.#ending.abort();
  }

  async activate(island: ActiveIsland, changed: () => void, ended: AbortSignal): Promise<void> {
    const { ownership } = this.#deps;
    const store = new OwnedStore(island);
    const [members, term] = await Promise.all([store.change("members"), store.change("term")]);
    const giveUp = (): void => {
      if (ownership.store !== store) return;
      ownership.store = undefined;
      this.#listener = undefined;
      this.#election.loop.wake();
    };
    await this.#registry.onOwnership(store, () => {
      if (ended.aborted || this.#deps.ended.aborted) return;
      ended.addEventListener("abort", giveUp, { once: true });
      ownership.store = store;
      this.#listener = changed;
      // A copy of a store that was alone must not contact the servers of its original.
      this.#membership.onOwnership(island.status().config?.islands.length === 1 ? [] : members);
      this.#election.onOwnership(term);
    });
    if (this.#membership.isAlone) await this.#election.loop.once();
    this.#election.loop.wake();
  }

  liveMembers(): readonly string[] {
    const isOut = this.#membership.hasLeft || this.#deps.ended.aborted;
    return isOut ? [] : this.#membership.list().endpoints;
  }

  /** Every other server that this one knows of, also those that are down. */
  contacts(): readonly string[] {
    return this.#membership.contacts();
  }

  liveLeader(): Leader | undefined {
    return this.#election.liveLeader();
  }

  lastTerm(): number {
    return this.#election.grantor.grant.observedTerm;
  }

  backends(): ReadonlyMap<string, readonly string[]> {
    return this.#registry.backends;
  }

  forget(backendHash: string): Promise<boolean> {
    return this.#registry.forget(backendHash);
  }

  async announce(request: api.AnnounceRequest, call?: LockdCall): Promise<api.AnnounceResult> {
    const { selfEndpoint = "" } = request;
    if (selfEndpoint.trim() === "") {
      throw failure("missing_self_endpoint", "self_endpoint is required");
    }
    const endpoint = normalEndpoint(selfEndpoint);
    if (endpoint === undefined) {
      throw failure("invalid_self_endpoint", `self_endpoint must be ${endpointRule}`);
    }
    const identity = identityOf(call);
    if (this.#stopped !== undefined) throw failure("tc_unavailable", "this server is stopping");
    if (this.#isStandalone) {
      // Only `lockd tc join` announces a server to itself.
      if (identity !== this.#identity || endpoint !== this.self) throw standaloneError();
      await (this.#deps.ownership.store?.island ?? this).rejoin();
    }
    const expiresAtMs = this.#membership.admit({ identity, endpoint });
    const { config, name, islands } = this.#status() ?? {};
    const named = name === undefined ? {} : { name, islands };
    const { announced } = this.#revocations;
    return { ...this.#membership.list(), expiresAtMs, config, ...named, ...announced };
  }

  async leave({ fanout }: api.LeaveRequest, call?: LockdCall): Promise<api.Members> {
    const identity = identityOf(call);
    if (identity !== this.#identity) this.#membership.remove(identity);
    // No server notifies itself. So a notification with this identity comes from another server
    // that uses the same bundle, and only that one leaves.
    else if (fanout?.trim() !== "1") {
      await this.#membership.leave(call?.signal);
      await this.#election.stepDown("left the cluster");
    }
    return this.#membership.list();
  }

  async members(): Promise<api.MemberList> {
    const { config, joinsFrom, votesFrom, islands = [], witnesses = [] } = this.#status() ?? {};
    return { ...this.#membership.list(), config, joinsFrom, votesFrom, islands, witnesses };
  }

  async leader(): Promise<api.LeaderInfo> {
    return this.#running().info();
  }

  async acquireLead(request: api.LeaderLeaseRequest): Promise<api.LeaderGrant> {
    return this.#running().grantor.acquire(request);
  }

  async renewLead(request: api.LeaderRenewRequest): Promise<api.LeaderGrant> {
    return this.#running().grantor.renew(request);
  }

  async releaseLead(request: api.LeaderReleaseRequest): Promise<{ released: true }> {
    return this.#running().grantor.release(request);
  }

  register(request: api.RegisterRequest): Promise<api.Backend> {
    return this.#registry.change("register", request);
  }

  unregister(request: api.RegisterRequest): Promise<api.Backend> {
    return this.#registry.change("unregister", request);
  }

  async registry(): Promise<api.Registry> {
    return this.#registry.list;
  }

  async #start(): Promise<{ readonly hasJoined: boolean }> {
    const responded = this.#membership.round();
    for (const component of [this.#membership, this.#election, this.#registry])
      void component.loop.run();
    const needsNobody = this.join.length === 0 || this.join.includes(this.self);
    return { hasJoined: (await responded) || needsNobody };
  }

  /** Steps down and notifies the members, waiting up to two seconds for them. Never rejects. */
  #withdraw(reason: string): Promise<void> {
    const { clock, ended } = this.#deps;
    // A server that failed to start may be a duplicate of a running one, and must not remove that
    // one from the member lists.
    const notified = [this.#election.stepDown(reason), this.#started && this.#membership.depart()];
    return within(clock, stopWaitMsMax, Promise.all(notified), ended);
  }

  async #learnFrom(endpoint: string, response: api.AnnounceResult): Promise<void> {
    if (this.islandList === undefined) return;
    this.#serials.set(endpoint, response.presented?.[0]);
    this.#unrecorded.delete(endpoint);
    const isListed = isListedAt(this.islandList.current, endpoint, response);
    if (isListed) await this.#revocations.learn(endpoint, response);
    else this.#unrecorded.set(endpoint, response);
    // A standby does not poll the islands, so it lists those that its store's owner knows.
    const { name, config, islands = [] } = response;
    if (name !== this.islandName || this.#deps.ownership.store !== undefined) return;
    const seen = islands.flatMap(({ name, backendHash, endpoints = [] }) =>
      endpointList(endpoints).map((endpoint) => ({ endpoint, name, backendHash })),
    );
    await this.recordServers(config, seen);
  }

  #running(): Election {
    if (this.liveMembers().length > 0) return this.#election;
    throw failure("tc_unavailable", "this server has left the cluster; see `lockd tc join`");
  }

  #status(): ReturnType<ActiveIsland["status"]> | undefined {
    return this.#deps.ownership.store?.island.status();
  }

  /** A server without a name has no list that drops departed islands, so the status counts too. */
  #isInCluster(endpoint: string): boolean {
    const { config, islands = [] } = this.#status() ?? {};
    const isKnown = islands.some(({ endpoints = [] }) => endpoints.includes(endpoint));
    return this.join.includes(endpoint) && (config === undefined || isKnown);
  }

  #islandEndpoints(): readonly string[] {
    const { config, backendHash: own } = this.#status() ?? {};
    const others = config?.islands.filter((hash) => hash !== own) ?? [];
    return others.flatMap((hash) => this.backends().get(hash) ?? []);
  }

  /** Called on every possible change; passes on only actual ones. */
  #changed(): void {
    const before = this.#notified;
    const leader = this.liveLeader();
    const now = {
      members: this.liveMembers().join(" "),
      isComplete: this.#membership.isComplete,
      leader: leader === undefined ? "" : `${leader.term} ${leader.endpoint}`,
    };
    this.#notified = now;
    const hasOthers = now.members !== before.members;
    if (hasOthers) this.#registry.registerAgain();
    if (hasOthers || now.isComplete !== before.isComplete) this.#election.loop.wake();
    if (hasOthers || now.leader !== before.leader) this.#listener?.();
  }
}

function identityOf(call: LockdCall | undefined): string {
  const nodeId = call?.caller?.nodeId;
  if (nodeId !== undefined && nodeId !== "") return nodeId;
  const detail = "this needs mTLS and a server certificate with a node id";
  throw failure("tc_cluster_identity_missing", detail);
}
