/** A mount whose file server is away stops only what needs it. */
import { chmodSync, existsSync, mkdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, type TestContext, test } from "vitest";
import { hardMount } from "../support/hung-mount.ts";
import { until } from "../support/until.ts";
import { machinesOf } from "./machines.ts";
import { Sandbox } from "./sandbox.ts";

const slow = { timeout: 300_000, concurrent: true };
const library = path.join(import.meta.dirname, "../../dist/index.js");

/** With these, a command that sits through its retries fails its test. */
const endlessRetries = { LOCKD_STORAGE_RETRY_ATTEMPTS: "1000" };

function setUp(context: TestContext) {
  const mount = hardMount(context);
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const store = `disk://${mount.directory}/store?shared=1`;
  Object.assign(sandbox.env, sandbox.pathEnv(), mount.env, endlessRetries, { LOCKD_STORE: store });
  const start = (...words: readonly string[]) => {
    const started = sandbox.start(words);
    context.onTestFinished(() => void started.child.kill("SIGKILL"));
    return started;
  };
  const runProgram = async (body: string): Promise<string> => {
    const head = `
      import { once } from "node:events";
      import * as fs from "node:fs";
      import { setTimeout as sleep } from "node:timers/promises";
      import { openLockd, startConsumers } from ${JSON.stringify(library)};
      const store = process.env.LOCKD_STORE;
      const hang = () => fs.writeFileSync(${JSON.stringify(mount.switchFile)}, "");
      const recover = () => fs.rmSync(${JSON.stringify(mount.switchFile)});`;
    writeFileSync(path.join(sandbox.directory, "program.mjs"), head + body);
    const program = sandbox.startProgram([process.execPath, "program.mjs"]);
    context.onTestFinished(() => void program.child.kill("SIGKILL"));
    const { code, stdout, stderr } = await program.ended;
    expect(code, stderr).toBe(0);
    return stdout;
  };
  return { mount, sandbox, start, runProgram };
}

test(
  "a holder, its waiters and a new command all exit during the outage",
  slow,
  async (context) => {
    const { mount, sandbox, start } = setUp(context);
    const holder = start("run", "job", "--ttl", "20s", "--", "sh", "-c", "touch began; sleep 280");
    await until(() => existsSync(path.join(sandbox.directory, "began")));
    const patient = start("run", "job", "--", "true");
    await patient.waitForStderr("waiting for");
    const hasty = start("acquire", "job", "--wait", "15s");
    await hasty.waitForStderr("waiting for");
    mount.hang();
    const late = start("run", "job", "--timeout", "5s", "--", "true");
    const doctor = start("doctor");
    expect(await holder.ended).toMatchObject({ code: 6 });
    patient.child.kill("SIGTERM");
    expect(await patient.ended).toMatchObject({ code: 143 });
    const cause = expect.stringContaining("check its mount and file server");
    expect(await hasty.ended).toMatchObject({ code: 8, stderr: cause });
    expect(await late.ended).toMatchObject({ code: 8, stderr: expect.stringContaining("in 5 s") });
    expect(await doctor.ended).toMatchObject({ stdout: cause });
    expect(mount.synchronousCalls()).toEqual([]);
  },
);

test("a watch ends at SIGTERM while its read hangs", slow, async (context) => {
  const { mount, start } = setUp(context);
  await start("run", "job", "--", "true").ended;
  const watch = start("watch", "job");
  await until(async () => {
    await start("run", "job", "--", "lockd", "mutate", "/n++").ended;
    return watch.stdout() !== "";
  });
  mount.hang();
  expect(await start("get", "job", "--timeout", "5s").ended).toMatchObject({ code: 8 });
  watch.child.kill("SIGTERM");
  expect(await watch.ended).toMatchObject({ code: 143 });
});

