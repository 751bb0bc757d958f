/** `npm run test:systems -- [PART...] [--folder FOLDER]`: runs lockd in a guest; see README.md. */
import path from "node:path";
import { parseArgs } from "node:util";
import { checkout, prepare } from "./host/disks.ts";
import { Guest } from "./host/guest.ts";
import { parts } from "./parts.ts";

function refuse(message: string): never {
  console.error(`systems: ${message}`);
  process.exit(2);
}

const services = process.env.TEST_SERVICES || path.join(checkout, "tmp/services");
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { folder: { type: "string", default: path.join(services, "guest") } },
});
const known = new Map(Object.entries(parts));
const chosen = (positionals.length > 0 ? positionals : [...known.keys()]).map((name) => ({
  name,
  part: known.get(name) ?? refuse(`the parts are ${[...known.keys()].join(", ")}`),
}));
if (process.platform !== "linux" || process.arch !== "x64" || process.getuid?.() !== 0) {
  refuse("the guest needs root on Debian 12 for x86-64");
}
process.env.PATH += ":/usr/sbin:/sbin";
// Exiting deletes the disks of this run.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(130));

const minutesSince = (startMs: number): string =>
  `${((performance.now() - startMs) / 60_000).toFixed(1).padStart(4)} min`;

const disks = await prepare(path.resolve(values.folder));
const summary = [`       ${minutesSince(0)}  preparing the guest`];
for (const { name, part } of chosen) {
  console.log(`\n${name}`);
  const startMs = performance.now();
  using guest = new Guest(disks, name);
  try {
    await part(guest);
    summary.push(`passed ${minutesSince(startMs)}  ${name}`);
  } catch (error) {
    console.error(error);
    summary.push(`FAILED ${minutesSince(startMs)}  ${name}; logs are in ${guest.keepLogs()}`);
    process.exitCode = 1;
  }
}
console.log(["", ...summary, `       ${minutesSince(0)}  in all`].join("\n"));
