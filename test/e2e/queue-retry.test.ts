/** Jobs that wait for a retry, with real processes: of this checkout and of past releases. */
import path from "node:path";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { createClient, type Lockd } from "../../src/index.ts";
import {
  checkoutOf,
  currentAndReleases,
  type Release,
  releasesBefore,
} from "../support/releases.ts";
import { Sandbox } from "./sandbox.ts";

const lacking = releasesBefore("0.5.0");
const having = currentAndReleases.filter((release) => !lacking.some((old) => old === release));

let sandbox: Sandbox;
beforeEach(() => {
  sandbox = new Sandbox();
});
afterEach(() => sandbox.remove());

const run = (line: string) => sandbox.run(line.split(" "));
const json = async (line: string) => JSON.parse((await run(`${line} --json`)).stdout);

/** A server of the release on the sandbox's store. */
async function serve(release: Release | "this checkout") {
  const program = [process.execPath, path.join(await checkoutOf(release), "bin/lockd.js")];
  const flags = ["--listen=127.0.0.1:0", "--disable-mtls", "--drain-grace=0s"];
  const server = sandbox.startProgram([...program, "serve", "--store", sandbox.storeUrl, ...flags]);
  const stop = async (): Promise<void> => {
    server.child.kill();
    await server.ended;
  };
  onTestFinished(stop);
  await server.waitForStderr('"address":"http:');
  return { endpoints: /"address":"(http:[^"]+)"/.exec(server.stderr())?.[1] ?? "", stop };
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
  await using lockd = createClient({ endpoints: (await serve("this checkout")).endpoints });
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

test.each(having)("the library counts, retries and cancels by key on %s", async (release) => {
  await using lockd = createClient({ endpoints: (await serve(release)).endpoints });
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

test.each(lacking)("a server of %s knows no retries, but its records show them", async (old) => {
  const { endpoints, stop } = await serve(old);
  const tooOld = { code: "server_too_old" };
  for (const wire of ["first", "never"] as const) {
    await using lockd = createClient({ endpoints, wire });
    if (wire === "first") await failJobs(lockd);
    await expect(lockd.queues.retry("jobs", { all: true })).rejects.toMatchObject(tooOld);
    await expect(lockd.queues.cancelUnique("jobs", "k")).rejects.toMatchObject(tooOld);
    const [summary] = await Array.fromAsync(lockd.queues.list());
    expect([summary?.delayed, summary?.retrying]).toEqual([4, undefined]);
  }
  expect((await run("queue ls jobs")).stdout).toMatch(/ \?\n$/);
  expect((await run("check queue jobs")).code).toBe(0);
  expect((await run("check queue jobs --warning retrying=0")).code).toBe(3);
  await stop();
  expect(await json("queue ls jobs")).toMatchObject([{ delayed: 4, retrying: 2 }]);
  expect(await json("queue retry jobs --all")).toEqual({ retried: 2 });

  // The release also delivers what this checkout has marked as failed.
  await using lockd = createClient({ endpoints: (await serve(old)).endpoints });
  expect(await lockd.dequeue("jobs", { owner: "w" })).toMatchObject({ attempts: 2 });
});
