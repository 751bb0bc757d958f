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
import { parseArgs } from "node:util";
import { figureLines, table, verdictLine } from "./peers/comparison.ts";
import { rowOptions, rowsCalled, settingsOf } from "./peers/row-options.ts";
import { rows } from "./peers/rows.ts";
import { exitOnSignals } from "./support/children.ts";

const { values, positionals } = parseArgs({ allowPositionals: true, options: rowOptions });
const settings = settingsOf(values);
const chosen = rowsCalled(positionals.length > 0 ? positionals : Object.keys(rows));

exitOnSignals();

const verdicts = [["row", "compared", "median (range)", "target"]];
for (const { name, row } of chosen) {
  console.log(`${name}: ${row.title}`);
  const rounds = await row.measure(settings);
  console.log(`${table(figureLines(row, rounds))}\n`);
  const lines = row.comparisons.map((comparison) => verdictLine(comparison, rounds));
  verdicts.push(...lines.filter((line) => line.length > 0).map((line) => [name, ...line]));
}
console.log(table(verdicts));
