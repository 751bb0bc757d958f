/**
 * Servers and commands on a bucket, against one PUT of the same store in the same run: on an S3
 * that answers after 20 ms, and on MinIO and Azurite if `scripts/service.sh` has installed them.
 *
 * node bench/shared-log.ts [SECONDS] [slow|minio|azurite] [cycles|transactions|commands|takeover]
 */
import { type ExecFileException, execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { HttpLockd } from "../src/client/transports/http/http-lockd.ts";
import { openBlobs } from "../src/features/shared-log/storage/blobs/open-blobs.ts";
import { createClient } from "../src/index.ts";
import { systemRandom } from "../src/platform/random.ts";
import { type LogUrl, parseStoreUrl } from "../src/storage/store-url.ts";
import { S3Server } from "../test/support/s3-server.ts";
import {
  lockdProgram,
  type Measured,
  scratchDirectory,
  startLockd,
  startProgram,
} from "./support/children.ts";
import { loadInChild } from "./support/load-in-child.ts";
import { localBuckets } from "./support/local-buckets.ts";
import { median, timed } from "./support/median.ts";

const [, , secondsText = "4", onlyStore, onlyPart] = process.argv;
const seconds = Number(secondsText);
const random = systemRandom();
const warmUpSeconds = 4;
const transactionCount = 30;
const home = scratchDirectory();
Object.assign(process.env, { LOCKD_CACHE_DIR: home, LOCKD_CONFIG_DIR: home });

const shown = (value: number): string => value.toFixed(value < 10 ? 2 : 0);

async function medianOf(count: number, work: (at: number) => Promise<unknown>): Promise<number> {
  const times: number[] = [];
  for (let at = 0; at < count; at += 1) times.push(await timed(() => work(at)));
  return median(times);
}

async function putMs(url: string): Promise<number> {
  const blobs = await openBlobs(parseStoreUrl(url) as LogUrl, {});
  const put = () => blobs.create(`baseline/${randomUUID()}`, Buffer.alloc(1024));
  return medianOf(100, put).finally(() => blobs.close());
}

/** Resolves when the server owns its store. */
async function owning({ url }: Measured): Promise<void> {
  while (!(await fetch(`${url}/v1/describe?key=a`).then(({ status }) => status !== 503))) {
    await sleep(50);
  }
}

async function lastFrame({ url }: Measured): Promise<number> {
  const text = await (await fetch(`${url}/readyz?verbose=1`)).text();
  return Number(/"frame":(\d+)/.exec(text)?.[1]);
}

async function withOwner(url: string, work: (server: Measured) => Promise<void>): Promise<void> {
  const server = await startLockd(url);
  await owning(server)
    .then(() => work(server))
    .finally(() => server.stop());
}

function cycles(url: string, put: number): Promise<void> {
  return withOwner(url, async (server) => {
    // At the pace of a bucket, it takes several seconds until the hot code is compiled.
    await loadInChild(server, { cycle: "threeCalls", seconds: warmUpSeconds, connections: 256 });
    const runs = [
      ["threeCalls", [1, 8, 64]],
      ["twoCalls", [8, 64]],
    ] as const;
    for (const [cycle, clientCounts] of runs) {
      for (const connections of clientCounts) {
        const { cyclesPerSecond, p50, cpuMicros } = await loadInChild(server, {
          cycle,
          seconds,
          connections,
        });
        // Each call of a single client is a frame.
        const ofFrame = connections === 1 ? `, ${shown(cpuMicros / 3)} us a frame` : "";
        console.log(
          `  ${cycle}, ${connections} clients: ${shown(cyclesPerSecond)} a second, ` +
            `${shown(p50)} ms = ${shown(p50 / put)} x a PUT, ` +
            `${shown(cpuMicros)} us server CPU${ofFrame}`,
        );
      }
    }
  });
}

/** Two keys: as the library's manual shows it, and with the commit in the last update. */
function transactions(url: string, put: number): Promise<void> {
  return withOwner(url, async (server) => {
    await using client = createClient({ endpoints: server.url });
    const transaction = (at: number) =>
      client.transaction(async (tx) => {
        for (const key of await tx.acquireAll(["pair/a", "pair/b"])) await key.save({ at });
      });
    const lockd = new HttpLockd({ endpoints: server.url });
    const fourCalls = async (): Promise<void> => {
      const txnFields = { owner: "bench", txnId: random.xid() };
      const first = await lockd.acquire({ key: "pair/a", ...txnFields });
      const last = await lockd.acquire({ key: "pair/b", ...txnFields });
      await lockd.update(first, Buffer.from("{}"));
      await lockd.update({ ...last, release: "commit" }, Buffer.from("{}"));
    };
    for (const [name, run] of Object.entries({ transaction, fourCalls })) {
      const before = await lastFrame(server);
      const ms = await medianOf(transactionCount, run);
      const frames = ((await lastFrame(server)) - before) / transactionCount;
      const time = `${shown(ms)} ms = ${shown(ms / put)} x a PUT`;
      console.log(`  two keys, ${name}: ${shown(frames)} frames, ${time}`);
    }
    await lockd.close();
  });
}

const command = (...words: string[]) => promisify(execFile)(lockdProgram, words);

async function commands(url: string, put: number): Promise<void> {
  const acquire = (store: string, at: number) => command("acquire", `one/${at}`, "--store", store);
  const local = await medianOf(21, (at) => acquire(`disk://${home}/store`, at));
  const alone = await medianOf(21, (at) => acquire(url, at));
  const more = `${shown(alone - local)} ms = ${shown((alone - local) / put)} x a PUT`;
  console.log(`  lockd acquire: ${shown(alone)} ms, which is ${more} more than on a disk`);
  for (const store of [`disk://${home}/store`, url]) await runsAtOnce(store);
}

/** On a slow machine, some of the runs reach their time limits. That is part of the result. */
async function runsAtOnce(store: string): Promise<void> {
  const failures: string[] = [];
  const run = (_: unknown, at: number) =>
    command("run", `many/${at}`, "--store", store, "--", "true").catch(
      (error: ExecFileException) => {
        failures.push(`exit ${error.code}: ${error.message.trim().split("\n").at(-1)}`);
      },
    );
  const all = await timed(() => Promise.all(Array.from({ length: 50 }, run)));
  const result = `${shown(all)} ms, ${failures.length} failed`;
  console.log(`  50 lockd run at once on ${store.split(":")[0]}: ${result}`);
  for (const failure of failures) console.log(`    ${failure}`);
}

async function takeover(url: string): Promise<void> {
  let owner = await startLockd(url);
  await owning(owner);
  for (const signal of ["SIGTERM", "SIGKILL"] as const) {
    const standby = await startLockd(url);
    try {
      await sleep(1_000);
      // A write just before the end is the worst case: the whole lease is still to run.
      await loadInChild(owner, { cycle: "threeCalls", seconds: 0.2, connections: 1 });
      process.kill(owner.pid, signal);
      console.log(`  takeover after ${signal}: ${shown(await timed(() => owning(standby)))} ms`);
    } finally {
      await owner.stop();
      owner = standby;
    }
  }
  await owner.stop();
}

async function measure(title: string, url: string): Promise<void> {
  const put = await putMs(url);
  console.log(`${title}: one PUT takes ${shown(put)} ms`);
  for (const [name, part] of Object.entries({ commands, cycles, transactions, takeover })) {
    if ((onlyPart ?? name) === name) await part(url, put);
  }
}

if ((onlyStore ?? "slow") === "slow") {
  // The server's own work and timers add about 3 ms.
  const slow = await startProgram(path.join(import.meta.dirname, "support/slow-s3.ts"), ["17"]);
  Object.assign(process.env, new S3Server().env);
  await measure("S3 at 20 ms", slow.url).finally(() => slow.stop());
}
for await (const { name, url } of localBuckets(onlyStore)) await measure(name, url);
