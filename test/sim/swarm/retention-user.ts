/**
 * Gives the namespace of the other clients a retention of one second, sweeps often, and keeps
 * emptying and taking a few keys there. Every write and deletion of a key's record is checked.
 */
import type { ServedLockd } from "../../../src/api/lockd.ts";
import { isQueueKey } from "../../../src/api/names.ts";
import {
  absentRecord,
  type KeyRecord,
  keyOfRecordName,
  recordName,
} from "../../../src/engine/keys/key-record.ts";
import { decodeRecord } from "../../../src/engine/keys/record-codec.ts";
import { tokenJumpMin } from "../../../src/engine/records/store-mark.ts";
import type { SimNode } from "../node.ts";
import type { QueueCall } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";

const retentionSeconds = 1;
const keys = ["order-1", "order-2", "order-3", "order-4"];
const uses = ["lock", "lock", "empty", "empty", "save", "attach", "leave", "replace"] as const;
const state = Buffer.from("{}");

type Counters = Pick<KeyRecord, "fencingToken" | "version">;

/** The response is true if the key had no record, and its token was above a floor. */
async function useKey(lockd: ServedLockd, key: string, use: (typeof uses)[number], id: string) {
  const before = await lockd.status({ key });
  if (use === "replace") {
    const { version: ifVersion, stateEtag: ifStateEtag } = before;
    await lockd.replace({ key, id, ifVersion, ifStateEtag, state: "{}" });
    return false;
  }
  const request = { key, owner: "buyer", ttlSeconds: 2, blockSeconds: -1 };
  const { leaseId, txnId, fencingToken } = await lockd.acquire(request);
  const lease = { key, leaseId, txnId, fencingToken };
  if (use === "save" || use === "empty") await lockd.update(lease, state);
  if (use === "empty") await lockd.remove(lease);
  if (use === "attach") await lockd.attachments.attach({ ...lease, name: "bill" }, state);
  if (use !== "leave") await lockd.release(lease);
  return before.fencingToken === 0 && fencingToken > 1;
}

export class RetentionUser implements Actor {
  readonly #deps: ActorDependencies;
  /** Of each key, also a deleted one: the highest that it has had. */
  readonly #highest = new Map<string, Counters>();
  /** The highest token that an engine has given to any key. */
  #highestGiven = 0;
  /** The old store may have given out all tokens and versions up to this one since its backup. */
  #givenBeforeRestore = 0;
  /** Leases that a restore has kept, because their commit was decided before the backup. */
  readonly #restoredLeases = new Set<string | undefined>();
  #isWorking = true;

  constructor(deps: ActorDependencies) {
    this.#deps = deps;
    const { truth } = deps.cluster;
    truth.watch((name, object, isRestored) => {
      if (isRestored) this.#givenBeforeRestore = this.#highestGiven + tokenJumpMin;
      if (!name.startsWith(recordName("default", "")) || isQueueKey(keyOfRecordName(name))) return;
      const [before = absentRecord, after] = [truth.durable.get(name), object].map(
        (one) => one && decodeRecord(name, one.bytes).record,
      );
      if (after === undefined) this.#checkDeletion(name, before);
      else if (!isRestored) this.#checkWrite(name, before, after);
      else if (after.lease !== undefined) this.#restoredLeases.add(after.lease.id);
    });
  }

