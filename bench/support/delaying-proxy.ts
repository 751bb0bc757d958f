/**
 * A TCP proxy on loopback that lengthens each round trip, as a program. Prints the URL that reaches
 * the server through it. If it is forked, the server must be a PostgreSQL without TLS: the proxy
 * then counts statements, and responds to each message of its parent with their number.
 *
 * node bench/support/delaying-proxy.ts SERVER_URL DELAY_MS
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { setImmediate as pollSockets } from "node:timers/promises";

const url = new URL(process.argv[2] ?? "");
const target = { host: "127.0.0.1", port: Number(url.port), noDelay: true };
const delayMs = Number(process.argv[3]);

/** The thread sleeps no longer than this at a time, because it forwards nothing meanwhile. */
const sleepMsMax = 0.1;
const neverNotified = new Int32Array(new SharedArrayBuffer(4));

/** The delivery of the latest request; a chain of them keeps their order. */
let delivered = Promise.resolve();

/** A timer would be off by up to a millisecond, which is the whole delay. */
async function writeAt(dueMs: number, server: Socket, chunk: Buffer): Promise<void> {
  while (performance.now() < dueMs) {
    Atomics.wait(neverNotified, 0, 0, Math.min(sleepMsMax, dueMs - performance.now()));
    if (performance.now() < dueMs) await pollSockets();
  }
  server.write(chunk);
}

let statements = 0;

/** Counts the messages Query and Execute. A message has a type, a length, and then its body. */
function countStatements(client: Socket): void {
  // The first message of a connection has no type, so it gets a blank.
  let unread = Buffer.from(" ");
  client.on("data", (chunk: Buffer) => {
    unread = Buffer.concat([unread, chunk]);
    while (unread.length >= 5 && unread.length > unread.readUInt32BE(1)) {
      if ("QE".includes(unread.toString("latin1", 0, 1))) statements += 1;
      unread = unread.subarray(1 + unread.readUInt32BE(1));
    }
  });
}

process.on("message", () => process.send?.(statements));

const proxy = createServer({ noDelay: true }, (client) => {
  const server = connect(target);
  if (process.connected) countStatements(client);
  client.on("data", (chunk: Buffer) => {
    const dueMs = performance.now() + delayMs;
    delivered = delivered.then(() => writeAt(dueMs, server, chunk));
  });
  server.pipe(client);
  // Requests that are still delayed must arrive before the end does.
  client.on("close", () => void delivered.then(() => server.destroySoon()));
  client.on("error", () => server.destroy());
  server.on("error", () => client.destroy());
});
await once(proxy.listen(0, target.host), "listening");
url.port = String((proxy.address() as AddressInfo).port);
console.log(url.href);
