/**
 * Milliseconds of whole commands beside `node -e 0`, and beside those of other built checkouts:
 * `node bench/start-up.ts [--rounds 5] [CHECKOUT...]`.
 */
import path from "node:path";
import { parseArgs } from "node:util";
import { lockdProgram } from "./support/children.ts";
import { median } from "./support/median.ts";
import { startTimes } from "./support/start-times.ts";

const { values, positionals } = parseArgs({
  options: { rounds: { type: "string", default: "5" } },
  allowPositionals: true,
});
const others = positionals.map((folder) => [`${folder}: `, path.resolve(folder, "bin/lockd.js")]);
const programs = { "": lockdProgram, ...Object.fromEntries(others) };

for (const clock of ["wall", "cpu"] as const) {
  const rounds = await startTimes(Number(values.rounds), { programs, clock });
  const msOf = (name: string): number => median(rounds.map((round) => round[name] ?? 0));
  console.log(`${clock} time, median of ${rounds.length} rounds in turn`);
  for (const name of Object.keys(rounds[0] ?? {})) {
    const ratio = (msOf(name) / msOf("node")).toFixed(1);
    console.log(`${msOf(name).toFixed(0).padStart(6)} ms ${ratio.padStart(5)}x  ${name}`);
  }
}
