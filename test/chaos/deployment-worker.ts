/**
 * A worker that drains at SIGTERM. It prints the number of each job that it begins. Arguments: the
 * options of its client as JSON. It uses the built library, which starts much sooner.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type * as Library from "../../src/index.ts";

const built = new URL("../../dist/index.js", import.meta.url);
const { createClient, openLockd, startConsumers }: typeof Library = await import(built.href);

const options = JSON.parse(process.argv[2] ?? "");
const lockd = "store" in options ? await openLockd(options) : createClient(options);
const group = startConsumers(lockd, [
  {
    queue: "jobs",
    workers: 4,
    onError: ({ error }) => console.error(error),
    handler: async ({ message, signal }) => {
      const job = await message.payload.text();
      console.log(job);
      await sleep(Math.random() * 200, undefined, { signal });
      await lockd.enqueue("done", job, { signal });
    },
  },
]);
process.on("SIGTERM", () => void group.drain());
await group.done;
await lockd.close();
