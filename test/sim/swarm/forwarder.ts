/**
 * Forwards the rows of an outbox under their source ids, singly and in batches, and most of them
 * several times. Some rows share a dedupe key whose window ends between two sendings.
 */
import { enqueueCall } from "../queue/calls.ts";
import type { Evidence, Report } from "../queue/checks.ts";
import { payloadBytes } from "../queue/clients.ts";
import type { Enqueued } from "../queue/history.ts";
import type { QueueCall } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";

interface Row {
  /** Also its payload. */
  readonly sourceId: string;
  readonly dedupeKey: string | undefined;
}

export class Forwarder implements Actor {
  readonly #deps: ActorDependencies;
  readonly #rows: Row[] = [];

  constructor(deps: ActorDependencies) {
    this.#deps = deps;
  }

  async run(): Promise<void> {
    const { scenario, scheduler, network, rng, name, nodes } = this.#deps;
    for (let round = 0; round < 6; round += 1) {
      await scheduler.sleep(rng.between(0, scenario.pauseMs * 4));
      const dedupeKey = rng.chance(0.6) ? "of rows" : undefined;
      this.#rows.push({ sourceId: `${name}.${round}`, dedupeKey });
      const calls = [this.#batch(this.#rows.slice(-3)), this.#single(rng.pick(this.#rows))];
      await Promise.all(calls.map((call) => network.call(rng.pick(nodes), call, callTimeoutMs)));
    }
  }

  check({ history, ledger, clockFaults }: Evidence, report: Report): void {
    // A fast clock may end the window of a source id.
    if (clockFaults) return;
    for (const { sourceId } of this.#rows) {
      const calls = history.enqueueCalls.get(sourceId) ?? [];
      const named = new Set(
        calls.flatMap(({ outcome }) =>
          outcome?.kind === "ok" ? (outcome.response as Enqueued).messageId : [],
        ),
      );
      if (named.size > 1) report("P09 dedupe", sourceId, `stands for ${[...named].join(" and ")}`);
      const ids = ledger.idsOf(sourceId);
      const deaths = ledger.deaths.filter(({ payload }) => payload === sourceId);
      // A redrive may give a dead letter a new id.
      if (ids.length > 1 + deaths.length) report("P08 doubled", sourceId, `was stored as ${ids}`);
    }
  }

  #single(row: Row): QueueCall {
    const { sourceId } = row;
    const request = { queue, ...row, dedupeWindowSeconds: 1 };
    const call = enqueueCall(request, sourceId, payloadBytes(this.#deps.rng, sourceId));
    return { ...call, about: aboutOf(row) };
  }

  #batch(rows: readonly Row[]): QueueCall {
    const messages = rows.map((row) => ({
      ...row,
      payload: Buffer.from(row.sourceId),
      dedupeWindowMs: 1_000,
    }));
    return {
      verb: "enqueue",
      about: {},
      parts: rows.map(aboutOf),
      run: async (queues, signal) =>
        (await queues.enqueueMany({ queue, messages }, { signal })).messages,
    };
  }
}

const queue = "q0";

/** Without the dedupe key, because the general checks take its window to outlast the run. */
function aboutOf({ sourceId }: Row): QueueCall["about"] {
  return { queue, sourceId, payload: sourceId, maxAttempts: 5 };
}
