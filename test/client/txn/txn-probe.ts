import type { DecideRequest, Transactions } from "../../../src/api/transactions.ts";
import type { ProbedLockd } from "../../support/probed-lockd.ts";
import { sessionFixture } from "../leases/session-fixture.ts";

/** Wraps the transactions of a probed lockd, to count decisions and lose their responses. */
export class TxnProbe {
  readonly decisions: DecideRequest[] = [];
  #lost: unknown;
  #losses = 0;

  constructor(lockd: ProbedLockd) {
    const inner = lockd.transactions;
    const probed: Transactions = {
      decide: async (request, call) => {
        this.decisions.push(request);
        const result = await inner.decide(request, call);
        if (this.#losses === 0) return result;
        this.#losses -= 1;
        throw this.#lost;
      },
      apply: (state, request, call) => inner.apply(state, request, call),
      replay: (request, call) => inner.replay(request, call),
      resolve: (request, call) => inner.resolve(request, call),
      list: (request, call) => inner.list(request, call),
      explain: (request, call) => inner.explain(request, call),
    };
    Object.defineProperty(lockd, "transactions", { value: probed });
  }

  /** The next `count` decisions take effect and their responses are lost. */
  lose(error: unknown, count: number): void {
    this.#lost = error;
    this.#losses = count;
  }
}

export function txnFixture() {
  const given = sessionFixture();
  const probe = new TxnProbe(given.lockd);
  return { ...given, probe, read: (key: string) => given.client.loadOr(key, null) };
}
