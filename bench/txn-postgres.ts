/**
 * One row and one message in a transaction, 16 at once, compared with the same work as two
 * separate commits and through the outbox. PostgreSQL has its default settings, and lockd a durable
 * disk store, through a server and inline. The ways alternate, so that noise affects all alike.
 *
 * node bench/txn-postgres.ts [seconds of each run] [rounds]; needs `npm run build`
 */
import { spawn } from "node:child_process";
import path from "node:path";
import { temporaryPostgres } from "../examples/support/postgres.ts";
import { outputOf, scratchDirectory, startLockd } from "./support/children.ts";
import { median } from "./support/median.ts";
import type { RowsLoad, RowsResult, Way } from "./support/rows-and-messages.ts";

const seconds = Number(process.argv[2] ?? 4);
const rounds = Number(process.argv[3] ?? 3);
const program = path.join(import.meta.dirname, "support/rows-and-messages.ts");

const ways: Readonly<Record<Way, string>> = {
  jointly: "one transaction",
  outbox: "the application's own transaction",
  apart: "a transaction in each",
  bare: "a bare INSERT and enqueue",
};

async function measure(databaseUrl: string, isServed: boolean, way: Way): Promise<RowsResult> {
  const store = `disk://${scratchDirectory()}`;
  const server = isServed ? await startLockd(store) : undefined;
  const load: RowsLoad = { way, seconds, databaseUrl, url: server?.url ?? store, pid: server?.pid };
  const child = spawn(process.execPath, [program, JSON.stringify(load)], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  return JSON.parse(await outputOf(child).finally(() => server?.stop())) as RowsResult;
}

async function compare(databaseUrl: string, isServed: boolean): Promise<void> {
  const results: Record<Way, RowsResult[]> = { jointly: [], outbox: [], apart: [], bare: [] };
  const names = Object.keys(ways) as Way[];
  for (let round = 0; round < rounds; round += 1) {
    for (const way of names) results[way].push(await measure(databaseUrl, isServed, way));
  }
  console.log(`${isServed ? "through a server" : "inline"}; wanted: 0.7 x of two separate commits`);
  for (const way of names) {
    const of = (name: Exclude<keyof RowsResult, "contention">, digits = 0): string =>
      median(results[way].map((result) => result[name])).toFixed(digits);
    const ratios = results[way].map(
      ({ cyclesPerSecond }, at) => (results.jointly[at]?.cyclesPerSecond ?? 0) / cyclesPerSecond,
    );
    const [ratio, least, most] = [median(ratios), Math.min(...ratios), Math.max(...ratios)].map(
      (one) => one.toFixed(2),
    );
    console.log(
      `  ${ways[way]}: ${of("cyclesPerSecond")}/s, ${of("statements", 1)} round trips to ` +
        `PostgreSQL; us of CPU: program ${of("loadCpuMicros")}, server ${of("cpuMicros")}, ` +
        `PostgreSQL's backends ${of("backendMicros")}` +
        (way === "jointly" ? "" : `; one transaction is ${ratio} x (${least} to ${most})`),
    );
  }
}

let stop = (): unknown => undefined;
const databaseUrl = await temporaryPostgres((postgres) => {
  stop = () => postgres.close();
  return postgres;
});
if (databaseUrl !== undefined) {
  for (const isServed of [true, false]) await compare(databaseUrl, isServed);
}
await stop();
