/**
 * Clients that use ids as keys beside the queues. The first one makes their namespaces exact while
 * the others already take keys there, so either may win.
 */
import type { ServedLockd } from "../../../src/api/lockd.ts";
import { foldKey } from "../../../src/api/names.ts";
import { wholeBody } from "../response.ts";
import type { QueueCall, QueueOperation } from "./queue-network.ts";
import { type ClientDependencies, callTimeoutMs } from "./worker.ts";

const namespaces = ["a", "b", "c"];
const keys = ["Ann+1@x: é/請", "aNN+1@x: é/請"];

export interface KeyAnswer {
  readonly namespace: string;
  readonly isExact: boolean;
  /** The key that was taken, and the spelling that its previous holder had left in its state. */
  readonly key?: string;
  readonly found?: string | undefined;
}

export class KeyUser {
  readonly #deps: ClientDependencies;

  constructor(deps: ClientDependencies) {
    this.#deps = deps;
  }

  async run(): Promise<void> {
    const { name, network, nodes, rng, scenario, scheduler } = this.#deps;
    for (const [at, namespace] of [...namespaces, ...namespaces].entries()) {
      // All of them reach a namespace at about the same time.
      const dueMs = scenario.startMs + at * 1_000;
      await scheduler.sleep(Math.max(0, dueMs - scheduler.now) + rng.between(0, 60));
      const key = rng.pick(keys);
      const run: QueueCall["run"] = (_queues, _signal, lockd) =>
        name.endsWith("0") ? makeExact(lockd, namespace) : useKey(lockd, namespace, key);
      await network.call(rng.pick(nodes), { verb: "key", about: {}, run }, callTimeoutMs);
    }
  }
}

async function makeExact(lockd: ServedLockd, namespace: string): Promise<KeyAnswer> {
  await lockd.queries.setNamespaceConfig({ namespace, keys: "exact" });
  return { namespace, isExact: true };
}

async function useKey(lockd: ServedLockd, namespace: string, key: string): Promise<KeyAnswer> {
  const request = { namespace, key, owner: "w", ttlSeconds: 2, blockSeconds: -1 };
  const { leaseId, txnId, fencingToken, folded } = await lockd.acquire(request);
  const lease = { namespace, key, leaseId, txnId, fencingToken };
  const { exists, body } = await lockd.get(lease);
  const found = exists ? JSON.parse(Buffer.from(await wholeBody(body)).toString()).key : undefined;
  await lockd.update(lease, Buffer.from(JSON.stringify({ key })));
  await lockd.release(lease);
  return { namespace, isExact: folded !== true, key, found };
}

/** All answers and all stored keys must agree on whether a namespace is exact. */
export function keyCaseFaults(operations: readonly QueueOperation[], names: readonly string[]) {
  const answers = operations.flatMap(({ verb, outcome }) =>
    verb === "key" && outcome?.kind === "ok" ? [outcome.response as KeyAnswer] : [],
  );
  return namespaces.flatMap((namespace) => {
    const isExact = names.includes(`n/${namespace}`);
    const stored = names.filter((name) => name.startsWith(`k/${namespace}/`));
    const wrong = [
      ...stored.filter((name) => (name !== foldKey(name)) !== isExact),
      ...answers
        .filter((one) => one.namespace === namespace)
        .filter((one) => one.isExact !== isExact || (isExact && (one.found ?? one.key) !== one.key))
        .map((one) => JSON.stringify(one)),
    ];
    return wrong.map((text) => `${namespace} ${isExact ? "is exact" : "folds"}, but: ${text}`);
  });
}
