/**
 * The registry: the endpoints to which outcomes are sent, for each island or external resource
 * manager. Every member has a copy. A client's change reaches all members or none; an island
 * refreshes its own entry with each member.
 */
import type * as api from "../../../../api/cluster.ts";
import { endpointRule, normalEndpoint } from "../../../../api/endpoints.ts";
import { failure } from "../../../../api/errors.ts";
import { clusterCalls } from "../../../../api/operations/cluster.ts";
import type { IslandList } from "../../ports/island-list.ts";
import { callPeer, type NodeServices, type PeerAccess, reasonOf } from "./dependencies.ts";
import { Loop, Mutex } from "./loop.ts";
import type { OwnedStore } from "./owned-store.ts";

/** Milliseconds until an island registers with a member again: after a success, after a failure. */
const registerMs = { again: 30_000, retry: 1_000 };

/** Far above any real hash; the whole registry is one record. */
const hashLengthMax = 256;

type Verb = "register" | "unregister";

interface Pair {
  readonly backendHash: string;
  readonly endpoint: string;
}

type Dependencies = Pick<NodeServices, "clock" | "telemetry" | "self" | "ownership"> & PeerAccess;

export class Registry {
  readonly loop: Loop;
  readonly #deps: Dependencies;
  readonly #members: () => readonly string[];
  /** Two mutexes: a server that waits for its peers must still apply the changes that they send. */
  readonly #replications = new Mutex();
  readonly #writes = new Mutex();
  #list: api.Registry = { backends: [], updatedAtMs: undefined };
  #backends: ReadonlyMap<string, readonly string[]> = new Map();
  /** Entries that were removed while this server was a standby; the store may still have them. */
  readonly #removed = new Map<string, Pair>();
  /** By member: when this island registers there next. */
  readonly #due = new Map<string, { atMs: number; hasFailed: boolean }>();

