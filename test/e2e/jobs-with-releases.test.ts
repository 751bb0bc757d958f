/** What the servers of past releases make of the features of jobs that 0.4.0 has added. */
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createClient, type Lockd, PermanentError, type QueueMessage } from "../../src/index.ts";
import { checkoutOf, type Release, releases, releasesBefore } from "../support/releases.ts";
import { Sandbox } from "./sandbox.ts";

const daily = { cron: "@daily", queue: "q" };
const someId = "019301d0-7a5e-7f3a-9b1c-2f9e6a0c4d11";

const calls: Readonly<Record<string, (lockd: Lockd) => Promise<unknown>>> = {
  unique: (lockd) => lockd.enqueue("q", "x", { unique: "k" }),
  "unique in a batch": (lockd) => lockd.enqueueMany("q", [{ payload: "x", unique: "k" }]),
  keep: (lockd) => lockd.queues.setKeep("q", 60_000),
  finished: (lockd) => lockd.queues.show("q", someId, { finished: true }),
  wait: (lockd) => lockd.queues.wait("q", someId),
  "no overlap": (lockd) => lockd.schedules.add("n", { ...daily, noOverlap: true }),
  run: (lockd) => lockd.schedules.run("n"),
};

/** Starts a server of the release, and returns its address. */
async function serve(release: Release): Promise<string> {
  const program = [process.execPath, path.join(await checkoutOf(release), "bin/lockd.js")];
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const flags = ["--store=mem://", "--listen=127.0.0.1:0", "--disable-mtls", "--drain-grace=0s"];
  const server = sandbox.startProgram([...program, "serve", ...flags]);
  onTestFinished(async () => {
    server.child.kill();
    await server.ended;
  });
  await server.waitForStderr('"address":"http:');
  return /"address":"(http:[^"]+)"/.exec(server.stderr())?.[1] ?? "";
}

const tooOldReleases = releasesBefore("0.4.0");

test.each(tooOldReleases)("a server of %s is reported as too old", async (release) => {
  const endpoints = await serve(release);
  const tooOld = { code: "server_too_old" };
  for (const wire of ["first", "never"] as const) {
    await using lockd = createClient({ endpoints, wire });
    for (const [name, call] of Object.entries(calls)) {
      await expect(call(lockd), `${name}, ${wire}`).rejects.toMatchObject(tooOld);
    }
    expect(await Array.fromAsync(lockd.queues.list())).toEqual([]);
    await lockd.enqueue("q", "x");
    const message = await lockd.dequeue("q", { owner: "w" });
    const error = new PermanentError("no");
    await expect(message?.nack({ error, delayMs: 0 })).rejects.toMatchObject(tooOld);
    const again = await lockd.dequeue("q", { owner: "w" });
    expect(again?.failureAttempts).toBe(1);
    await again?.ack({ result: "ignored" });
  }
});

test.each(releases.slice(tooOldReleases.length))("a server of %s has them", async (release) => {
  const endpoints = await serve(release);
  for (const wire of ["first", "never"] as const) {
    await using lockd = createClient({ endpoints, wire, namespace: wire });
    await lockd.queues.setKeep("q", 600_000);
    const { messageId } = await lockd.enqueue("q", "old", { unique: "k" });
    await lockd.enqueue("q", "new", { unique: "k", replace: true });
    const [again] = await lockd.enqueueMany("q", [{ payload: "x", unique: "k" }]);
    expect(again).toMatchObject({ messageId, duplicate: true });
    const job = await lockd.dequeue("q", { owner: "w" });
    await job?.ack({ result: await job.payload.text() });
    expect(await lockd.queues.wait("q", messageId)).toBe("new");

    await lockd.schedules.add("n", { ...daily, noOverlap: true });
    await lockd.schedules.run("n");
    const scheduled = await lockd.dequeue("q", { owner: "w" });
    await scheduled?.nack({ error: new PermanentError("no") });
    const queues = await Array.fromAsync(lockd.queues.list());
    expect(queues.find(({ namespace }) => namespace === wire)).toMatchObject({ dead: 1 });
  }
});

test.each(releases)("a server of %s stores the details of an error uncut", async (release) => {
  await using lockd = createClient({ endpoints: await serve(release) });
  const { messageId } = await lockd.enqueue("q", "x", { maxAttempts: 1 });
  const message = "m".repeat(15_500);
  const job = await lockd.dequeue("q", { owner: "w" });
  await job?.nack({ error: new Error(message, { cause: "why" }), delayMs: 0 });
  await lockd.dequeue("q", { owner: "w", waitMs: 0 });
  const { lastError } = await lockd.queues.deadLetter("q", messageId);
  const previous = { message, causes: ["why"], stack: expect.stringContaining(" at ") };
  expect(lastError).toMatchObject({ previous });
});

test.each(releases)("a server of %s takes commits that say what they expect", async (release) => {
  const endpoints = await serve(release);
  for (const wire of ["first", "never"] as const) {
    await using lockd = createClient({ endpoints, wire });
    await lockd.withLease(wire, (lease) =>
      lease.save({}).then(() => lease.saveAndRelease({ n: 1 })),
    );
    await lockd.withLease(wire, (lease) => lease.mutate("/n++"));
    await lockd.transaction(async (tx) => {
      await (await tx.acquire(wire)).mutate("/n++");
      await tx.enqueue(wire, "x");
    });
    const message = await lockd.dequeueWithState(wire, { owner: "w" });
    await message?.state.save({});
    await message?.nack({ delayMs: 0 });
    await lockd.transaction(async (tx) => {
      await (await tx.acquire(wire)).mutate("/n++");
      await ((await tx.dequeue(wire)) as QueueMessage).ack();
    });
    expect(await lockd.load(wire)).toEqual({ n: 4 });
  }
});
