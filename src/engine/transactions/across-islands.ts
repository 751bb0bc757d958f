/** What an engine's transactions have to do with other islands: the parts for it, and the calls. */
import { failure, LockdApiError } from "../../api/errors.ts";
import type { Islands } from "../../api/islands.ts";
import type { LockdCall } from "../../api/lockd.ts";
import { toOperate } from "../../api/operations/transactions.ts";
import type * as api from "../../api/transactions.ts";
import type { Island } from "../consensus/island.ts";
import { noIslands } from "../consensus/no-island.ts";
import { noLeader } from "../consensus/refusals.ts";
import { checkDecide } from "./checked-txn.ts";
import type { Coordinator, Settled } from "./coordinator.ts";
import type { DecisionRequest } from "./decide-txn.ts";
import type { InDoubtResolver } from "./in-doubt-resolver.ts";
import type { IslandCode } from "./island-code.ts";
import type { Recovery } from "./recovery.ts";
import { SharedTxns, splitError } from "./shared-txns.ts";
import type { TxnParts } from "./txn-parts.ts";
import type { Outcome } from "./txn-record.ts";

const here = { isTolerant: true, localOnly: true } as const;

export class AcrossIslands {
  readonly shared: SharedTxns;
  /** These three exist in a server with `--self`, from `start` on. */
  island: Island | undefined;
  chaser: InDoubtResolver | undefined;
  code: IslandCode | undefined;
  readonly #parts: TxnParts;
  readonly #coordinator: Coordinator;
  readonly #recovery: Recovery;
  #chasing: Promise<void> | undefined;

  constructor(parts: TxnParts, coordinator: Coordinator, recovery: Recovery) {
    this.#parts = parts;
    this.#coordinator = coordinator;
    this.#recovery = recovery;
    this.shared = new SharedTxns(parts, coordinator);
  }

  get islands(): Islands {
    return this.island ?? noIslands(this.#parts.settings.backendHash, this.#parts.votes);
  }

  /** True if this server's decisions reach further than its own store. */
  get hasOthers(): boolean {
    if (this.island === undefined) return false;
    const { config } = this.island.parts.standing();
    return config === undefined || config.islands.length > 1;
  }

  async start(code: IslandCode): Promise<void> {
    const { options, settings, votes, meter } = this.#parts;
    if (options.island === undefined) return;
    const chaser = new code.InDoubtResolver(this.#parts, this.#recovery);
    const terms = { ...options, ...settings, island: options.island };
    const island = new code.Island(terms, votes, chaser, meter);
    [this.island, this.chaser, this.code] = [island, chaser, code];
    let counted = 0;
    const changed = (): void => {
      const { term = 0 } = island.parts.node.liveLeader() ?? {};
      if (term > counted) meter.count("tc.elections");
      counted = Math.max(counted, term);
      chaser.wake();
    };
    await island.start(changed);
    changed();
    this.#chasing = chaser.run(island);
  }

  async stop(): Promise<void> {
    await this.island?.stop();
    await this.#chasing;
  }

  async forwarded(request: DecisionRequest, clusterId?: string): Promise<api.TxnResult> {
    return resultOf(request.txnId, await this.shared.forwarded(request, clusterId));
  }

  /**
   * True if a commit or rollback comes from a leader, and so is no decision of this island's.
   * @throws tc_unavailable, tc_term_required, tc_term_stale unless that is the present leader
   */
  async isTold({ txnId, tcTerm = 0 }: DecisionRequest, clusterId?: string): Promise<boolean> {
    const { island } = this;
    if (clusterId !== undefined) this.shared.checkCluster(clusterId);
    if (island === undefined) return false;
    const leader = island.parts.node.liveLeader();
    if (leader === undefined) throw noLeader();
    const { term, endpoint: leaderEndpoint } = leader;
    if (tcTerm === 0) throw failure("tc_term_required", `the leader's term is ${term}`);
    if (tcTerm !== term) {
      throw failure("tc_term_stale", `the leader's term is ${term}, not ${tcTerm}`, {
        leaderEndpoint,
      });
    }
    return clusterId !== undefined || (await this.#isShared(txnId));
  }

  /**
   * Follows what the leader says is decided. Other islands learn the outcome from this one's votes,
   * so the caller needs rights in all namespaces, not only in those that take part here.
   */
  async told(
    request: DecisionRequest & { readonly state: Outcome },
    call?: LockdCall,
  ): Promise<api.TxnResult> {
    const { txnId, state } = request;
    call?.caller?.require(toOperate());
    return resultOf(txnId, await this.shared.follow(request, state, { localOnly: true }));
  }

  /** Follows the outcome of a shared transaction, if the voters have one that is not known here. */
  async catchUp(txnId: string, call?: LockdCall): Promise<void> {
    if (!(await this.#isShared(txnId))) return;
    if (this.hasOthers) call?.caller?.require(toOperate());
    const own = await this.shared.recorded(txnId);
    if (own !== undefined) {
      // Without the voters' answer, this island's record is all that is known.
      const voted = this.hasOthers ? await this.shared.inquire(txnId).catch(() => own) : own;
      if (voted !== undefined && voted !== own) throw splitError(txnId, voted);
      return;
    }
    const state = await this.shared.inquire(txnId);
    if (state !== undefined)
      resultOf(txnId, await this.shared.follow({ txnId, state }, state, here));
  }

  async resolve(request: api.ResolveRequest): Promise<api.ResolveResult> {
    const { txnId, state } = checkDecide(request);
    if (state === "pending") throw failure("invalid_state", "resolve to commit or to rollback");
    try {
      await this.catchUp(txnId);
      const found = await this.#recovery.replay(txnId);
      if (found !== "pending") return { txnId, state: found };
    } catch (error) {
      const isOpen = error instanceof LockdApiError && /^(tc_|txn_not_found)/.test(error.code);
      const record = await this.#parts.log.find(txnId);
      if (!isOpen || record?.state !== "pending") throw error;
      if (request.force === true) return this.#force(txnId, state);
      throw failure("tc_unavailable", `nobody can tell the outcome: ${error.detail}`);
    }
    throw failure(
      "txn_pending",
      `transaction ${txnId} is not decided yet; commit it or roll it back`,
    );
  }

  /** Notes nothing among the votes, so the true outcome is still recognised when it arrives. */
  async #force(txnId: string, state: Outcome): Promise<api.ResolveResult> {
    const { meter } = this.#parts;
    const outcome = () => ({ state, writes: [] });
    const settled = await this.#coordinator.carryOut({ txnId, state, outcome }, here);
    meter.count("txn.heuristic");
    meter.log("error", "txn.heuristic", { txn_id: txnId, state, reason: "forced by an operator" });
    return { ...resultOf(txnId, settled), heuristic: true };
  }

  #isShared(txnId: string): Promise<boolean> {
    const { shell, log, joins } = this.#parts;
    return shell.records.change((view) => {
      return { kind: "keep", answer: joins.isShared(view, txnId, log.look(view, txnId)) };
    });
  }
}

function resultOf(txnId: string, { state, error, expiresAtUnix }: Settled): api.TxnResult {
  if (error !== undefined) throw error;
  return expiresAtUnix === undefined ? { txnId, state } : { txnId, state, expiresAtUnix };
}
