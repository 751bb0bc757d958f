/** Long bodies of known length: the response ends with their last byte. */
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, expect, test } from "vitest";
import type { BodyOutStream, ServedLockd } from "../../src/api/lockd.ts";
import { noCluster } from "../../src/features/islands/engine/consensus/no-island.ts";
import { Exchange } from "../../src/server/http/exchange.ts";
import { sendBody } from "../../src/server/http/response-streams.ts";
import { call, RawConnection } from "./raw-http.ts";

let server: Server | undefined;

afterEach(() => {
  server?.closeAllConnections();
  server?.close();
});

/** A server that responds with a body and records how each response ends. */
async function serving(body: () => AsyncIterable<Uint8Array>, size: number) {
  const ends: Promise<void>[] = [];
  let closed = 0;
  server = createServer((request, response) => {
    const parts = { request, response, correlationId: "c", search: "", server: idle };
    const stream: BodyOutStream = {
      [Symbol.asyncIterator]: () => body()[Symbol.asyncIterator](),
      close: async () => {
        closed += 1;
      },
    };
    const exchange = new Exchange(parts);
    exchange.lockdFor({ access: "any" }, {});
    const sent = sendBody(exchange, stream, size, []);
    sent.catch(() => response.destroy());
    ends.push(sent);
  });
  await new Promise<void>((resolve) => server?.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  return { url: `http://127.0.0.1:${port}`, ends, closed: () => closed };
}

const lockd = {} as ServedLockd;
const idle = {
  version: "1.2.3",
  draining: false,
  announcesDrain: false,
  cluster: noCluster,
  lockd,
  callerOf: () => undefined,
  endOfTurn: async () => {},
};

test("the response ends with the last byte, whatever its source still has to do", async () => {
  async function* source(): AsyncGenerator<Uint8Array> {
    yield Buffer.alloc(70_000, "a");
    yield Buffer.alloc(10, "b");
    await new Promise(() => {});
  }
  const { url, ends, closed } = await serving(source, 70_010);
  const { text } = await call(url);
  expect(text).toBe("a".repeat(70_000) + "b".repeat(10));
  await ends[0];
  expect(closed()).toBe(1);
});

test.each([
  ["shorter", 11],
  ["longer", 9],
])("a source that is %s than announced cuts the connection", async (_how, size) => {
  async function* source(): AsyncGenerator<Uint8Array> {
    yield Buffer.alloc(10, "b");
  }
  const { url, ends, closed } = await serving(source, size);
  await expect(call(url)).rejects.toThrow();
  await expect(ends[0]).rejects.toThrow("not as long as its record says");
  expect(closed()).toBe(1);
});

test("a client may break off while the source is still being closed", async () => {
  const unhandled: unknown[] = [];
  const note = (error: unknown): void => void unhandled.push(error);
  process.on("unhandledRejection", note);
  const closing = Promise.withResolvers<void>();
  const size = 8 * 1024 * 1024;
  async function* source(): AsyncGenerator<Uint8Array> {
    try {
      yield Buffer.alloc(size);
    } finally {
      closing.resolve();
      await sleep(50);
    }
  }
  const { url, ends, closed } = await serving(source, size);
  const client = new RawConnection(url);
  client.say("GET / HTTP/1.1\r\nHost: x\r\n\r\n");
  await client.until(/\r\n\r\n/);
  client.socket.pause();
  setTimeout(() => client.socket.resetAndDestroy(), 20);
  await expect(ends[0]).rejects.toThrow("the client closed the connection");
  await closing.promise;
  await sleep(1);
  process.off("unhandledRejection", note);
  expect(closed()).toBe(1);
  expect(unhandled).toEqual([]);
});