test("a program keeps its thread pool and other stores, and goes on", slow, async (context) => {
  const { mount, runProgram } = setUp(context);
  const printed = await runProgram(`
    const clients = [];
    for (let n = 0; n < 6; n += 1) clients.push(await openLockd({ store }));
    hang();
    const counts = clients.map((lockd) => lockd.modify("n", (n = 0) => n + 1));
    const opened = clients.map(() => openLockd({ store }));
    await sleep(500);
    for (const name of ["local", "other?shared=1"]) {
      const lockd = await openLockd({ store: \`disk://\${process.cwd()}/\${name}\` });
      await lockd.withLease("large", (lease) => lease.save("x".repeat(2_000_000)));
      await lockd.close();
    }
    const others = [1, 2, 3, 4].map((n) => openLockd({ store: store.replace("?", n + "?") }));
    await sleep(500);
    await fs.promises.readFile("program.mjs");
    recover();
    await Promise.all(counts);
    console.log(await clients[0].load("n"));
    for (const lockd of [...clients, ...opened, ...others]) await (await lockd).close();`);
  expect(printed).toBe("6\n");
  expect(mount.synchronousCalls()).toEqual([]);
});

test("the consumers of several clients hear of their losses, and close", slow, async (context) => {
  const { runProgram } = setUp(context);
  const printed = await runProgram(`
    async function consume(queue, visibilityMs, work) {
      const lockd = await openLockd({ store, blobs: { retry: { attempts: 1000 } } });
      await lockd.enqueue(queue, {});
      const begun = Promise.withResolvers();
      async function handler(job) {
        const done = work(job);
        begun.resolve({ lockd, done });
        await done;
      }
      startConsumers(lockd, [{ queue, subscribe: { visibilityMs }, handler }]);
      return await begun.promise;
    }
    const untilLost = ({ signal }) => once(signal, "abort");
    const queues = ["a", "b", "c", "d"];
    const clients = await Promise.all(queues.map((queue) => consume(queue, 15_000, untilLost)));
    hang();
    for (const { done } of clients) await done;
    await fs.promises.readFile("program.mjs");
    await Promise.all(clients.map(({ lockd }) => lockd.close()));
    recover();

    // The thread that was ended in its call must not keep the next one from extending.
    const { lockd, done } = await consume("later", 15_000, async ({ message, signal }) => {
      const first = Number(message.leaseExpiresAt);
      while (Number(message.leaseExpiresAt) === first) await sleep(100, undefined, { signal });
      return first > 0;
    });
    console.log(await done);
    await lockd.close();`);
  expect(printed).toBe("true\n");
});

test("no call on a group's shared log is synchronous", slow, async (context) => {
  const { mount, start, runProgram } = setUp(context);
  const directory = path.join(mount.directory, "store");
  mkdirSync(directory);
  chmodSync(directory, 0o2770);
  const work = `
    const lockd = await openLockd({ store: store.replace("?shared=1", "") });
    const save = (lease) => sleep(50).then(() => lease.save({ text: "x".repeat(5_000_000) }));
    await Promise.all([lockd.withLease("a", save), lockd.withLease("a", save)]);
    await lockd.enqueue("jobs", "x".repeat(100_000));
    await lockd.close();`;
  for (const words of ["enqueue jobs 1", "query /n=1", "verify store", "backup all.backup"]) {
    expect(await start(...words.split(" ")).ended).toMatchObject({ code: 0 });
  }
  await runProgram(work);
  const server = start("serve", "--listen", "127.0.0.1:0", "--disable-mtls");
  await server.waitForStderr('"active":true');
  await runProgram(work);
  mount.hang();
  server.child.kill("SIGTERM");
  await server.ended;
  expect(mount.synchronousCalls()).toEqual([]);

  mount.recover();
  await runProgram(`fs.existsSync(${JSON.stringify(directory)});`);
  expect(mount.synchronousCalls()).toEqual([`access ${directory}`]);
});

test("islands start, commit and stop while their witness hangs", slow, async (context) => {
  const mount = hardMount(context);
  const { eu, us, pc } = await machinesOf(context, ["eu", "us", "pc"], {
    ...mount.env,
    ...endlessRetries,
  });
  await eu.setUp("init", "eu", "--witness", `disk://${mount.directory}/witness?shared=1`);
  await us.setUp("join", await eu.token("us"));
  await pc.output("connect", await eu.token("--client", "pc"));
  mount.hang();
  await us.kill();
  await us.serve();
  await until(() => pc.output("run", "a", "--also", "b@us", "--", "lockd", "mutate", "/n=1"));
  expect(JSON.parse(await pc.output("get", "a"))).toEqual({ n: 1 });
  for (const island of [us, eu]) expect(await island.kill("SIGTERM")).toMatchObject({ code: 0 });
  expect(mount.synchronousCalls()).toEqual([]);
});
