/**
 * Compares lockd with other services in interleaved rounds; those that are not installed are
 * skipped.
 *
 * node bench/peers.ts [ROW...] [--seconds 2] [--warm-up 5] [--rounds 3] [--jobs 64]
 *   [--only NAME,...] [--messages 30000] [--documents 100000] [--other-build DIRECTORY]
 *
 * The rows, and the names of their contenders, are in peers/rows.ts and peers/lock-rows.ts. Needs
 * `npm run build`.
 */
import path from "node:path";
import { parseArgs } from "node:util";
import { servicesHome } from "../test/support/services.ts";
import { figureLines, type Settings, table, verdictLine } from "./peers/comparison.ts";
import { rows } from "./peers/rows.ts";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    seconds: { type: "string", default: "2" },
    "warm-up": { type: "string", default: "5" },
    rounds: { type: "string", default: "3" },
    jobs: { type: "string", default: "64" },
    messages: { type: "string", default: "30000" },
    documents: { type: "string", default: "100000" },
    only: { type: "string" },
    "other-build": { type: "string", default: path.join(servicesHome, "release-0.2.0") },
  },
});

function refuse(reason: string): never {
  console.error(reason);
  process.exit(2);
}

function positive(name: Exclude<keyof typeof values, "only" | "other-build">): number {
  return Number(values[name]) > 0 ? Number(values[name]) : refuse(`--${name} must be above 0`);
}

const settings: Settings = {
  connections: positive("jobs"),
  seconds: positive("seconds"),
  warmUpSeconds: positive("warm-up"),
  rounds: positive("rounds"),
  messages: positive("messages"),
  documents: positive("documents"),
  only: values.only?.split(","),
  otherBuild: path.resolve(values["other-build"]),
};
const chosen = (positionals.length > 0 ? positionals : Object.keys(rows)).map((name) => ({
  name,
  row: rows[name] ?? refuse(`no row is called ${name}; take ${Object.keys(rows).join(", ")}`),
}));

// Servers and directories go with the exit event, which a signal alone does not raise.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(1));
process.setMaxListeners(0);

const verdicts = [["row", "compared", "median (range)", "target"]];
for (const { name, row } of chosen) {
  console.log(`${name}: ${row.title}`);
  const rounds = await row.measure(settings);
  console.log(`${table(figureLines(row, rounds))}\n`);
  const lines = row.comparisons.map((comparison) => verdictLine(comparison, rounds));
  verdicts.push(...lines.filter((line) => line.length > 0).map((line) => [name, ...line]));
}
console.log(table(verdicts));
