/** The tables of processes.ts, as the manual has them. */
import { markdownTable, medianCell, rangeCell } from "../peers/comparison.ts";
import { median } from "../support/median.ts";
import type { Figures } from "./phases.ts";

export type Name = "serverless" | "served" | "other" | "peers";

/** By contender, and then by the number of processes. What has failed is absent. */
export type Round = Partial<Record<Name, Record<number, Figures>>>;

export interface Results {
  /** Of the contenders that have run. */
  readonly titles: ReadonlyMap<Name, string>;
  /** The numbers of processes, rising. */
  readonly counts: readonly number[];
  readonly rounds: readonly Round[];
}

export const headings: Readonly<Record<keyof Figures, string>> = {
  locksPerSecond: "locks a second",
  lockStatements: "statements for a lock",
  lockCpuMs: "CPU for a lock, ms",
  lockP99Ms: "a lock's p99, ms",
  jobsPerSecond: "jobs a second",
  jobStatements: "statements for a job",
  jobCpuMs: "CPU for a job, ms",
  wastedClaims: "wasted claims for a job",
  startMedianMs: "enqueue to start, median ms",
  startP99Ms: "enqueue to start, p99 ms",
};

const allFigures = Object.keys(headings) as (keyof Figures)[];

/** One table for locks and one for jobs. Columns without a figure are left out. */
export function figureTables({ titles, counts, rounds }: Results): string[] {
  const cell = (name: Name, count: number, figure: keyof Figures): string =>
    medianCell(rounds.flatMap((round) => round[name]?.[count]?.[figure] ?? []));
  const measured = allFigures.filter((figure) =>
    counts.some((count) => [...titles.keys()].some((name) => cell(name, count, figure) !== "")),
  );
  const byTable = Map.groupBy(measured, (figure) => figure.startsWith("lock"));
  return [...byTable.values()].map((figures) => {
    const lines = [...titles].flatMap(([name, title]) =>
      counts.map((count, at) => [
        at === 0 ? title : "",
        String(count),
        ...figures.map((figure) => cell(name, count, figure)),
      ]),
    );
    return markdownTable([["", "processes", ...figures.map((each) => headings[each])], ...lines]);
  });
}

interface Line {
  readonly figure: keyof Figures;
  /** Without a baseline, the figure itself is shown. */
  readonly against?: "one process" | "other" | "peers";
  /** The targets are for ten processes without a server. */
  readonly atLeast?: number;
  readonly atMost?: number;
}

const targetProcesses = 10;

const lines: readonly Line[] = [
  { figure: "locksPerSecond", against: "one process", atLeast: 0.9 },
  { figure: "lockStatements", atMost: 12 },
  { figure: "lockP99Ms", against: "other" },
  { figure: "jobsPerSecond", against: "other", atLeast: 0.97 },
  { figure: "wastedClaims", atMost: 1 },
  { figure: "startMedianMs", against: "other" },
  { figure: "locksPerSecond", against: "other", atLeast: 0.97 },
  { figure: "locksPerSecond", against: "peers" },
  { figure: "jobsPerSecond", against: "peers" },
  { figure: "startMedianMs", against: "peers" },
];

/** The line's value in each round that has it. A ratio is taken within its round. */
function valuesOf(rounds: readonly Round[], name: Name, count: number, line: Line): number[] {
  const { figure, against } = line;
  return rounds.flatMap((round) => {
    const own = round[name]?.[count]?.[figure];
    if (own === undefined || against === undefined) return own ?? [];
    const baseline = against === "one process" ? round[name]?.[1] : round[against]?.[count];
    return baseline?.[figure] === undefined ? [] : own / baseline[figure];
  });
}

function verdictOf({ atLeast, atMost, against }: Line, values: readonly number[]): string {
  if ((atLeast ?? atMost) === undefined) return "";
  const target = `${atLeast === undefined ? `≤ ${atMost}` : `≥ ${atLeast}`}${against ? "×" : ""}`;
  if (values.length === 0) return `${target}: not measured`;
  const isMet = median(values) >= (atLeast ?? 0) && median(values) <= (atMost ?? Infinity);
  return `${target}: ${isMet ? "met" : "MISSED"}`;
}

/** The ratios at the highest number of processes, with their ranges. */
export function ratioTable({ titles, counts, rounds }: Results): string {
  const count = Math.max(...counts);
  const body = lines.flatMap((line) => {
    const { figure, against } = line;
    const cells = [...titles.keys()].map((name) =>
      rangeCell(valuesOf(rounds, name, count, line), against ? "×" : ""),
    );
    if (cells.every((cell) => cell === "")) return [];
    const baseline = against === "one process" ? against : against && titles.get(against);
    const what = baseline
      ? `${headings[figure].replace(/,? ms$/, "")}, against ${baseline}`
      : headings[figure];
    return [
      [what, ...cells, verdictOf(line, valuesOf(rounds, "serverless", targetProcesses, line))],
    ];
  });
  const head = [`${count} processes`, ...titles.values(), "target for ten without a server"];
  return markdownTable([head, ...body]);
}
