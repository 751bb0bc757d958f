/** Runs the failover matrix: `npm run failover -- --topology disk --only leader`. */
import { inspect, parseArgs } from "node:util";
import { type Cell, Column, tableOf } from "./matrix.ts";
import { scenarios } from "./scenarios.ts";
import { type Topology, topologies } from "./topologies.ts";

function refuse(message: string): never {
  console.error(`failover: ${message}`);
  process.exit(2);
}

const { values } = parseArgs({
  options: {
    only: { type: "string", multiple: true, default: [""] },
    topology: { type: "string", multiple: true, default: Object.keys(topologies) },
    jobs: { type: "string", default: "2" },
  },
});
const known = new Map<string, Topology>(Object.entries(topologies));
const chosen = values.topology
  .flatMap((names) => names.split(","))
  .map((name) => {
    const topology = known.get(name) ?? refuse(`--topology takes ${[...known.keys()].join(", ")}`);
    return { name, topology, cells: [] as Cell[] };
  });
for (const part of values.only) {
  if (scenarios.some(({ title }) => title.includes(part))) continue;
  const titles = scenarios.map(({ title }) => title).join("\n");
  refuse(`--only takes a part of a title:\n${titles}`);
}
if (!/^[1-9]$/.test(values.jobs)) refuse("--jobs takes a number from 1 to 9");
const rows = scenarios.filter(({ title }) => values.only.some((part) => title.includes(part)));

function report(name: string, cell: Cell): void {
  if (cell.kind === "passed") {
    const repeats = cell.disturbed.map((why) => `; repeated because ${why}`).join("");
    console.log(`${name}: ok in ${cell.seconds.toFixed(1)} s${repeats}`);
  } else if (cell.kind === "failed") {
    const kept = cell.directory === undefined ? "" : `; stores and logs are in ${cell.directory}`;
    console.log(`${name}: FAILED${kept}\n${inspect(cell.error, { depth: 4 })}`);
  }
}

// Scenarios mostly wait for leases to end, so several topologies run at once, the largest first.
const waiting = chosen.toReversed().values();
const work = async (): Promise<void> => {
  for (const { name, topology, cells } of waiting) {
    const column = new Column(name, topology);
    for (const scenario of rows) {
      const cell = await column.run(scenario);
      cells.push(cell);
      report(`${name}: ${scenario.title}`, cell);
    }
    await column.close();
  }
};
await Promise.all(Array.from({ length: Number(values.jobs) }, work));

const all = chosen.flatMap(({ cells }) => cells);
const count = (kind: Cell["kind"]): number => all.filter((cell) => cell.kind === kind).length;
console.log(`\n${tableOf(rows, new Map(chosen.map(({ name, cells }) => [name, cells])))}`);
console.log(
  `failover: ${count("passed")} passed, ${count("failed")} failed, ` +
    `${count("not applicable")} not applicable`,
);
process.exit(count("failed") === 0 ? 0 : 1);
