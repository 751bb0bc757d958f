/**
 * Programs that append to one list with the library's `modify`, beside one that does so under a
 * lease. The list shows how often each call has taken effect.
 */
import { apiErrorOf, LockdError, LockdTransportError } from "../../../src/api/errors.ts";
import type { LockdCall } from "../../../src/api/lockd.ts";
import { clientOver } from "../../../src/client/client.ts";
import type { LockdClient } from "../../../src/client/types.ts";
import { absentRecord, type KeyRecord, recordName } from "../../../src/engine/keys/key-record.ts";
import { decodeRecord } from "../../../src/engine/keys/record-codec.ts";
import { SimProcess } from "../process.ts";
import type { Evidence, Report } from "../queue/checks.ts";
import type { QueueCall, QueueOutcome } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";
import { HardwareClock, SimClock } from "../sim-clock.ts";

const key = "modified";
const name = recordName("default", key);
const waitMs = 4_000;
const lost: QueueOutcome = { kind: "failed", code: "transport", unknown: true };

export class Modifiers implements Actor {
  readonly #deps: ActorDependencies;
  /** By its entry, how often a call may have taken effect. */
  readonly #allowed = new Map<string, readonly number[]>();
  /** The id and the lease id of each `replace`. */
  readonly #leased = new Set<string>();
  #record: KeyRecord = absentRecord;

  constructor(deps: ActorDependencies) {
    this.#deps = deps;
    deps.cluster.truth.watch((written, object) => {
      if (written !== name) return;
      if (object === undefined) this.#deleted();
      else this.#landing(decodeRecord(name, object.bytes).record);
    });
  }

  async run(): Promise<void> {
    const one = this.#client();
    const other = this.#client();
    const holder = this.#client();
    const modify = (client: LockdClient) => (entry: string) =>
      client.modify<string[]>(key, (list = []) => [...list, entry], { waitMs });
    await Promise.all([
      this.#append("a", modify(one)),
      this.#append("b", modify(one)),
      this.#append("c", modify(other)),
      this.#append("held", (entry) =>
        holder.withLease(key, { waitMs, ttlMs: 3_000 }, async (lease) => {
          await lease.save([...(await lease.loadOr([])), entry]);
        }),
      ),
    ]);
  }

  check(_evidence: Evidence, report: Report): void {
    const { location } = this.#record.state ?? {};
    const list: string[] =
      location?.kind === "inline" ? JSON.parse(Buffer.from(location.bytes).toString()) : [];
    for (const [entry, allowed] of this.#allowed) {
      const times = list.filter((one) => one === entry).length;
      if (!allowed.includes(times)) report("P09 modify", entry, `took effect ${times} times`);
    }
  }

  /** A retention may delete the record before its first commit, with an expired lease in it. */
  #deleted(): void {
    const { state, fencingToken } = this.#record;
    if (state !== undefined) this.#deps.cluster.violate("P09 modify", `${name} was deleted`);
    this.#record = { ...absentRecord, fencingToken };
  }

  /** A commit is the holder's, or takes a new token of a free key. */
  #landing(after: KeyRecord): void {
    const before = this.#record;
    this.#record = after;
    if (after.version === before.version) return;
    const { cluster } = this.#deps;
    if (before.lease === undefined && after.fencingToken <= before.fencingToken) {
      cluster.violate("P02 tokens", `${name}: version ${after.version} has no token of its own`);
    }
    const id = before.lease?.id;
    const committer = after.lastCommit?.leaseId;
    if (id === undefined || committer === id || this.#leased.has(`${committer} ${id}`)) return;
    cluster.violate("P01 holder", `${name}: modified while lease ${id} held it`);
  }

  async #append(caller: string, append: (entry: string) => Promise<unknown>): Promise<void> {
    const { scenario, scheduler, rng, cluster } = this.#deps;
    for (let round = 0; round < 6; round += 1) {
      // The callers often start together, so that they conflict.
      const stepMs = scenario.pauseMs * 2;
      await scheduler.sleep(stepMs - (scheduler.now % stepMs) + rng.between(0, 20));
      const entry = `${caller}${round}`;
      const allowed = await append(entry).then(
        () => [1],
        (error: unknown) => {
          if (error instanceof LockdError) return error.outcomeUnknown ? [0, 1] : [0];
          cluster.violate("P15 error codes", String(error));
          return [];
        },
      );
      if (caller !== "held") this.#allowed.set(entry, allowed);
    }
  }

  #client(): LockdClient {
    const { scheduler, rng } = this.#deps;
    const hardware = new HardwareClock(scheduler, { originMs: 0, offsetMs: 0, rate: 1 });
    const clock = new SimClock({ scheduler, hardware, process: new SimProcess() });
    const verbs = [
      "acquire",
      "keepAlive",
      "release",
      "status",
      "describe",
      "get",
      "update",
      "replace",
    ];
    const methods = verbs.map((verb) => [verb, (...args: object[]) => this.#send(verb, args)]);
    const transport = { ...Object.fromEntries(methods), abandon: async () => ({}) };
    return clientOver(() => transport, { clock, random: rng });
  }

  /** One attempt, so that every failure reaches the library. */
  async #send(verb: string, [sent, ...rest]: readonly object[]): Promise<unknown> {
    const { network, nodes, rng, cluster } = this.#deps;
    const { timeoutMs = callTimeoutMs } = rest.at(-1) as LockdCall;
    // The default owner has the id of the process, which must stay out of the trace.
    const request = { ...Object(sent), owner: "program" };
    if (verb === "replace") this.#leased.add(`${request.id} ${request.leaseId}`);
    const run: QueueCall["run"] = (_queues, signal, lockd) =>
      Reflect.get(lockd, verb).call(lockd, request, ...rest.slice(0, -1), { signal });
    const { faults } = cluster.summary();
    const doubled = faults.get("net-duplicate");
    const ends = verb === "release" || verb === "replace" ? request.leaseId : undefined;
    const call = { verb: "modify", about: { verb, ends }, run } as const;
    const calling = network.call(rng.pick(nodes), call, timeoutMs);
    // No transport resends a first `replace`. The second copy stands for a request that is late.
    const isLate = verb === "replace" && faults.get("net-duplicate") !== doubled;
    const outcome = await calling.then((its) => (isLate ? lost : its));
    if (outcome.kind === "broken") throw new Error(outcome.what);
    if (outcome.kind === "ok") return outcome.response;
    const details = { outcomeUnknown: outcome.unknown };
    throw outcome.code === "transport" || outcome.code === "caller_gone"
      ? new LockdTransportError("transport", `no response to ${verb}`, details)
      : apiErrorOf(outcome.code, verb, details);
  }
}
