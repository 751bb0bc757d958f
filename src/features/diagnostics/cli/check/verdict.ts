/** The verdict of a probe: the worst status found, one line of text, and performance data. */

import { UsageError } from "../../../../api/usage-error.ts";
import { asLines } from "../../../../cli/output/plain-text.ts";
import { plainText } from "../../../../platform/text.ts";

/** The index is the exit code that monitoring systems expect. */
const statuses = ["OK", "WARNING", "CRITICAL", "UNKNOWN"] as const;

/** From least to most severe. */
const severity: readonly CheckStatus[] = ["OK", "WARNING", "UNKNOWN", "CRITICAL"];

export type CheckStatus = (typeof statuses)[number];

export function checkExit(status: CheckStatus): number {
  return statuses.indexOf(status);
}

export interface Metric {
  readonly name: string;
  readonly value: number;
  /** As monitoring systems spell it: `s`, `ms`, or nothing for a count. */
  readonly unit: "" | "s" | "ms";
  /** The value is a lower bound, so one that is too low proves nothing. */
  readonly atLeast?: true | undefined;
  /** Counting stopped early. The value is a lower bound, and proves no upper limit either. */
  readonly isCutShort?: boolean | undefined;
}

export interface Thresholds {
  readonly warning: ReadonlyMap<string, Range>;
  readonly critical: ReadonlyMap<string, Range>;
}

/** A problem independent of thresholds, such as a wrong key holder or a draining server. */
export interface CheckFinding {
  readonly status: CheckStatus;
  readonly text: string;
}

export interface ProbeResult {
  /** What was probed, for example `default/jobs`. */
  readonly subject: string;
  readonly metrics: readonly Metric[];
  /** The metrics that could not be found out; a threshold for one makes the check UNKNOWN. */
  readonly unknown?: readonly string[];
  readonly findings: readonly CheckFinding[];
  /** Summary that is always printed, after any problems. */
  readonly text: string;
}

type JudgedMetric = ReturnType<typeof judgeMetric>;

export interface CheckResult {
  readonly check: string;
  readonly status: CheckStatus;
  readonly text: string;
  readonly metrics: readonly JudgedMetric[];
}

export function judge(check: string, probed: ProbeResult, thresholds: Thresholds): CheckResult {
  const metrics = probed.metrics.map((metric) => judgeMetric(metric, thresholds));
  const reasons = [
    ...probed.findings,
    ...(probed.unknown ?? [])
      .filter((name) => thresholds.warning.has(name) || thresholds.critical.has(name))
      .map((name): CheckFinding => ({ status: "UNKNOWN", text: `${name} is not known` })),
    ...metrics.map((metric) => ({ status: metric.status, text: reasonOf(metric) })),
  ].filter(({ status }) => status !== "OK");
  const worst = [...reasons].sort(
    (a, b) => severity.indexOf(b.status) - severity.indexOf(a.status),
  );
  const summary = [...worst.map(({ text }) => text), probed.text].join("; ");
  const text = `${probed.subject}: ${summary}`;
  return { check, status: worst[0]?.status ?? "OK", text, metrics };
}

function judgeMetric(metric: Metric, { warning, critical }: Thresholds) {
  const warn = warning.get(metric.name);
  const crit = critical.get(metric.name);
  const alerts = (range: Range | undefined): boolean =>
    range !== undefined && isAlert(range, metric.value);
  const found: CheckStatus = alerts(crit) ? "CRITICAL" : alerts(warn) ? "WARNING" : "OK";
  const { start = 0, inside } = (found === "CRITICAL" ? crit : warn) ?? {};
  const alertsAbove = (range: Range | undefined): boolean =>
    range !== undefined && (range.inside ? metric.value < range.start : Number.isFinite(range.end));
  const isOpen =
    found === "OK"
      ? metric.isCutShort && [warn, crit].some(alertsAbove)
      : (metric.atLeast || metric.isCutShort) && (inside || metric.value < start);
  const status: CheckStatus = isOpen ? "UNKNOWN" : found;
  return { ...metric, status, warning: warn?.text, critical: crit?.text };
}

function reasonOf({ name, value, unit, status, warning, critical }: JudgedMetric): string {
  if (status === "UNKNOWN") return `${name} is only known to be at least ${value}`;
  const range = status === "CRITICAL" ? critical : warning;
  const limit = range?.startsWith("@") === true ? `inside ${range.slice(1)}` : `outside ${range}`;
  return `${name} ${numberText(value)}${unit} is ${limit}`;
}

/** Rounded to three decimals. */
function numberText(value: number): string {
  return String(Math.round(value * 1000) / 1000);
}

/** One line: status, text, and `| name=value;warning;critical;min`. */
export function checkLine({ check, status, text, metrics }: CheckResult): string {
  const plain = plainText(text.replace(/[|\r\n]+/g, " "));
  const data = metrics.map(
    ({ name, value, unit, warning = "", critical = "" }) =>
      `${name}=${numberText(value)}${unit};${warning};${critical};0`,
  );
  const numbers = data.length === 0 ? "" : ` | ${data.join(" ")}`;
  return asLines(`LOCKD ${check.toUpperCase()} ${status} - ${plain}${numbers}`);
}

export function checkJson({ check, status, text, metrics }: CheckResult) {
  return {
    check,
    status: status.toLowerCase(),
    exit_code: checkExit(status),
    text,
    metrics: metrics.map(({ name, value, unit, warning, critical, status: own }) => {
      const judged = { status: own.toLowerCase(), warning, critical };
      return { name, value, unit: unit === "" ? undefined : unit, ...judged };
    }),
  };
}

/** Values from `start` to `end` are OK and all others alert; `inside` inverts this. */
export interface Range {
  /** As written, for the performance data. */
  readonly text: string;
  readonly start: number;
  readonly end: number;
  /** Alert on values within the range, ends included. */
  readonly inside: boolean;
}

const form = /^(@?)(?:(~|-?\d+(?:\.\d+)?)?:)?(-?\d+(?:\.\d+)?)?$/;

/**
 * Ranges as monitoring plugins write them: `10`, `10:`, `~:10`, `5:10`, `@5:10`.
 * @example isAlert(parseRange("10", "--warning"), 11) // true: above 0 to 10
 * @throws UsageError
 */
export function parseRange(text: string, what: string): Range {
  const trimmed = text.trim();
  const [, at = "", from, to] = form.exec(trimmed) ?? [];
  const isEmpty = from === undefined && to === undefined;
  const start = from === "~" ? -Infinity : Number(from ?? 0);
  const end = to === undefined ? Infinity : Number(to);
  if (isEmpty || start > end) {
    throw new UsageError(`${what} "${trimmed}" is not a range; write 10, 10:, ~:10, 5:10 or @5:10`);
  }
  return { text: trimmed, start, end, inside: at === "@" };
}

export function isAlert(range: Range, value: number): boolean {
  const isWithin = value >= range.start && value <= range.end;
  return isWithin === range.inside;
}
