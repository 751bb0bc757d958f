/** The manual's programs for jobs run as printed, and do what the pages say. */
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { defineQueue, openLockd } from "../../src/index.ts";
import { openTestLockd } from "../../src/testing/testing.ts";
import { Sandbox } from "../e2e/sandbox.ts";
import { until } from "../support/until.ts";
import { pages } from "./pages.ts";

const root = path.join(import.meta.dirname, "../..");

/** The first block of code below the heading. */
function block(heading: string, files = ["guides/jobs.md", "reference/client.md"]): string {
  const all = pages();
  const page = files.map((file) => all.get(`docs/${file}`)).join("");
  const code = /```\w+\n([\s\S]*?)```/.exec(page.split(`# ${heading}\n`)[1] ?? "")?.[1];
  if (code === undefined) throw new Error(`no code below "${heading}" in ${files}`);
  return code;
}

/** Runs a recipe in this process, with `names` in scope, and returns the value of `last`. */
function runHere<T>(heading: string, names: object, last = "undefined"): Promise<T> {
  const code = stripTypeScriptTypes(block(heading)).replace(/^import .*$/gm, "");
  const scope = { defineQueue, ...names };
  const run = new Function(
    ...Object.keys(scope),
    `return (async () => {${code}; return ${last}})()`,
  );
  return run(...Object.values(scope));
}

async function testLockd() {
  const { lockd, clock } = await openTestLockd({ now: "2030-01-01T00:00:00Z" });
  onTestFinished(() => lockd.close());
  return { lockd, clock };
}

/** A user's project that has lockd and zod. */
function project(): Sandbox {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const modules = path.join(sandbox.directory, "node_modules");
  mkdirSync(modules);
  symlinkSync(root, path.join(modules, "lockd"));
  symlinkSync(path.join(root, "node_modules/zod"), path.join(modules, "zod"));
  return sandbox;
}

test("the guide's first program prints its result, on the store of the commands", async () => {
  const sandbox = project();
  const program = block("Jobs in a program", ["guides/jobs.md"]);
  writeFileSync(path.join(sandbox.directory, "main.mts"), program);
  const ran = await sandbox.runProgram([process.execPath, "main.mts"]);
  expect(ran).toEqual({ code: 0, stdout: "{ sentTo: 'ada@example.org' }\n", stderr: "" });
  expect((await sandbox.run(["queue", "ls"])).stdout).toContain("mails");
});

test("a command reports its progress", async () => {
  const { code, stdout } = await project().runScript(block("Progress", ["reference/queues.md"]));
  expect([code, stdout]).toEqual([0, expect.stringMatching(/PROGRESS\n.*\{"part":3,"of":3\}\n$/)]);
});

const parentHeading = "A job that waits for its children";

test.each(["a directory", "a server"])(
  "a parent of 1,000 children enqueues its last step once, under kills, on %s",
  async (kind) => {
    const sandbox = project();
    const parts = 1_000;
    const serve = () => (kind === "a server" ? sandbox.serve(["--drain-grace=0s"]) : undefined);
    let server = await serve();
    // The leases are short, so that the jobs of a killed worker return soon.
    const recipe = block(parentHeading).replace('"parts")', '"parts", { visibilityMs: 4_000 })');
    const program = `import { appendFileSync } from "node:fs";
      import { setTimeout as sleep } from "node:timers/promises";
      import { openLockd } from "lockd";
      const lockd = await openLockd({ store: "default" });
      let left = Number(process.argv[2]);
      async function encode(name: string, part: number) {
        appendFileSync("encoded", part + "\\n");
        if (--left === 0) process.kill(process.pid, "SIGKILL");
        await sleep(5);
        return name + "-" + part;
      }
      ${recipe}`;
    writeFileSync(path.join(sandbox.directory, "worker.mts"), program);
    const start = (jobs: number) =>
      sandbox.startProgram([process.execPath, "worker.mts", `${jobs}`]);
    const lockd = await openLockd({ store: sandbox.storeUrl });
    onTestFinished(async () => {
      await lockd.close();
      server?.child.kill("SIGKILL");
      await server?.ended;
    });
    await lockd.enqueue("videos", { name: "cat", parts }, { visibilityMs: 4_000 });
    // The first worker has the parent when it dies, because nobody else can have sent the children.
    for (const round of [[1], [150, 150], [100, 100]]) {
      for (const { ended } of round.map(start)) expect((await ended).code).toBeNull();
      server?.child.kill("SIGKILL");
      await server?.ended;
      server = await serve();
    }
    const last = start(Number.POSITIVE_INFINITY);
    onTestFinished(async () => {
      last.child.kill("SIGKILL");
      await last.ended;
    });
    await until(async () => {
      const queues = await Array.fromAsync(lockd.queues.list());
      const left = queues.map((one) => [
        one.queue,
        one.ready + one.delayed + one.inFlight + one.dead,
      ]);
      expect(left.filter(([, count]) => count !== 0)).toEqual([["releases", 1]]);
    });
    const release = await lockd.dequeue("releases", { owner: "test" });
    const files = Array.from({ length: parts }, (_, part) => `cat-${part}`);
    expect(await release?.payload.json()).toEqual({ name: "cat", files });
    // Only the jobs that a killed worker had in hand have run twice.
    const encoded = readFileSync(path.join(sandbox.directory, "encoded"), "utf8")
      .trim()
      .split("\n");
    expect(encoded.length).toBeLessThan(parts + 200);
  },
);

