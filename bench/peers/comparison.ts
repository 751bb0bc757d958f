/** What a row of peers.ts measures, and how its figures are judged and printed. */
import { median } from "../support/median.ts";

/** One contender in one round. */
export interface Figures {
  /** What ratios are taken of, in the unit of the row. */
  readonly value: number;
  /** Beside a time: the load under which it was measured. */
  readonly cyclesPerSecond?: number;
  /** Of the wait for a lock. */
  readonly p99Ms?: number;
  /** Jain's index: 1 if all callers had equally many turns, 1/N if one of N had them all. */
  readonly fairness?: number;
  readonly turns?: number;
  /** The turns that went to a caller while an earlier one still waited. */
  readonly outOfOrder?: number;
  /** CPU of one cycle, all threads. */
  readonly serverMicros?: number;
  readonly loadMicros?: number;
  readonly totalMicros?: number;
}

/** By contender. Those that are not installed or not wanted are absent. */
export type Round = Readonly<Record<string, Figures>>;

export interface Settings {
  /** Jobs at once. The targets are for 64. */
  readonly connections: number;
  readonly seconds: number;
  readonly warmUpSeconds: number;
  readonly rounds: number;
  /** In a backlog of jobs. */
  readonly messages: number;
  /** In the index. */
  readonly documents: number;
  /** Contenders; undefined for all. */
  readonly only: readonly string[] | undefined;
  /** The folder of another built checkout of lockd. */
  readonly otherBuild: string;
}

export interface Comparison {
  readonly of: string;
  /** Without a baseline, the value itself is judged. */
  readonly to?: string;
  readonly atLeast?: number;
  readonly atMost?: number;
}

export interface Row {
  readonly title: string;
  readonly unit: string;
  readonly comparisons: readonly Comparison[];
  measure(settings: Settings): Promise<readonly Round[]>;
}

function shown(value: number): string {
  return value.toFixed(value < 10 ? 2 : 0);
}

/** The median, and the range if there is one. */
function spread(values: readonly number[]): string {
  if (values.length === 0) return "";
  const least = shown(Math.min(...values));
  const most = shown(Math.max(...values));
  return least === most ? least : `${shown(median(values))} (${least}–${most})`;
}

export function table(lines: readonly (readonly string[])[]): string {
  const width = (at: number): number => Math.max(...lines.map((line) => line[at]?.length ?? 0));
  const padded = (line: readonly string[]) => line.map((cell, at) => cell.padEnd(width(at)));
  return lines.map((line) => `  ${padded(line).join("  ")}`.trimEnd()).join("\n");
}

/** A table for the manual. The first `textColumns` are text, and the others figures. */
export function markdownTable(lines: readonly (readonly string[])[], textColumns = 1): string {
  const [head = "", ...body] = lines.map((line) => `| ${line.join(" | ")} |`);
  const rule = lines[0]?.map((_, at) => (at < textColumns ? "---" : "--:")).join("|");
  return [head, `|${rule}|`, ...body].join("\n");
}

/** A figure as the manual writes it: three significant digits, or two below 1. */
export function rounded(value: number): string {
  return value.toLocaleString("en", { maximumSignificantDigits: value < 1 ? 2 : 3 });
}

/** The median of the rounds, or nothing without any. */
export function medianCell(values: readonly number[], unit = ""): string {
  return values.length === 0 ? "" : `${rounded(median(values))}${unit}`;
}

/** The median of the rounds, and their range if there is one. */
export function rangeCell(values: readonly number[], unit = ""): string {
  const least = rounded(Math.min(...values));
  const most = rounded(Math.max(...values));
  const range = values.length === 0 || least === most ? "" : ` (${least}–${most})`;
  return `${medianCell(values, unit)}${range}`;
}

/** A line for each contender, under a heading; columns that nobody fills are left out. */
export function figureLines(row: Row, rounds: readonly Round[]): string[][] {
  const headings = {
    value: row.unit,
    cyclesPerSecond: "cycles/s",
    p99Ms: "p99 ms",
    fairness: "fairness",
    turns: "turns",
    outOfOrder: "out of order",
    serverMicros: "server µs a cycle",
    loadMicros: "load µs a cycle",
    totalMicros: "all µs a cycle",
  };
  const names = Object.keys(rounds[0] ?? {});
  const cell = (name: string, column: keyof Figures): string =>
    spread(rounds.flatMap((round) => round[name]?.[column] ?? []));
  const columns = (Object.keys(headings) as (keyof Figures)[]).filter((column) =>
    names.some((name) => cell(name, column) !== ""),
  );
  return [
    ["", ...columns.map((column) => headings[column])],
    ...names.map((name) => [name, ...columns.map((column) => cell(name, column))]),
  ];
}

/** A ratio is taken within each round. */
export function ratiosOf({ of, to }: Comparison, rounds: readonly Round[]): number[] {
  return rounds.flatMap((round) => {
    const own = round[of]?.value;
    const baseline = to === undefined ? 1 : round[to]?.value;
    return own === undefined || baseline === undefined ? [] : own / baseline;
  });
}

/** What is compared, its ratio, target and verdict. */
export function verdictLine(comparison: Comparison, rounds: readonly Round[]): string[] {
  const { of, to, atLeast, atMost } = comparison;
  const ratios = ratiosOf(comparison, rounds);
  const what = to === undefined ? of : `${of} / ${to}`;
  if ((atLeast ?? atMost) === undefined) return ratios.length === 0 ? [] : [what, spread(ratios)];
  const target = atLeast === undefined ? `≤ ${atMost}` : `≥ ${atLeast}`;
  if (ratios.length === 0) return [what, "", target, "not measured"];
  const isMet = median(ratios) >= (atLeast ?? 0) && median(ratios) <= (atMost ?? Infinity);
  return [what, spread(ratios), target, isMet ? "met" : "MISSED"];
}
