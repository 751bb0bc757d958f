/**
 * Like cycle-load.ts for thousands of clients, which all connect before the first one starts: a
 * busy server accepts only one connection in each turn of its event loop.
 *
 * node bench/support/many-clients-load.ts PID URL SECONDS CONNECTIONS
 */
import { measuredAt } from "./children.ts";
import { type Cycle, threeCalls } from "./cycles.ts";
import { load } from "./load.ts";

const [pid, url = "", seconds, count] = process.argv.slice(2);
const connections = Number(count);
const all = Promise.withResolvers<void>();
let connected = 0;
const cycle: Cycle = async (connection, lane, round) => {
  if (round > 0) return threeCalls(connection, lane, round);
  await connection.post("/healthz", "");
  connected += 1;
  if (connected === connections) all.resolve();
  return all.promise;
};
const options = { connections, seconds: Number(seconds), cycle };
console.log(JSON.stringify(await load(measuredAt(Number(pid), url), options)));