  constructor(deps: Dependencies, members: () => readonly string[]) {
    this.#deps = deps;
    this.#members = members;
    this.loop = new Loop(deps, "tc.rm.register", async () => this.#step());
  }

  get list(): api.Registry {
    return this.#list;
  }

  get backends(): ReadonlyMap<string, readonly string[]> {
    return this.#backends;
  }

  /**
   * Merges the registries in memory and in the store, then calls `onMerged`. @throws store errors
   */
  onOwnership(store: OwnedStore, onMerged: () => void): Promise<void> {
    const { self, clock } = this.#deps;
    return this.#writes.run(async () => {
      const nowMs = clock.wallMs();
      const known = this.#list.backends.flatMap(({ backendHash, endpoints }) =>
        endpoints.map((endpoint) => ({ backendHash, endpoint })),
      );
      const pairs = [...known, { backendHash: store.island.backendHash, endpoint: self }];
      const merged = await store.change("registry", (stored) => {
        let list = stored;
        for (const pair of this.#removed.values())
          list = applyChange(list, "unregister", pair, nowMs);
        for (const pair of pairs) list = applyChange(list, "register", pair, nowMs);
        return list;
      });
      this.#adopt(merged);
      this.#removed.clear();
      onMerged();
      this.registerAgain();
    });
  }

  registerAgain(): void {
    this.#due.clear();
    this.loop.wake();
  }

  async change(verb: Verb, request: api.RegisterRequest): Promise<api.Backend> {
    const pair = checkPair(request);
    if (request.replicate?.trim() === "1") await this.#apply(verb, pair);
    else await this.#replications.run(() => this.#replicate(verb, pair));
    const { backendHash } = pair;
    const none = { backendHash, endpoints: [], updatedAtMs: undefined };
    return this.#list.backends.find((one) => one.backendHash === backendHash) ?? none;
  }

  /**
   * Unregisters a backend everywhere. Skips members that do not respond: often the removed island
   * is one. False if no member had it.
   */
  async forget(backendHash: string): Promise<boolean> {
    let wasKnown = false;
    const forgetAt = async (member: string, { backends }: api.Registry): Promise<void> => {
      const { endpoints = [] } = backends.find((one) => one.backendHash === backendHash) ?? {};
      for (const endpoint of endpoints) {
        wasKnown = true;
        await this.#applyAt(member, "unregister", { backendHash, endpoint });
      }
    };
    await forgetAt(this.#deps.self, this.#list);
    const failures = await this.#atEach(this.#others(), async (member) =>
      forgetAt(member, await callPeer(this.#deps, member, clusterCalls.registry, {})),
    );
    if (failures === "") return wasKnown;
    const fields = { backend_hash: backendHash, error: failures };
    this.#deps.telemetry.warn("tc.rm.replicator", "tc.rm.forget.failed", fields);
    return wasKnown;
  }

  /**
   * Drops from this copy the old addresses of listed islands. A live member may just have moved
   * back to one, and an address that was never listed may have been registered by hand.
   */
  async dropOldAddresses({ servers, former = [] }: IslandList): Promise<void> {
    const known = [...servers, ...former].map(({ endpoint }) => endpoint);
    for (const [backendHash, endpoints] of this.#backends) {
      if (!servers.some((one) => one.backendHash === backendHash)) continue;
      for (const endpoint of endpoints.filter((one) => known.includes(one))) {
        const there = servers.find((one) => one.endpoint === endpoint)?.backendHash;
        const isKept = there ? there === backendHash : this.#members().includes(endpoint);
        if (!isKept) await this.#apply("unregister", { backendHash, endpoint });
      }
    }
  }

  async #replicate(verb: Verb, pair: Pair): Promise<void> {
    const others = this.#others();
    const refusal = (failures: string) =>
      failure("tc_rm_replication_failed", `rm replication ${verb} failed: ${failures}`);
    const differing: string[] = [];
    const unready = await this.#atEach(others, async (member) => {
      const [list] = await Promise.all([
        callPeer(this.#deps, member, clusterCalls.registry, {}),
        callPeer(this.#deps, member, clusterCalls.leader, {}),
      ]);
      if (applyChange(list, verb, pair, 0) !== list) differing.push(member);
    });
    if (unready !== "") throw refusal(unready);
    if (await this.#apply(verb, pair)) differing.push(this.#deps.self);
    const failures = await this.#atEach(others, (member) => this.#applyAt(member, verb, pair));
    if (failures === "") return;
    // Undo on the members that failed too: perhaps only their response was lost.
    const inverse = verb === "register" ? "unregister" : "register";
    const error = await this.#atEach(differing, (member) => this.#applyAt(member, inverse, pair));
    if (error !== "") {
      const fields = { backend_hash: pair.backendHash, endpoint: pair.endpoint, error };
      this.#deps.telemetry.warn("tc.rm.replicator", "tc.rm.rollback.failed", fields);
    }
    throw refusal(failures);
  }

  /** Returns who failed and why; empty if nobody did. */
  async #atEach(
    members: readonly string[],
    work: (member: string) => Promise<unknown>,
  ): Promise<string> {
    const failures: string[] = [];
    const at = (member: string) =>
      work(member).catch((error: unknown) => failures.push(`${member}: ${reasonOf(error)}`));
    await Promise.all(members.map(at));
    return failures.sort().join("; ");
  }

  #applyAt(member: string, verb: Verb, pair: Pair): Promise<unknown> {
    if (member === this.#deps.self) return this.#apply(verb, pair);
    return callPeer(this.#deps, member, clusterCalls[verb], { ...pair, replicate: "1" });
  }

  /** True if it changed something. @throws tc_rm_unavailable */
  #apply(verb: Verb, pair: Pair): Promise<boolean> {
    const { ownership, clock } = this.#deps;
    return this.#writes.run(async () => {
      const next = applyChange(this.#list, verb, pair, clock.wallMs());
      if (ownership.store === undefined && verb === "unregister") {
        this.#removed.set(`${pair.endpoint} ${pair.backendHash}`, pair);
      }
      if (next === this.#list) return false;
      await ownership.store
        ?.change("registry", () => next)
        .catch((cause: unknown) => {
          const detail = `the registry could not be stored: ${reasonOf(cause)}`;
          throw failure("tc_rm_unavailable", detail, { cause });
        });
      this.#adopt(next);
      return true;
    });
  }

  #adopt(list: api.Registry): void {
    this.#list = list;
    this.#backends = new Map(list.backends.map((one) => [one.backendHash, one.endpoints]));
  }

  #others(): readonly string[] {
    return this.#members().filter((endpoint) => endpoint !== this.#deps.self);
  }

  /**
   * Registers with each member separately, so that one that is down does not hold up the others.
   */
  #step(): number {
    const { ownership, self, clock, telemetry, ended } = this.#deps;
    if (ownership.store === undefined) return registerMs.again;
    const pair = { backendHash: ownership.store.island.backendHash, endpoint: self };
    const nowMs = clock.monotonicMs();
    let nextMs = nowMs + registerMs.again;
    for (const member of this.#members()) {
      const due = this.#due.getOrInsert(member, { atMs: nowMs, hasFailed: false });
      if (due.atMs <= nowMs) {
        due.atMs = nowMs + registerMs.again;
        this.#applyAt(member, "register", pair).then(
          () => {
            due.hasFailed = false;
          },
          (error: unknown) => {
            const level = due.hasFailed || ended.aborted ? "debug" : "warn";
            const fields = { endpoint: member, error: reasonOf(error) };
            telemetry[level]("tc.rm.register", "tc.rm.register.failed", fields);
            due.atMs = clock.monotonicMs() + registerMs.retry;
            due.hasFailed = true;
            this.loop.wake();
          },
        );
      }
      nextMs = Math.min(nextMs, due.atMs);
    }
    return nextMs - nowMs;
  }
}

/** The same object if nothing changes. */
function applyChange(
  list: api.Registry,
  verb: Verb,
  pair: Pair,
  updatedAtMs: number,
): api.Registry {
  const { backendHash, endpoint } = pair;
  const before = list.backends.find((one) => one.backendHash === backendHash)?.endpoints ?? [];
  if (before.includes(endpoint) === (verb === "register")) return list;
  const endpoints =
    verb === "register" ? [...before, endpoint].sort() : before.filter((one) => one !== endpoint);
  const backends = list.backends.filter((one) => one.backendHash !== backendHash);
  if (endpoints.length > 0) backends.push({ backendHash, endpoints, updatedAtMs });
  backends.sort((a, b) => (a.backendHash < b.backendHash ? -1 : 1));
  return { backends, updatedAtMs };
}

function checkPair(request: api.RegisterRequest): Pair {
  const backendHash = request.backendHash?.trim() ?? "";
  if (backendHash === "") throw failure("missing_backend_hash", "backend_hash is required");
  if (backendHash.length > hashLengthMax) {
    throw failure("invalid_backend_hash", `backend_hash has over ${hashLengthMax} characters`);
  }
  if (!request.endpoint?.trim()) throw failure("missing_endpoint", "endpoint is required");
  const endpoint = normalEndpoint(request.endpoint);
  if (endpoint === undefined) throw failure("invalid_endpoint", `endpoint must be ${endpointRule}`);
  return { backendHash, endpoint };
}
