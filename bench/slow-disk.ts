/**
 * The README's comparisons, with a delay added to every contender's syncs, as on a cloud's disk.
 * A contender that the delay does not reach is named, and left out.
 *
 * node bench/slow-disk.ts [ROW...] [--delay 1.5] [the options of peers.ts]
 *
 * Needs `npm run build`, and `cc`.
 */
import { parseArgs } from "node:util";
import {
  figureLines,
  markdownTable,
  medianCell,
  type Round,
  type Row,
  rangeCell,
  ratiosOf,
  rounded,
  table,
} from "./peers/comparison.ts";
import { postgres } from "./peers/postgres.ts";
import { rowOptions, rowsCalled, settingsOf } from "./peers/row-options.ts";
import { embedded, etcd, lockd, redis } from "./peers/services.ts";
import { exitOnSignals } from "./support/children.ts";
import { chosenOf, positive } from "./support/options.ts";
import { compileSlowSyncs, delayedSyncsPerWrite, type Probe } from "./support/slow-syncs.ts";

const workloads: Readonly<Record<string, string>> = {
  "one-job": "one job, from enqueue to handler",
  "work-off": "work off a backlog",
  modify: "`modify` on separate keys",
  "with-lease": "`withLease` and `save` on separate keys",
  contended: "hand-overs of one key, on loopback",
  "contended-delay": "hand-overs of one key, 1 ms away",
};

const served = ["served", "save-and-release", "save"];
const ours = [...served, "embedded"];

/** Only these contenders run, each if its service passes the probe. */
const probes: Readonly<Record<string, Probe & { readonly contenders: readonly string[] }>> = {
  "lockd serve": { service: lockd, cycle: "modify", writes: 1, contenders: served },
  "embedded lockd": { service: embedded, cycle: "modify", writes: 1, contenders: ["embedded"] },
  Redis: {
    service: redis,
    cycle: "redis",
    writes: 3,
    contenders: ["redlock", "compare-and-set", "bullmq"],
  },
  PostgreSQL: {
    service: postgres,
    cycle: "leaseRows",
    writes: 3,
    contenders: ["graphile-worker", "advisory-lock"],
  },
  etcd: { service: etcd, cycle: "etcd", writes: 3, contenders: ["etcd"] },
};

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { ...rowOptions, delay: { type: "string", default: "1.5" } },
});
const settings = settingsOf(values);
const chosen = rowsCalled(chosenOf(Object.keys(workloads), positionals.join(",") || undefined));
const wanted = chosenOf(
  Object.values(probes).flatMap(({ contenders }) => contenders),
  values.only,
);

/** A line for each of lockd's contenders beside each baseline. */
function linesOf(name: string, row: Row, rounds: readonly Round[]): string[][] {
  const rate = (contender: string): string =>
    medianCell(rounds.flatMap((round) => round[contender]?.value ?? []));
  return row.comparisons
    .filter((comparison) => ours.includes(comparison.of) && ratiosOf(comparison, rounds).length > 0)
    .map((comparison, at) => {
      const { of, to = "" } = comparison;
      const ratio = rangeCell(ratiosOf(comparison, rounds), "×");
      return [at === 0 ? (workloads[name] ?? name) : "", of, to, rate(of), rate(to), ratio];
    });
}

exitOnSignals();
const syncs = compileSlowSyncs(positive(values, "delay"));
process.env.LD_PRELOAD = syncs.library;

const slowed: string[] = [];
const findings: string[] = [];
for (const [name, probe] of Object.entries(probes)) {
  const contenders = probe.contenders.filter((contender) => wanted.includes(contender));
  if (contenders.length === 0) continue;
  const perWrite = await delayedSyncsPerWrite(syncs, probe);
  const count = `${rounded(perWrite ?? 0)} delayed syncs for a write`;
  if (perWrite === undefined) findings.push(`${name}: not installed, left out`);
  else if (perWrite < 1) findings.push(`${name}: NOT SLOWED, left out (${count})`);
  else {
    findings.push(`${name}: slowed by ${values.delay} ms (${count})`);
    slowed.push(...contenders);
  }
  console.error(findings.at(-1));
}

const lines = [["workload", "lockd", "baseline", "lockd, a second", "baseline, a second", "ratio"]];
for (const { name, row } of chosen) {
  const rounds = await row.measure({ ...settings, only: slowed });
  console.error(`${name}: ${row.title}\n${table(figureLines(row, rounds))}\n`);
  lines.push(...linesOf(name, row, rounds));
}
console.log(`${markdownTable(lines, 3)}\n\n${findings.join("\n")}`);
