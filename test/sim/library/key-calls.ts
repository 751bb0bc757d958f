/** A program's calls on keys. Each writes a mark of its own, which the oracle looks for. */
import type { LeaseSession } from "../../../src/client/leases/lease-types.ts";
import type { Call } from "./oracle.ts";
import type { Program } from "./program.ts";
import type { Stage } from "./stage.ts";

export const keys = ["a", "b", "pool/1", "pool/2"];

const weights = { withLease: 6, acquireForUpdate: 1, modify: 2, transaction: 2 };

/** The error of work that gives up by itself. */
export class WorkFailed extends Error {
  override readonly name = "WorkFailed";
}

export function callKey(stage: Stage, program: Program): Promise<void> {
  const kind = program.rng.weighted(weights);
  const call = stage.oracle.begin(program, kind);
  return stage.oracle.follow(call, new KeyCall(stage, program, call)[kind]());
}

class KeyCall {
  readonly #stage: Stage;
  readonly #program: Program;
  readonly #call: Call;
  readonly #key: string;

  constructor(stage: Stage, program: Program, call: Call) {
    this.#stage = stage;
    this.#program = program;
    this.#call = call;
    this.#key = program.rng.pick(["a", "a", "b"]);
  }

  async withLease(): Promise<void> {
    const { client, rng } = this.#program;
    const { oracle } = this.#stage;
    const how = rng.weighted({ save: 3, saveAndRelease: 3, nothing: 3, fail: 1 });
    const slots = rng.chance(0.25) ? 2 : undefined;
    const work = async (lease: LeaseSession): Promise<void> => {
      oracle.workBegins(this.#call, lease);
      if (slots !== undefined) oracle.count("slots held");
      // Only long work can lose its lease.
      await this.#takeTime(how === "nothing" ? [0, 6_000, 6_000] : undefined);
      if (how === "nothing") return oracle.workEnds(this.#call, lease);
      this.#call.places = [lease.key];
      await lease[how === "fail" ? "save" : how](this.#state());
      if (how === "fail") throw new WorkFailed("the work gives up");
      await this.#takeTime();
    };
    const options = { ...this.#leaseOptions(), ...this.#limits(), slots };
    await client.withLease(slots === undefined ? this.#key : "pool", work, options);
  }

  async acquireForUpdate(): Promise<void> {
    this.#call.places = [this.#key];
    await this.#program.client.acquireForUpdate(
      { ...this.#leaseOptions(), key: this.#key },
      async (context) => {
        this.#stage.oracle.workBegins(this.#call, context.session);
        await this.#takeTime();
        await context.save(this.#state());
      },
      this.#limits(),
    );
  }

  async modify(): Promise<void> {
    this.#call.places = [this.#key];
    const change = () => this.#takeTime().then(() => this.#state());
    await this.#program.client.modify(this.#key, change, this.#limits());
  }

  async transaction(): Promise<void> {
    const { client, rng } = this.#program;
    const taken = rng.pick([[this.#key], ["a", "b"]]);
    const sends = rng.chance(0.5);
    const options = { ...this.#leaseOptions(), ...this.#limits(), retries: rng.pick([0, 1]) };
    this.#call.places = sends ? [...taken, "receipts"] : taken;
    await client.transaction(async (tx) => {
      this.#stage.oracle.txnIds.push(tx.txnId);
      for (const key of taken) {
        const lease = await tx.acquire(key);
        this.#stage.oracle.workBegins(this.#call, lease);
        await lease.save(this.#state());
      }
      if (sends) await tx.enqueue("receipts", this.#state());
      await this.#takeTime();
    }, options);
  }

  /** No two states are equal, so that a second run of the same work shows in the store. */
  #state(): object {
    return { mark: this.#call.mark, run: this.#stage.nextNumber() };
  }

  async #takeTime(choicesMs = [0, 0, 0, 20, 3_000]): Promise<void> {
    const { rng } = this.#program;
    const msMax = rng.pick(choicesMs);
    if (msMax > 0) await this.#program.sleep(rng.between(0, msMax));
  }

  #leaseOptions(): { owner: string; ttlMs: number; waitMs: number } {
    const { name, rng } = this.#program;
    return { owner: name, ttlMs: rng.pick([2_000, 3_000, 6_000]), waitMs: 30_000 };
  }

  #limits(): { signal?: AbortSignal; timeoutMs?: number } {
    const { rng } = this.#program;
    const signal = this.#program.ownSignal();
    return rng.pick([{ signal }, { signal }, { signal }, {}, { timeoutMs: rng.between(5, 4_000) }]);
  }
}
