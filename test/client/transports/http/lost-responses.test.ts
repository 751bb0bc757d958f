/**
 * How the library recovers when a real server's response is lost: the call takes effect once, and
 * the retry learns its result at once.
 */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { LockdClient } from "../../../../src/client/types.ts";
import { createClient } from "../../../../src/index.ts";
import { type RealServer, startRealServer } from "../../../support/real-server.ts";
import { TcpProxy } from "../../../support/tcp-proxy.ts";

const request = { key: "orders/1", owner: "w1", ttlMs: 600_000 };

let server: RealServer;
let way: TcpProxy;
let client: LockdClient;
beforeEach(async () => {
  server = await startRealServer({});
  way = await TcpProxy.before(server.url);
  client = createClient({ endpoints: way.url, closeTimeoutMs: 60_000 });
});
afterEach(async () => {
  await client.close({ releaseSessions: true });
  await way.close();
  await server.stop();
});

describe("a response that got lost", () => {
  test("of an acquire: the retry gets the same lease, long before it expires", async () => {
    way.loseNext();
    const session = await client.acquire(request);
    expect(way.faults).toBe(1);
    // A single grant, not a second one after the first lease expired.
    expect(session.fencingToken).toBe(1);
    await session.save({ n: 1 });
    await session.release();
    expect(await client.load(request.key)).toEqual({ n: 1 });
  });

  test("of an acquire, three times over: still the same lease", async () => {
    way.loseNext(3);
    const session = await client.acquire(request);
    expect([way.faults, session.fencingToken]).toEqual([3, 1]);
  });

  test("of a release: released once, and the next holder's lease is left alone", async () => {
    const session = await client.acquire(request);
    await session.save({ n: 1 });
    way.loseNext();
    await session.release();
    expect(way.faults).toBe(1);
    const next = await client.acquire({ ...request, waitMs: "none" });
    expect([next.fencingToken, next.version]).toEqual([2, 1]);
  });

  test("of an enqueue: one message", async () => {
    // The first lost response makes the library probe whether the server supports dedupe keys.
    for (let round = 1; round <= 3; round += 1) {
      way.loseNext();
      await client.enqueue("q", `payload ${round}`);
    }
    expect(way.faults).toBe(3);
    const payloads: string[] = [];
    for (;;) {
      const message = await client.dequeue("q", { owner: "w", waitMs: "none" });
      if (message === null) break;
      payloads.push(await message.payload.text());
      await message.ack();
    }
    expect(payloads).toEqual(["payload 1", "payload 2", "payload 3"]);
  });
});
