/** Handles one message for longer than its lease without yielding, and prints what it saw. */

import type * as Library from "../../../src/index.ts";
import { until } from "../../support/until.ts";

// From the sources, the thread would load hundreds of files, which can outlast the lease.
const built = new URL("../../../dist/index.js", import.meta.url).href;
const { createClient, openLockd, startConsumers }: typeof Library = await import(built);

const [, , url = "", lease] = process.argv;

/** Milliseconds of the lease, and for how long the handler lets nothing else run. */
const visibilityMs = Number(lease);
const blockedMs = visibilityMs + 3_000;

const client = url.startsWith("disk:")
  ? await openLockd({ store: url })
  : createClient({ endpoints: url });
await client.enqueue("q", "x");
const seen: number[] = [];
const errors: string[] = [];
const group = startConsumers(client, [
  {
    queue: "q",
    subscribe: { visibilityMs },
    handler: async ({ message, progress }) => {
      seen.push(message.attempts);
      // A report that is under way must not have paused the renewals.
      progress("blocking");
      for (let turn = 0; turn < 5; turn += 1) await null;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blockedMs);
    },
    onError: ({ error }) => void errors.push(String(error)),
  },
]);
await until(async () => {
  const left = await Array.fromAsync(client.queues.list());
  return seen.length > 0 && (left.length === 0 || errors.length > 0);
});
await group.stop();
await client.close();
console.log(JSON.stringify({ seen, errors }));
