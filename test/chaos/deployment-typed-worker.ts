/**
 * A worker of a typed queue that drains at SIGTERM. It prints the number of each job that it
 * finishes, and "refused" for each failure. Arguments: the options of its client as JSON, with the
 * `kinds` of jobs that its release knows.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import type * as Library from "../../src/index.ts";

const built = new URL("../../dist/index.js", import.meta.url);
const { createClient, defineQueue }: typeof Library = await import(built.href);

const { kinds, ...options } = JSON.parse(process.argv[2] ?? "");
const lockd = createClient(options);
const schema = z.object({ job: z.number(), kind: z.enum(kinds) });
const group = defineQueue(lockd, "typed", { schema }).work(
  async ({ payload }) => {
    await sleep(Math.random() * 50);
    console.log(String(payload.job));
  },
  { workers: 4, onError: () => console.log("refused") },
);
process.on("SIGTERM", () => void group.drain());
await group.done;
await lockd.close();
