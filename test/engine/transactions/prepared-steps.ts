/** The steps that the tests of prepared transactions share. */
import type { DecideRequest } from "../../../src/api/transactions.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { refusal } from "../../conformance/lockd-suite.ts";

export { refusal };

export const txnId = "000000000000000000v0";
export const decider = "postgres:shop:5d1c";
export const both = ["commit", "rollback"] as const;
export const body = Buffer.from("1");

export function hold(engine: Engine, key: string, request: object = { txnId }) {
  return engine.acquire({ key, owner: "w", ttlSeconds: 20, blockSeconds: -1, ...request });
}

export async function take(engine: Engine, request: object = {}) {
  const asked = { queue: "orders", owner: "w", waitSeconds: -1, visibilityTimeoutSeconds: 20 };
  const [delivery] = await engine.queues.dequeue({ ...asked, ...request });
  if (delivery === undefined) throw new Error("no delivery");
  return delivery;
}

export function named(...keys: readonly string[]) {
  return { participants: keys.map((key) => ({ namespace: "default", key })) };
}

/** The state after a request with the decider, or the code of its error. */
export function send(engine: Engine, state: string, request: DecideRequest = {}): Promise<string> {
  return engine.transactions.decide({ txnId, state, decider, ...request }).then(
    (result) => result.state,
    (error: { code?: string }) => error.code ?? Promise.reject(error),
  );
}

/** Changes one key, holds another, and receives an order with its state. */
export async function begin(engine: Engine) {
  await engine.queues.enqueue({ queue: "orders", group: "g" }, body);
  const delivery = await take(engine, { txnId, withState: true });
  const changed = await hold(engine, "changed");
  await engine.update(changed, body);
  return { delivery, changed, unchanged: await hold(engine, "unchanged") };
}

/** As `begin`; it also enqueues a mail, and prepares the transaction. */
export async function prepare(engine: Engine) {
  const begun = await begin(engine);
  await engine.queues.enqueue({ queue: "mails", txnId, dedupeKey: "m", group: "g" }, body);
  const state = await send(engine, "pending", named("unchanged"));
  if (state !== "pending") throw new Error(`the prepare got ${state}`);
  return begun;
}

/** What another program gets of the transaction's keys and messages; it takes what is free. */
export async function available(engine: Engine) {
  const isGot = async (call: Promise<unknown>): Promise<boolean> => {
    const code = await refusal(call);
    if (code !== "" && code !== "waiting") throw new Error(code);
    return code === "";
  };
  return {
    version: (await engine.describe({ key: "changed" })).version,
    changed: await isGot(hold(engine, "changed", {})),
    unchanged: await isGot(hold(engine, "unchanged", {})),
    order: await isGot(take(engine)),
    mail: await isGot(take(engine, { queue: "mails" })),
  };
}

export const outcomes = {
  pending: { version: 0, changed: false, unchanged: false, order: false, mail: false },
  commit: { version: 1, changed: true, unchanged: true, order: false, mail: true },
  rollback: { version: 0, changed: true, unchanged: true, order: true, mail: false },
};
