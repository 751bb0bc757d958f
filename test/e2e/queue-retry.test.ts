/** Jobs that wait for a retry, with real processes. */
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { createClient, type Lockd } from "../../src/index.ts";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;
beforeEach(() => {
  sandbox = new Sandbox();
});
afterEach(() => sandbox.remove());

const run = (line: string) => sandbox.run(line.split(" "));
const json = async (line: string) => JSON.parse((await run(`${line} --json`)).stdout);

/** Starts a server on the sandbox's store, and returns its address. */
async function serve(): Promise<string> {
  const server = await sandbox.serve(["--disable-mtls", "--drain-grace=0s"]);
  onTestFinished(async () => {
    server.child.kill();
    await server.ended;
  });
  return server.url;
}

/** Leaves four delayed messages, of which the first two wait for a retry. */
async function failJobs(lockd: Lockd): Promise<void> {
  const delayMs = 3_600_000;
  const take = () => lockd.dequeue("jobs", { owner: "w" });
  await lockd.enqueueMany("jobs", [{ payload: "a" }, { payload: "b" }, { payload: "c" }]);
  await (await take())?.nack({ delayMs, error: new Error("bad gateway") });
  await (await take())?.nack({ delayMs });
  await (await take())?.nack({ delayMs: 0, error: new Error("bad gateway") });
  await (await take())?.defer({ delayMs });
  await lockd.enqueue("jobs", "planned", { delayMs });
}

test("the commands show retries, end their pauses, and cancel by key", async () => {
  await using lockd = createClient({ endpoints: await serve() });
  await failJobs(lockd);
  const { messageId } = await lockd.enqueue("other", "x", { unique: "k" });
  const listed = await run("queue ls jobs");
  expect(listed.stdout).toMatch(/^NAMESPACE .* RETRYING\ndefault +jobs +0 +4 .* 2\n$/);
  expect(listed.stderr).toBe(
    "failing: default/jobs: 2 jobs have failed and wait for a retry\n" +
      "next: repair the cause, then: lockd queue retry jobs -n default --all\n",
  );
  const checked = await run("check queue jobs --critical stuck=0");
  expect(checked).toMatchObject({ code: 0, stdout: expect.stringMatching(/failing.*retrying=2/) });
  expect((await run("check queue jobs --warning retrying=1")).code).toBe(1);

  const peeked = (await run("queue peek jobs")).stdout;
  expect(peeked).toMatch(/RETRYING AFTER\n.* bad gateway\n.* a failure\n.* -\n.* -\n$/);
  const [first] = await json("queue peek jobs");
  expect(first.retrying).toBe(true);
  const retry = `queue retry jobs ${first.message_id}`;
  expect((await run(retry)).stdout).toBe("due now, was delayed\n");
  expect(await json(retry)).toEqual({ retried: 0, state: "ready" });
  for (const wrong of [`${retry} --all`, "queue retry jobs", "queue cancel jobs x --unique k"]) {
    expect((await run(wrong)).code, wrong).toBe(2);
  }
  expect((await run("queue retry jobs --all")).stdout).toBe("retried=1\n");
  expect(await json("queue ls jobs")).toMatchObject([{ ready: 2, delayed: 2, retrying: 0 }]);

  const cancel = "queue cancel other --unique k";
  expect((await run(cancel)).stdout).toBe(`cancelled ${messageId}, was ready\n`);
  expect((await run(cancel)).code).toBe(3);
});

test("the library counts, retries and cancels by key", async () => {
  await using lockd = createClient({ endpoints: await serve() });
  await failJobs(lockd);
  expect(await Array.fromAsync(lockd.queues.list())).toMatchObject([{ delayed: 4, retrying: 2 }]);
  const messages = await Array.fromAsync(lockd.queues.peek("jobs"));
  expect(messages.map(({ retrying }) => retrying)).toEqual([true, true, undefined, undefined]);
  expect(await lockd.queues.retry("jobs", { all: true })).toBe(2);
  expect(await lockd.queues.retry("jobs", { messageId: messages[3]?.messageId ?? "" })).toBe(1);
  const { messageId } = await lockd.enqueue("jobs", "x", { unique: "k" });
  const cancelled = await lockd.queues.cancelUnique("jobs", "k");
  expect(cancelled).toStrictEqual({ state: "ready", messageId });
  const wrong = lockd.queues.cancelUnique("jobs", { key: "k" } as never);
  await expect(wrong).rejects.toMatchObject({ code: "invalid_option" });
});
