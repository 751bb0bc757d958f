import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";

const portsGiven = new Set<number>();

/**
 * A port on loopback that nobody listens on. It is below those that the system hands out, so no
 * other program gets it by chance while a server is starting or restarting.
 */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = randomInt(10_000, 32_000);
    const server = createServer().listen(port, "127.0.0.1");
    const isFree = await once(server, "listening").then(Boolean, () => false);
    await new Promise((resolve) => server.close(resolve));
    if (!isFree || portsGiven.has(port)) continue;
    portsGiven.add(port);
    return port;
  }
}
