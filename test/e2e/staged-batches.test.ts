/** Batches in transactions, and source ids, on a real server. */
import { expect, onTestFinished, test } from "vitest";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { createClient, type Lockd, openLockd } from "../../src/index.ts";
import { Sandbox } from "./sandbox.ts";

async function drain(lockd: Lockd): Promise<string[]> {
  const page = await lockd.dequeueBatch("q", { owner: "w", waitMs: 0, pageSize: 64 });
  const texts = await Promise.all(page.map(({ payload }) => payload.text()));
  for (const message of page) await message.ack();
  return texts;
}

async function stagesOnly(lockd: Lockd): Promise<void> {
  const messages = [..."abc"].map((payload) => ({ payload }));
  const run = (fails: boolean) =>
    lockd.transaction(async (tx) => {
      expect(await tx.enqueueMany("q", messages)).toHaveLength(3);
      expect(await drain(lockd)).toEqual([]);
      if (fails) throw new Error("undone");
    });
  await expect(run(true)).rejects.toThrow("undone");
  expect(await drain(lockd)).toEqual([]);
  await run(false);
  expect(await drain(lockd)).toEqual([..."abc"]);
}

/** What becomes of a source id that is sent twice: in an enqueue, and in a batch. */
async function sentTwice(endpoints: string, wire: "first" | "never"): Promise<unknown[]> {
  const lockd = new HttpLockd({ endpoints, wire });
  onTestFinished(() => lockd.close());
  const queue = wire;
  const payload = Buffer.from("x");
  const single = () => lockd.queues.enqueue({ queue, sourceId: "a" }, payload);
  const batch = async () =>
    (await lockd.queues.enqueueMany({ queue, messages: [{ payload, sourceId: "b" }] })).messages[0];
  const twice = async (send: typeof batch) => {
    await send();
    return (await send())?.duplicate ? "once" : "twice";
  };
  return [await twice(single), await twice(batch)];
}

test("a batch stays staged until its commit, and a source id is stored once", async () => {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const store = sandbox.storeUrl;
  const server = await sandbox.serve([
    "--disable-mtls",
    "--disable-storage-encryption",
    "--drain-grace=0s",
  ]);
  onTestFinished(async () => {
    server.child.kill();
    await server.ended;
  });
  const endpoints = server.url;
  for (const wire of ["first", "never"] as const) {
    await using client = createClient({ endpoints, wire });
    await stagesOnly(client);
    expect(await sentTwice(endpoints, wire)).toEqual(["once", "once"]);
  }
  await using bySocket = await openLockd({ store });
  await stagesOnly(bySocket);
});