  async run(): Promise<void> {
    const { name } = this.#deps;
    const sweeping = this.#sweep();
    await Promise.all([this.#work(`${name}a`), this.#work(`${name}b`), this.#overtake()]);
    this.#isWorking = false;
    await sweeping;
  }

  async #work(worker: string): Promise<void> {
    const { scheduler, rng } = this.#deps;
    for (let round = 0; round < 10; round += 1) {
      await scheduler.sleep(rng.between(0, 2_500));
      const key = rng.pick(keys);
      const use = rng.pick(uses);
      const id = `${worker}-${round}`.padEnd(16, "_");
      await this.#call({ key, use }, (_queues, _signal, lockd) => useKey(lockd, key, use, id));
    }
  }

  /**
   * A node stands still somewhere in the acquire of a new key, while another takes that key and
   * deletes it. Chance would seldom bring that about.
   */
  async #overtake(): Promise<void> {
    const { scenario, scheduler, network, nodes, rng } = this.#deps;
    const [slow, fast] = nodes;
    if (slow === undefined || fast === undefined || !scenario.rates.get("node-pause")) return;
    for (const key of ["raced-1", "raced-2"]) {
      await scheduler.sleep(rng.between(1_000, 8_000));
      const lock: QueueCall["run"] = (_queues, _signal, lockd) => useKey(lockd, key, "lock", "");
      const stall: QueueCall["run"] = (_queues, _signal, lockd) => {
        scheduler.after(rng.between(1, 8), () => slow.process.up && slow.freeze());
        scheduler.after(6_000, () => slow.process.frozen && slow.thaw());
        return lockd.acquire({ key, owner: "buyer", ttlSeconds: 10, blockSeconds: -1 });
      };
      const call = { verb: "retention", about: { key } } as const;
      const stalled = network.call(slow, { ...call, run: stall }, callTimeoutMs);
      await scheduler.sleep(100);
      await network.call(fast, { ...call, run: lock }, callTimeoutMs);
      await scheduler.sleep(2_500);
      await this.#sweepAt(fast);
      await stalled;
    }
  }

  #sweepAt(node: SimNode): Promise<unknown> {
    const run: QueueCall["run"] = (_queues, signal) => node.engine.sweep({ opsMax: 200, signal });
    return this.#deps.network.call(node, { verb: "sweep", about: {}, run }, callTimeoutMs);
  }

  async #sweep(): Promise<void> {
    const { scheduler, nodes, rng } = this.#deps;
    const turnOn: QueueCall["run"] = (_queues, _signal, lockd) =>
      lockd.queries.setNamespaceConfig({ retentionSeconds });
    for (let isOn = false; this.#isWorking; await scheduler.sleep(rng.between(200, 1_500))) {
      if (!isOn) isOn = (await this.#call({}, turnOn)).kind === "ok";
      await this.#sweepAt(rng.pick(nodes));
    }
  }

  #call(about: QueueCall["about"], run: QueueCall["run"]) {
    const { network, nodes, rng } = this.#deps;
    return network.call(rng.pick(nodes), { verb: "retention", about, run }, callTimeoutMs);
  }

  #checkWrite(name: string, before: KeyRecord, { fencingToken, version }: KeyRecord): void {
    const { cluster } = this.#deps;
    const highest = this.#highest.get(name) ?? absentRecord;
    const tokenUsed = Math.max(highest.fencingToken, this.#givenBeforeRestore);
    if (fencingToken !== before.fencingToken && fencingToken <= tokenUsed) {
      cluster.violate("P02 tokens", `${name}: token ${fencingToken} after ${tokenUsed}`);
    }
    const isDecidedBefore = this.#restoredLeases.has(before.lease?.id);
    const versionUsed = Math.max(highest.version, isDecidedBefore ? 0 : this.#givenBeforeRestore);
    if (version !== before.version && version <= versionUsed) {
      cluster.violate("P02 versions", `${name}: version ${version} after ${versionUsed}`);
    }
    this.#highest.set(name, { fencingToken, version: Math.max(version, highest.version) });
    this.#highestGiven = Math.max(this.#highestGiven, fencingToken);
  }

  #checkDeletion(name: string, record: KeyRecord): void {
    const { cluster, scenario } = this.#deps;
    const { state, attachments, staged, lease, updatedAtMs } = record;
    if (state !== undefined || attachments.length > 0 || staged !== undefined) {
      cluster.violate("P08 lost", `${name}: deleted with its data`);
    }
    const freeMs = cluster.nowUnix * 1000 - (lease?.expiresAtMs ?? updatedAtMs);
    if (!scenario.clockFaults && freeMs < retentionSeconds * 1000) {
      cluster.violate("P01 holder", `${name}: deleted after ${freeMs} ms without a holder`);
    }
  }
}
