import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";

/** Free now, and below the range from which the system hands ports to everybody else. */
export async function reservablePort(): Promise<number> {
  for (;;) {
    const port = randomInt(10_000, 32_000);
    const server = createServer().listen(port, "127.0.0.1");
    const isFree = await once(server, "listening").then(Boolean, () => false);
    await new Promise((resolve) => server.close(resolve));
    if (isFree) return port;
  }
}
