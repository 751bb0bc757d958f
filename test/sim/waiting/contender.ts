/** A client that takes short turns on one key or semaphore, and often gives up while it waits. */
import type { AcquireResult } from "../../../src/api/keys.ts";
import type { Caller, CallerDependencies, NodeCall } from "../caller.ts";
import { CallerGone } from "../links.ts";
import type { QueueOutcome } from "../queue/queue-network.ts";
import type { Oracle, Turn } from "./oracle.ts";

export const key = "k";

const ttlSeconds = 5;
const callTimeoutMs = 20_000;

interface ContenderDependencies extends CallerDependencies {
  readonly oracle: Oracle;
  readonly caller: Caller;
  /** Undefined: it waits for the key itself. */
  readonly slots: number | undefined;
}

export class Contender {
  readonly #deps: ContenderDependencies;

  constructor(deps: ContenderDependencies) {
    this.#deps = deps;
  }

  run(): Promise<void> {
    const { caller, name, nodes, rng, oracle, slots } = this.#deps;
    return caller.rounds(async (round) => {
      const hasKey = slots !== undefined || rng.chance(0.6);
      const turn: Turn = {
        owner: `${name}.${round}`,
        node: rng.pick(nodes),
        hasKey,
        lateMs: Infinity,
        afterAbort: hasKey ? rng.pick(["abandon", "repeat"]) : "nothing",
      };
      oracle.turns.set(turn.owner, turn);
      const outcome = await (slots === undefined ? this.#takeKey(turn) : this.#takeSlot(turn));
      if (outcome.kind === "ok") await this.#use(turn, outcome.response as AcquireResult);
    });
  }

  async #takeKey(turn: Turn): Promise<QueueOutcome> {
    const { rng, caller, oracle, scheduler } = this.#deps;
    const limit = rng.weighted({ none: 3, abort: 4, deadline: 3, "no wait": 0.3 });
    const limitMs = Math.round(rng.between(15, 150));
    const blockSeconds = { none: 0, abort: 0, deadline: limitMs / 1000, "no wait": -1 }[limit];
    const txnId = rng.chance(0.3) ? caller.nextTxnId() : undefined;
    const request = { ...identityOf(turn), ttlSeconds, blockSeconds, txnId };
    // A proxy may keep a request open after its client has gone.
    const isNoticed = turn.afterAbort !== "abandon" || rng.chance(0.7);
    const acquire: NodeCall<AcquireResult> = (lockd, gone) => {
      const connection = new AbortController();
      const { signal } = connection;
      const abort = (): void => connection.abort(new CallerGone("the connection has ended"));
      if (isNoticed) gone.addEventListener("abort", abort);
      if (limit === "abort" || limit === "none") turn.abort = abort;
      if (blockSeconds !== 0) turn.lateMs = scheduler.now + Math.max(0, blockSeconds * 1000);
      return oracle.waits(turn, signal, () => lockd.acquire(request, { signal }));
    };
    const outcome = await this.#call(turn, "acquire", acquire, limit === "abort" ? limitMs : 0);
    if (outcome.kind !== "failed" || !outcome.unknown) return outcome;
    if (turn.afterAbort === "repeat") return this.#call(turn, "acquire again", acquire);
    turn.isOver = true;
    if (turn.afterAbort === "abandon") {
      const abandoned = await this.#call(turn, "abandon", (lockd) => lockd.abandon(request));
      if (abandoned.kind === "ok") turn.goneMs = scheduler.now;
    }
    return outcome;
  }

  /**
   * As the library does it: waits for a reservation, and comes back if somebody else was faster.
   */
  async #takeSlot(turn: Turn): Promise<QueueOutcome> {
    const { rng, oracle, slots = 1 } = this.#deps;
    const request = { ...identityOf(turn), slots };
    const awaitSlot: NodeCall<unknown> = (lockd, signal) =>
      oracle.waits(turn, signal, () => lockd.awaitSlot(request, { signal }));
    for (;;) {
      const limitMs = rng.chance(0.2) ? rng.between(15, 150) : 0;
      const offer = await this.#call(turn, "await a slot", awaitSlot, limitMs);
      if (offer.kind !== "ok" || rng.chance(0.02)) {
        // A slot may be on offer to a caller that will not take it.
        oracle.disturbed();
        if (offer.kind === "ok" || turn.afterAbort !== "repeat") return gaveUp;
        continue;
      }
      const { slot } = offer.response as { readonly slot: number };
      const once = { key: `${key}/${slot}`, owner: turn.owner, ttlSeconds, blockSeconds: -1 };
      const taken = await this.#call(turn, `acquire ${once.key}`, (lockd) => lockd.acquire(once));
      if (taken.kind !== "failed" || taken.code !== "waiting") return taken;
    }
  }

  async #use(turn: Turn, { key, leaseId, txnId, fencingToken }: AcquireResult): Promise<void> {
    const { rng, scheduler, nodes } = this.#deps;
    const lease = { key, leaseId, txnId, fencingToken };
    await scheduler.sleep(rng.between(0, 40));
    const end = rng.weighted({ release: 10, rollback: 5, update: 10, vanish: 0.3 });
    if (end === "vanish") return;
    turn.isOver = true;
    const ending: NodeCall<unknown> = (lockd) =>
      end === "update"
        ? lockd.update({ ...lease, release: "commit" }, Buffer.from(`"${turn.owner}"`))
        : lockd.release({ ...lease, rollback: end === "rollback" });
    const outcome = await this.#call(turn, end, ending);
    if (outcome.kind === "ok") return;
    await this.#call({ ...turn, node: rng.pick(nodes) }, `${end} again`, ending);
  }

  /** Aborts the call after `limitMs`, unless that is 0. */
  #call({ node, owner }: Turn, what: string, run: NodeCall<unknown>, limitMs = 0) {
    return this.#deps.network.call(
      node,
      { verb: "key", about: { what, owner }, run: (_queues, signal, lockd) => run(lockd, signal) },
      limitMs || callTimeoutMs,
    );
  }
}

const gaveUp: QueueOutcome = { kind: "failed", code: "caller_gone", unknown: false };

function identityOf({ owner, hasKey }: Turn) {
  return { key, owner, idempotencyKey: hasKey ? owner.padStart(16, "-") : undefined };
}
