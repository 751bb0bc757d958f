/** Batches in transactions, and source ids, with the servers of each release. */
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { createClient, type Lockd, openLockd } from "../../src/index.ts";
import { checkoutOf, currentAndReleases } from "../support/releases.ts";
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
  const refusal = ({ status, detail }: { status: number; detail: string }) => `${status} ${detail}`;
  return [await twice(single).catch(refusal), await twice(batch).catch(refusal)];
}

const unknown = expect.stringMatching(/^400 .*unknown field "source_id"/);
const noRoute = expect.stringMatching(/^404 /);
const sourceIds = {
  "this checkout": { http: ["once", "once"], webSocket: ["once", "once"] },
  "0.7.0": { http: ["once", "once"], webSocket: ["once", "once"] },
  "0.8.0": { http: ["once", "once"], webSocket: ["once", "once"] },
  "0.6.0": { http: ["once", "once"], webSocket: ["once", "once"] },
  "0.5.0": { http: ["once", "once"], webSocket: ["once", "once"] },
  "0.4.0": { http: ["once", "once"], webSocket: ["once", "once"] },
  "0.3.0": { http: ["twice", unknown], webSocket: [unknown, unknown] },
  "0.2.0": { http: ["twice", noRoute], webSocket: [unknown, noRoute] },
};

test.each(currentAndReleases)("with a server of %s", async (release) => {
  const program = [process.execPath, path.join(await checkoutOf(release), "bin/lockd.js")];
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const store = sandbox.storeUrl;
  const flags = ["--store", store, "--listen=127.0.0.1:0", "--disable-mtls", "--drain-grace=0s"];
  const server = sandbox.startProgram([
    ...program,
    "serve",
    "--disable-storage-encryption",
    ...flags,
  ]);
  onTestFinished(async () => {
    server.child.kill();
    await server.ended;
  });
  await server.waitForStderr('"network":"unix"');
  const endpoints = /"address":"(http:[^"]+)"/.exec(server.stderr())?.[1] ?? "";
  for (const wire of ["first", "never"] as const) {
    await using client = createClient({ endpoints, wire });
    await stagesOnly(client);
  }
  await using bySocket = await openLockd({ store });
  await stagesOnly(bySocket);
  const http = await sentTwice(endpoints, "never");
  const webSocket = await sentTwice(endpoints, "first");
  expect({ http, webSocket }).toEqual(sourceIds[release]);
});
