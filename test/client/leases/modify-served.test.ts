/** `modify` through a real server, on a busy key and behind a proxy that cuts connections. */
import { expect, onTestFinished, test } from "vitest";
import { createClient, type Lockd } from "../../../src/index.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { startRealServer } from "../../support/real-server.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";

const count = (lockd: Lockd): Promise<number> => lockd.modify<number>("k", (n = 0) => n + 1);

test.each(["never", "first"] as const)("each call counts once, with wire: %s", async (wire) => {
  const clock = new ManualClock();
  const server = await startRealServer({ clock });
  // A server can rule out the commit of a lost request only if it is clearly older than that.
  await clock.advance(600_000);
  const proxy = await TcpProxy.before(server.url);
  onTestFinished(() => proxy.close().then(() => server.stop()));
  await using direct = createClient({ endpoints: server.url });
  const results: number[] = [];
  for (const direction of ["response", "request", "response", "request"]) {
    await using lockd = createClient({ endpoints: proxy.url, wire });
    results.push(await count(lockd));
    // The connection hangs while others commit, and only then breaks.
    const stalled = Promise.withResolvers<void>();
    proxy.decide = (way) => {
      if (way !== direction) return undefined;
      proxy.decide = () => undefined;
      stalled.resolve();
      return "stall";
    };
    const counting = count(lockd);
    await stalled.promise;
    for (const _commit of [1, 2, 3]) results.push(await count(direct));
    proxy.reset();
    results.push(await counting);
  }
  expect(proxy.faults).toBe(4);
  expect(results.sort((a, b) => a - b)).toEqual([...results.keys()].map((at) => at + 1));
  expect(await direct.load("k")).toBe(20);
});
