/** The clients of a soak test. Each loops at its own pace until it is stopped. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { LockdError } from "../../src/api/errors.ts";
import type { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import type { LockdClient } from "../../src/client/types.ts";
import { ListeningWork } from "./listening-work.ts";
import { keysOfKind, ordersQueue, sharedKey, soakTxnId } from "./names.ts";

/** Producers pause while more messages than this are waiting. */
const backlogMax = 200;
/** Every nth payload and attachment is too large to be inlined. */
const largeEvery = 5;
const largeBytes = 40_000;

export interface Counts {
  committed: number;
  rolledBack: number;
  abandoned: number;
  expired: number;
  killed: number;
  enqueued: number;
  acked: number;
  handled: number;
}

export class SoakClients {
  readonly counts: Counts = {
    committed: 0,
    rolledBack: 0,
    abandoned: 0,
    expired: 0,
    killed: 0,
    enqueued: 0,
    acked: 0,
    handled: 0,
  };
  /** How often lockd refused, by code. */
  readonly refusals = new Map<string, number>();
  readonly listening: ListeningWork;
  readonly #client: LockdClient;
  readonly #lockd: HttpLockd;
  readonly #port: number;
  #number = 0;
  #stopped = false;

  constructor(options: { client: LockdClient; lockd: HttpLockd; port: number }) {
    this.#client = options.client;
    this.#lockd = options.lockd;
    this.#port = options.port;
    this.listening = new ListeningWork(options.client, () => {
      this.counts.handled += 1;
    });
  }

  /** Resolves when all of them have stopped. */
  async run(): Promise<void> {
    const transfers = Array.from({ length: 4 }, () => this.#runClient(10, () => this.#transfer()));
    await Promise.all([
      ...transfers,
      this.#runClient(20, () => this.#rollBack()),
      this.#runClient(100, () => this.#abandon()),
      this.#runClient(100, () => this.#expire()),
      this.#runClient(5, () => this.#produce()),
      this.#runClient(5, () => this.#produce()),
      this.#runClient(20, () => this.#consume()),
      this.#runClient(50, () => this.listening.produce()),
      this.#runClient(2_000, () => this.#killed()),
    ]);
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Consumes the messages that departed clients left in the queue. */
  async drain(visibilityMs: number): Promise<void> {
    for (;;) {
      const callOptions = { owner: "drain", waitMs: visibilityMs + 1_000 };
      const message = await this.#client.dequeue(ordersQueue, callOptions);
      if (message === null) return;
      await message.ack();
    }
  }

  /** Refusals by lockd are expected under load; any other error ends the soak. */
  async #runClient(pauseMs: number, round: () => Promise<void>): Promise<void> {
    while (!this.#stopped) {
      await sleep(pauseMs * (0.5 + Math.random()));
      await round().catch((error: unknown) => {
        if (!(error instanceof LockdError)) throw error;
        this.refusals.set(error.code, (this.refusals.get(error.code) ?? 0) + 1);
      });
    }
  }

  #next(): number {
    this.#number += 1;
    return this.#number;
  }

  #body(number: number): Buffer {
    return Buffer.alloc(number % largeEvery === 0 ? largeBytes : 100, "x");
  }

  /** One transaction: updates two keys, replaces their statements, and acks the order. */
  async #transfer(fails = false): Promise<void> {
    const number = this.#next();
    const from = number % keysOfKind;
    const keys = [from, from + 1 + (number % (keysOfKind - 1))].map((at) => sharedKey("a", at));
    await this.#client.transaction(
      async (tx) => {
        const message = await tx.dequeue(ordersQueue, { waitMs: "none" });
        await message?.payload.bytes();
        for (const key of await tx.acquireAll(keys)) {
          const { n } = await key.loadOr({ n: 0 });
          await key.save({ n: n + 1 });
          const name = `statement-${n % 2}`;
          await key.attachments.attach({ name, body: this.#body(number) });
          await key.attachments.delete({ name: `statement-${(n + 1) % 2}` });
        }
        if (fails) throw new RollBack();
      },
      { ttlMs: 8_000, waitMs: 8_000 },
    );
    this.counts.committed += 1;
  }

  async #rollBack(): Promise<void> {
    await this.#transfer(true).catch((error: unknown) => {
      if (!(error instanceof RollBack)) throw error;
      this.counts.rolledBack += 1;
    });
  }

  /** Stages changes on two keys, takes a message, and abandons the transaction. */
  async #abandon(): Promise<void> {
    const number = this.#next();
    const txnId = soakTxnId(number);
    const owner = "abandoning";
    for (const at of [number, number + 1].map((one) => one % keysOfKind).sort((a, b) => a - b)) {
      const key = sharedKey("abandoned", at);
      const callOptions = { key, owner, txnId, ttlSeconds: 1, blockSeconds: 3 };
      const lease = { ...(await this.#lockd.acquire(callOptions)), key };
      const text = this.#body(number).toString();
      await this.#lockd.update(lease, Buffer.from(JSON.stringify({ text })));
      await this.#lockd.attachments.attach({ ...lease, name: "left" }, this.#body(number));
    }
    this.counts.abandoned += 1;
    const request = { queue: ordersQueue, owner, txnId, waitSeconds: -1 };
    await this.#lockd.queues.dequeue({ ...request, visibilityTimeoutSeconds: 1 });
  }

  /** Stages a change under a lease without a joint transaction, and lets the lease expire. */
  async #expire(): Promise<void> {
    const number = this.#next();
    const key = sharedKey("expired", number);
    const callOptions = { key, owner: "expiring", ttlSeconds: 1, blockSeconds: -1 };
    const lease = { ...(await this.#lockd.acquire(callOptions)), key };
    await this.#lockd.attachments.attach({ ...lease, name: "left" }, this.#body(number));
    this.counts.expired += 1;
  }

  async #produce(): Promise<void> {
    const { pendingCandidates } = await this.#client.queueStats(ordersQueue);
    if (pendingCandidates > backlogMax) return;
    await this.#client.enqueue(ordersQueue, this.#body(this.#next()));
    this.counts.enqueued += 1;
  }

  async #consume(): Promise<void> {
    const callOptions = { owner: "consumer", waitMs: 500, visibilityMs: 2_000 };
    const message = await this.#client.dequeue(ordersQueue, callOptions);
    if (message === null) return;
    const chance = Math.random();
    // Some deliveries are left to expire, some are nacked.
    if (chance < 0.05) return;
    if (chance < 0.15) await message.defer();
    else {
      await message.ack();
      this.counts.acked += 1;
    }
  }

  /** A client process that is killed in the middle of a transaction. */
  async #killed(): Promise<void> {
    const script = path.join(import.meta.dirname, "killed-client.ts");
    const args = ["--no-warnings", script, String(this.#port), String(this.#next())];
    const child = spawn(process.execPath, args, { stdio: ["ignore", "ignore", "ignore", "ipc"] });
    const ended = once(child, "exit");
    await Promise.race([once(child, "message"), ended]);
    await sleep(Math.random() * 200);
    child.kill("SIGKILL");
    await ended;
    this.counts.killed += 1;
  }
}

class RollBack extends Error {
  override readonly name = "RollBack";
}
