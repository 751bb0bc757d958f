/**
 * What a lone program costs without a server, on a shared log that already has keys: this build
 * against another, by default the last release. The builds take turns, each time on a new store.
 *
 * node bench/used-store.ts [--only postgres,directory,minio] [--keys 3000] [--locks 1000]
 *   [--rounds 3] [--other-build DIRECTORY]; needs Linux, `npm run build`, and
 *   `scripts/service.sh install` of postgres, minio and the release
 */
import { execFileSync, fork } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { parseArgs } from "node:util";
import { PostgresServer } from "../test/support/postgres.ts";
import { realBucket } from "../test/support/services.ts";
import { cpuMicrosOf, exitOnSignals, owned, scratchDirectory } from "./support/children.ts";
import { median } from "./support/median.ts";
import {
  chosenOf,
  otherBuildOption,
  positive,
  refuse,
  thisCheckout,
  versionOfBuild,
} from "./support/options.ts";
import { type StoreProgram, startStoreProgram } from "./support/store-program.ts";

const { values } = parseArgs({
  options: {
    only: { type: "string" },
    keys: { type: "string", default: "3000" },
    locks: { type: "string", default: "1000" },
    rounds: { type: "string", default: "3" },
    ...otherBuildOption,
  },
});
const keys = positive(values, "keys");
const locks = positive(values, "locks");
const commands = 8;

type Figures = Record<string, number>;

interface Place {
  readonly url: string;
  readonly env: NodeJS.ProcessEnv;
  /** Totals that the service keeps, by the title of their figure. */
  counters?(): Promise<Figures>;
  stop?(): Promise<void>;
}

const needed = { skip: (why?: unknown) => refuse(String(why)) };

async function postgres(): Promise<Place> {
  const server = await PostgresServer.start(needed);
  const database = await server.database();
  const file = path.join(import.meta.dirname, "support/delaying-proxy.ts");
  const proxy = owned(fork(file, [database.bareUrl, "0"], { silent: true }));
  const [line] = await once(proxy.stdout ?? proxy, "data");
  return {
    url: String(line).trim(),
    env: database.env,
    async counters() {
      proxy.send("count");
      const [statements] = await once(proxy, "message");
      const [row] = await database.admin("SELECT pg_current_wal_insert_lsn() - '0/0' AS bytes");
      const wal = Number(row?.bytes) / 1_000;
      return { "statements for a lock": statements, "KB of WAL for a lock": wal };
    },
    async stop() {
      proxy.kill();
      await server.stop();
    },
  };
}

const places = {
  postgres,
  directory: async () => ({ url: `disk://${scratchDirectory()}?shared=1`, env: {} }),
  minio: () => realBucket("minio", needed),
} satisfies Record<string, () => Promise<Place>>;

/** Commands without a cached store, at various distances from the newest checkpoint. */
async function coldRunMs(checkout: string, place: Place, program: StoreProgram): Promise<number> {
  const words = [path.join(checkout, "bin/lockd.js"), "run", "--store", place.url, "cron"];
  const run = (): void => {
    const env = { ...process.env, ...place.env, LOCKD_CACHE_DIR: scratchDirectory() };
    execFileSync(process.execPath, [...words, "--", "true"], { env, stdio: "pipe" });
  };
  run();
  const before = cpuMicrosOf(process.pid).children;
  for (let count = 0; count < commands; count += 1) {
    await program.run("lock", Math.ceil(locks / commands) + count);
    run();
  }
  return (cpuMicrosOf(process.pid).children - before) / commands / 1_000;
}

async function measure(checkout: string, place: Place): Promise<Figures> {
  const program = await startStoreProgram(checkout, place);
  await program.run("fill", keys);
  await program.run("lock", locks);
  const before = await place.counters?.();
  const lock = await program.run("lock", locks);
  const figures: Figures = {};
  for (const [title, total] of Object.entries((await place.counters?.()) ?? {})) {
    figures[title] = (total - (before?.[title] ?? 0)) / locks;
  }
  const key = await program.run("newKey", Math.ceil(locks / 2));
  const runMs = await coldRunMs(checkout, place, program);
  await program.close();
  await place.stop?.();
  return {
    ...figures,
    "KB that a lock writes or sends": lock.written / 1_000,
    "ms for a lock": lock.ms,
    "ms of CPU for a lock": lock.cpuMs,
    "KB outside the heap for a key": key.buffers / 1_000,
    "ms of CPU for a cold lockd run": runMs,
  };
}

exitOnSignals();
process.env.LOCKD_CONFIG_DIR = scratchDirectory();
process.env.XDG_CACHE_HOME = scratchDirectory();
const checkouts = { own: thisCheckout, old: path.resolve(values["other-build"]) };
const version = versionOfBuild(checkouts.old);
const names = chosenOf(Object.keys(places) as (keyof typeof places)[], values.only);
for (const name of version === undefined ? [] : names) {
  const order: (keyof typeof checkouts)[] = ["own", "old"];
  const results = { own: [] as Figures[], old: [] as Figures[] };
  while (results.own.length < positive(values, "rounds")) {
    for (const build of order.reverse()) {
      results[build].push(await measure(checkouts[build], await places[name]()));
    }
  }
  console.log(`${name}, ${keys} keys: this build, ${version}, ratio (rounds)`);
  for (const title of Object.keys(results.own[0] ?? {})) {
    const own = results.own.map((figures) => figures[title] ?? 0);
    const old = results.old.map((figures) => figures[title] ?? 0);
    const ratios = own.map((figure, at) => figure / (old[at] ?? 0));
    const cells = [own, old, ratios].map((all) => median(all).toFixed(2).padStart(9));
    const each = ratios.map((ratio) => ratio.toFixed(2)).join(" ");
    console.log(`  ${title.padEnd(32)}${cells.join("")} (${each})`);
  }
}
