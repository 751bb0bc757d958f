/**
 * A server under queue load, killed with -9 and started again: no acknowledged message is lost, no
 * message comes again after an acknowledged ack, no token comes twice.
 */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../examples/support/free-port.ts";
import { LockdApiError, LockdError } from "../../src/api/errors.ts";
import type { Delivery } from "../../src/api/queues.ts";
import type { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import type { KillChaosOptions } from "./kill-chaos.ts";
import { QueueLedger } from "./queue-ledger.ts";
import { clientOf, encryptionFlags, startServer, untilServing } from "./server-process.ts";

const producers = 4;
const consumers = 4;
const subscribers = 2;
const queue = "chaos";

/** Lease length in seconds; short, so that messages leased at a kill are soon redelivered. */
const visibilityTimeoutSeconds = 2;

/** Bytes of every tenth payload: too long to be stored inside the record. */
const longPayloadBytes = 20_000;

async function textOf(delivery: Delivery): Promise<string> {
  if (delivery.payload instanceof Uint8Array) return Buffer.from(delivery.payload).toString();
  const chunks: Uint8Array[] = [];
  for await (const chunk of delivery.payload) chunks.push(chunk);
  return Buffer.concat(chunks).toString();
}

class QueueWorkload {
  readonly ledger = new QueueLedger();
  #count = 0;

  async produce({ queues }: HttpLockd): Promise<void> {
    for (;;) {
      this.#count += 1;
      const text = `message ${this.#count} `;
      const payload = this.#count % 10 === 0 ? text.padEnd(longPayloadBytes, "x") : text;
      this.ledger.enqueueSent(payload);
      const { messageId } = await queues.enqueue({ queue }, Buffer.from(payload));
      this.ledger.enqueued(messageId, payload);
    }
  }

  async consume({ queues }: HttpLockd): Promise<void> {
    for (let round = 0; ; round += 1) {
      const request = { queue, owner: "chaos", visibilityTimeoutSeconds, waitSeconds: 2 };
      for (const delivery of await queues.dequeue({ ...request, pageSize: 1 + (round % 4) })) {
        await this.settle({ queues }, delivery);
      }
    }
  }

  async subscribe({ queues }: HttpLockd): Promise<void> {
    const request = { queue, owner: "chaos", visibilityTimeoutSeconds, pageSize: 4 };
    for await (const delivery of await queues.subscribe(request)) {
      await this.settle({ queues }, delivery);
    }
  }

  /** Most deliveries are acked, some are nacked, some are left to expire. */
  async settle({ queues }: Pick<HttpLockd, "queues">, delivery: Delivery): Promise<void> {
    const { messageId, fencingToken } = delivery;
    this.ledger.delivered({ messageId, fencingToken, payload: await textOf(delivery) });
    const chance = Math.random();
    if (chance < 0.1) return;
    if (chance < 0.2) {
      await queues.nack({ ...delivery, intent: "defer" });
      return;
    }
    this.ledger.ackSent(messageId);
    await queues.ack({ ...delivery });
    this.ledger.acked(messageId);
  }

  /** Consumes all remaining messages; an expected one that is missing was lost. */
  async drain({ queues }: HttpLockd): Promise<void> {
    for (;;) {
      const request = { queue, owner: "drain", visibilityTimeoutSeconds: 60, pageSize: 64 };
      const waitSeconds = this.ledger.missing().length > 0 ? visibilityTimeoutSeconds + 3 : -1;
      const page = await queues.dequeue({ ...request, waitSeconds }).catch((error: unknown) => {
        if (error instanceof LockdApiError && error.code === "waiting") return [];
        throw error;
      });
      if (page.length === 0) break;
      for (const delivery of page) {
        const { messageId, fencingToken } = delivery;
        this.ledger.delivered({ messageId, fencingToken, payload: await textOf(delivery) });
        await queues.ack({ ...delivery });
        this.ledger.acked(messageId);
      }
    }
    const missing = this.ledger.missing();
    if (missing.length > 0) throw new Error(`lost: ${missing.slice(0, 5).join(", ")}`);
  }
}

/** Runs until the server is gone; only lockd's own failures are expected. */
async function runClient(
  work: (lockd: HttpLockd) => Promise<void>,
  lockd: HttpLockd,
): Promise<void> {
  for (;;) {
    try {
      await work(lockd);
    } catch (error) {
      if (!(error instanceof LockdError)) throw error;
      // An expired lease under load is normal; only a dead server stops the client.
      if (!(error instanceof LockdApiError)) return;
    }
  }
}

/** @throws when a message was lost, or came after its ack, or a token came twice */
export async function runQueueChaos({ cycles, log }: KillChaosOptions): Promise<string> {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-queue-chaos-"));
  // This is the one chaos test that runs on an encrypted store.
  const flags = await encryptionFlags();
  const port = await freePort();
  const workload = new QueueWorkload();
  const { ledger } = workload;
  for (let cycle = 0; cycle <= cycles; cycle += 1) {
    const server = startServer(directory, port, flags);
    const lockd = clientOf(port, cycle);
    await untilServing(lockd);
    if (cycle === cycles) {
      await workload.drain(lockd);
      await lockd.close();
      server.kill("SIGTERM");
      await once(server, "exit");
      break;
    }
    const clients = [
      ...Array.from({ length: producers }, () => runClient((to) => workload.produce(to), lockd)),
      ...Array.from({ length: consumers }, () => runClient((to) => workload.consume(to), lockd)),
      ...Array.from({ length: subscribers }, () =>
        runClient((to) => workload.subscribe(to), lockd),
      ),
    ];
    await sleep(150 + Math.random() * 350);
    server.kill("SIGKILL");
    await once(server, "exit");
    await lockd.close();
    await Promise.all(clients);
    if ((cycle + 1) % 10 === 0) log(`${cycle + 1} kills, ${ledger.enqueues} messages`);
  }
  rmSync(directory, { recursive: true });
  return (
    `${cycles} kills, ${ledger.enqueues} acknowledged messages all delivered, ` +
    `${ledger.acks} acks final, ${ledger.unknown} unanswered messages that turned out to be there`
  );
}
