/** What can be held: a key, a message, and both in one transaction. */
import type { Engine } from "../../../../src/engine/engine.ts";

export const ttlSeconds = 30;
export const payload = Buffer.from("m");

export interface Held {
  renew(engine: Engine): Promise<unknown>;
  finish(engine: Engine): Promise<unknown>;
}

export interface Subject {
  readonly name: string;
  prepare?(engine: Engine): Promise<unknown>;
  hold(engine: Engine): Promise<Held>;
  /** True if another owner has got it. */
  take(engine: Engine): Promise<boolean>;
}

const txnId = "c5v9k2p1r8s3t6u0v4a0";

function acquire(engine: Engine, key: string, more: { owner: string; txnId?: string }) {
  return engine.acquire({ key, ttlSeconds, blockSeconds: -1, ...more });
}

function dequeue(engine: Engine, owner: string) {
  const request = { queue: "q", owner, waitSeconds: -1, visibilityTimeoutSeconds: ttlSeconds };
  return engine.queues.dequeue(request);
}

const key: Subject = {
  name: "key",
  async hold(engine) {
    const lease = await acquire(engine, "k", { owner: "holder" });
    return {
      renew: (next) => next.keepAlive({ ...lease, ttlSeconds }),
      finish: (next) => next.update(lease, Buffer.from("1")).then(() => next.release(lease)),
    };
  },
  take: (engine) => acquire(engine, "k", { owner: "rival" }).then(() => true),
};

const message: Subject = {
  name: "message",
  prepare: (engine) => engine.queues.enqueue({ queue: "q" }, payload),
  async hold(engine) {
    const [delivery] = await dequeue(engine, "holder");
    if (delivery === undefined) throw new Error("the message was not delivered");
    let lease = delivery;
    return {
      async renew(next) {
        const { metaEtag } = await next.queues.extend({ ...lease, extendBySeconds: ttlSeconds });
        lease = { ...lease, metaEtag };
      },
      finish: (next) => next.queues.ack(lease),
    };
  },
  take: async (engine) => (await dequeue(engine, "rival")).length > 0,
};

const transaction: Subject = {
  name: "transaction",
  async hold(engine) {
    const lease = await acquire(engine, "t", { owner: "holder", txnId });
    await engine.update(lease, Buffer.from("1"));
    await engine.queues.enqueue({ queue: "sent", txnId }, payload);
    return {
      renew: (next) => next.keepAlive({ ...lease, ttlSeconds }),
      async finish(next) {
        await next.release(lease);
        const sent = await next.queues.dequeue({ queue: "sent", owner: "o", waitSeconds: -1 });
        if (sent.length !== 1) throw new Error("the transaction was rolled back");
      },
    };
  },
  take: (engine) => acquire(engine, "t", { owner: "rival" }).then(() => true),
};

export const subjects: readonly Subject[] = [key, message, transaction];

/** Calls that must be granted at once. The queue "ready" has a message. */
export const firstCalls: Record<string, (engine: Engine) => Promise<unknown>> = {
  acquire: (engine) => acquire(engine, "free", { owner: "o" }),
  dequeue: (engine) => engine.queues.dequeue({ queue: "ready", owner: "o", waitSeconds: -1 }),
};
