/** Looks at the store as an operator would, in every seed. Only the store may make a read fail. */
import { LockdError } from "../../../src/api/errors.ts";
import type { ServedLockd } from "../../../src/api/lockd.ts";
import type { Evidence, Report } from "../queue/checks.ts";
import type { QueueCall } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";

type Read = (lockd: ServedLockd, queue: string) => Promise<unknown>;

const reads: Readonly<Record<string, Read>> = {
  async peek({ observation }, queue) {
    const { messages } = await observation.messages({ queue });
    const messageId = messages[0]?.messageId;
    return [messages, messageId && (await observation.messages({ queue, messageId }))];
  },
  stats: ({ queues }, queue) => queues.stats({ queue }),
  queues: ({ queues }) => queues.list({}),
  letters: ({ queues }, queue) => queues.deadLetters({ queue }),
  overview: ({ observation }) => observation.overview({}),
  schedules: ({ schedules }) => schedules.list({}),
  async transactions({ transactions }) {
    const listed = await transactions.list({});
    const txnId = listed.transactions[0]?.txnId;
    const explaining = txnId === undefined ? undefined : transactions.explain({ txnId });
    const explained = await explaining?.catch((error: unknown) => {
      // The list may show a first write that the store has not yet confirmed to the engine.
      if (!(error instanceof LockdError) || error.code !== "txn_not_found") throw error;
    });
    return [listed, explained];
  },
};

export class Reader implements Actor {
  readonly #deps: ActorDependencies;

  constructor(deps: ActorDependencies) {
    this.#deps = deps;
  }

  async run(): Promise<void> {
    const { scenario, scheduler, network, nodes, rng } = this.#deps;
    for (let round = 0; round < 8; round += 1) {
      await scheduler.sleep(rng.between(0, 2_000));
      const queue = `q${rng.below(scenario.queues)}`;
      const [what, read] = rng.pick(Object.entries(reads));
      const run: QueueCall["run"] = (_queues, _signal, lockd) => read(lockd, queue);
      await network.call(rng.pick(nodes), { verb: "read", about: { what }, run }, callTimeoutMs);
    }
  }

  check({ history }: Evidence, report: Report): void {
    const mayFail = this.#deps.scenario.rates.has("store-read-unavailable");
    for (const { id, verb, about, outcome } of history.operations) {
      if (verb !== "read") continue;
      const fail = (text: string): void => report("P15 reads", `${about.what}`, `op ${id} ${text}`);
      if (outcome?.kind === "ok")
        for (const text of faultsIn(outcome.response)) fail(`has ${text}`);
      if (outcome?.kind !== "failed" || (mayFail && outcome.code === "store_unavailable")) continue;
      fail(`failed with ${outcome.code}`);
    }
  }
}

/** The fields of a response that no command could print, or that report a damaged record. */
function* faultsIn(value: unknown, field = ""): Generator<string> {
  if (typeof value === "number") {
    const ms = field.endsWith("Unix") ? value * 1000 : value;
    if (Number.isNaN(new Date(ms).getTime())) yield `${field} = ${value}`;
  }
  if (typeof value !== "object" || value === null) return;
  if (field === "damaged" && Object.keys(value).length > 0)
    yield `damaged ${JSON.stringify(value)}`;
  for (const [name, inner] of Object.entries(value)) yield* faultsIn(inner, name);
}