test("a dead child ends its parent; their redrives run no other child again", async () => {
  const { lockd, clock } = await testLockd();
  const encoded: number[] = [];
  let isBroken = true;
  const encode = (_name: string, part: number) => {
    if (isBroken && part === 1) throw new Error("bad frame");
    return String(encoded.push(part));
  };
  await runHere(parentHeading, { lockd, encode });
  const { messageId } = await lockd.enqueue("videos", { name: "cat", parts: 3 });
  await clock.advance(3_600_000);
  const { lastError } = await lockd.queues.deadLetter("videos", messageId);
  expect(JSON.stringify(lastError)).toMatch(/of parts is dead: .*bad frame/);
  isBroken = false;
  for (const queue of ["parts", "videos"]) await lockd.queues.redrive(queue, { all: true });
  await clock.advance(5_000);
  expect(encoded).toEqual([0, 2, 1]);
  expect(await Array.fromAsync(lockd.queues.peek("releases"))).toHaveLength(1);
});

/** A second of work, and the most that ran at once under each name. */
function overlaps(clock: { sleep(ms: number): Promise<void> }) {
  const running: Record<string, number> = {};
  const most: Record<string, number> = {};
  const finished: string[] = [];
  const work = async (name: string): Promise<void> => {
    running[name] = (running[name] ?? 0) + 1;
    most[name] = Math.max(most[name] ?? 0, running[name]);
    await clock.sleep(1_000);
    running[name] -= 1;
    finished.push(name);
  };
  return { work, most, finished };
}

test("three groups of workers run two jobs of the queue at once", async () => {
  const { lockd, clock } = await testLockd();
  const { work, most, finished } = overlaps(clock);
  for (let group = 0; group < 3; group += 1) {
    await runHere("N at once for a queue", { lockd, render: () => work("all") });
  }
  for (let id = 0; id < 12; id += 1) await lockd.enqueue("reports", { id });
  await clock.advance(30_000);
  expect([most, finished.length]).toEqual([{ all: 2 }, 12]);
});

test("each tenant runs two jobs at once, and passes another's backlog", async () => {
  const { lockd, clock } = await testLockd();
  const { work, most, finished } = overlaps(clock);
  type Add = (tenant: string, id: number) => Promise<unknown>;
  const names = { lockd, runImport: work };
  const add = await runHere<Add>("N at once for each tenant", names, "addImport");
  for (let id = 0; id < 20; id += 1) await add("large", id);
  for (let id = 0; id < 4; id += 1) await add("small", id);
  await clock.advance(2_000);
  expect(finished.filter((tenant) => tenant === "small")).toHaveLength(4);
  await clock.advance(30_000);
  expect([most, finished.length]).toEqual([{ large: 2, small: 2 }, 24]);
});

test("a debounced job runs after a pause, and every five minutes without one", async () => {
  const { lockd, clock } = await testLockd();
  const fromMs = clock.now().getTime();
  const names = { lockd, Date: { now: () => clock.now().getTime() } };
  type Change = (user: number) => Promise<unknown>;
  const change = await runHere<Change>("A debounce with a longest wait", names, "reindexSoon");
  const seconds: number[] = [];
  defineQueue(lockd, "reindex").work(() => seconds.push((clock.now().getTime() - fromMs) / 1_000));
  for (let second = 0; second <= 700; second += 7) {
    await change(7);
    await clock.advance(7_000);
  }
  await clock.advance(600_000);
  expect(seconds).toEqual([300, 600, 730]);
});
