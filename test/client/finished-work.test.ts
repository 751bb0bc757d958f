/** Nothing of finished work stays reachable, although it has left a listener on its signal. */
import { getEventListeners } from "node:events";
import { expect, test } from "vitest";
import { startConsumers } from "../../src/client/consumers/consumer-group.ts";
import type { ConsumerConfig } from "../../src/client/consumers/consumer-types.ts";
import { settled } from "../../src/testing/manual-clock.ts";
import { databaseFixture } from "../features/sql/client/fixture.ts";
import { collectGarbage } from "../support/open-resources.ts";
import { until } from "../support/until.ts";

const runs = 10;
const timeoutMs = 60_000;

type Work = (context: { readonly signal: AbortSignal }) => Promise<void>;
type Fixture = Awaited<ReturnType<typeof databaseFixture>>;
/** Runs `work` once for each of the messages in "q", or as often; `signal` outlives that. */
type Way = (fixture: Fixture, work: Work, signal: AbortSignal) => Promise<unknown>;

function consumer(more: (fixture: Fixture) => Partial<ConsumerConfig<unknown>>): Way {
  return async (fixture, handler, signal) =>
    startConsumers(fixture.client, [{ queue: "q", handler, ...more(fixture) }], { signal });
}

function repeated(once: Way): Way {
  return async (...given) => {
    for (let run = 0; run < runs; run += 1) await once(...given);
  };
}

const ways: Record<string, Way> = {
  "a consumer": consumer(() => ({})),
  "a consumer with a limit": consumer(() => ({ limitMs: timeoutMs })),
  "a consumer with a database": consumer(({ shop }) => ({ database: shop })),
  subscribe: async ({ client }, work, signal) => {
    const handling = client.subscribe("q", { owner: "w", signal }, async (message, own) => {
      await work({ signal: own });
      await message.ack();
    });
    handling.catch(() => {});
  },
  withLease: repeated(({ client }, work, signal) => client.withLease("k", work, { signal })),
  acquireForUpdate: repeated(({ client }, work, signal) =>
    client.acquireForUpdate("k", work, { signal, timeoutMs }),
  ),
  "a transaction": repeated(({ client }, work, signal) =>
    client.transaction(work, { signal, timeoutMs }),
  ),
  "a key of a transaction": repeated(({ client }, work, signal) =>
    client.transaction(async (tx) => work(await tx.acquire("k", { signal })), { signal }),
  ),
  "a transaction with a database": repeated(({ shop }, work, signal) =>
    shop.transaction(work, { signal }),
  ),
};

test.for(Object.entries(ways))("%s", async ([, way]) => {
  const fixture = await databaseFixture();
  for (let run = 0; run < runs; run += 1) await fixture.client.enqueue("q", "x");
  const shutdown = new AbortController();
  const finished: WeakRef<object>[] = [];
  const work: Work = async (context) => {
    context.signal.addEventListener("abort", () => context);
    finished.push(new WeakRef(context));
  };
  await way(fixture, work, shutdown.signal);
  for (let run = 0; run < runs; run += 1) await fixture.clock.advance(100);
  await settled();
  expect(finished).toHaveLength(runs);
  // The fixture records the options of each call, which refer to their lease.
  fixture.lockd.calls.length = 0;
  // One collection sometimes leaves an object that the next one frees. A leak outlasts them all.
  await until(() => {
    collectGarbage();
    // A worker that waits may still refer to its last message.
    expect(finished.slice(0, -1).filter((one) => one.deref())).toHaveLength(0);
  });
  expect(getEventListeners(shutdown.signal, "abort").length).toBeLessThanOrEqual(1);
  await fixture.client.close();
});
