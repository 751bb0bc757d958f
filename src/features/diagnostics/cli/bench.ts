/** `lockd bench`: its options and its output. The benchmark itself is in `../embedded`. */
import { isIPv4 } from "node:net";
import { UsageError } from "../../../api/usage-error.ts";
import type { Connection } from "../../../cli/connection/connect.ts";
import { locationText, type Mode } from "../../../cli/connection/mode.ts";
import { note } from "../../../cli/output/output.ts";
import { asLines, columns } from "../../../cli/output/plain-text.ts";
import { parseWhole } from "../../../platform/values.ts";
import type { LogOptions } from "../../../ports/persistent-store.ts";
import {
  type Baseline,
  type BenchOptions,
  type Load,
  type Measure,
  measureNames,
  runBench,
} from "../embedded/bench.ts";

/** Limit per measurement, so that a forgotten benchmark ends soon. */
const secondsMax = 60;

/** Limit on concurrent clients: each leaves one or two key records behind permanently. */
const clientsMax = 256;

/** @throws UsageError */
export function benchOptionsOf(flags: {
  readonly namespace: string;
  readonly clients: string;
  readonly seconds: string;
  readonly only?: readonly string[] | undefined;
}): BenchOptions {
  const clients = parseWhole(flags.clients, "--clients", 1);
  if (clients > clientsMax) throw new UsageError(`--clients may be ${clientsMax} at most`);
  const seconds = Number(flags.seconds);
  if (flags.seconds.trim() === "" || !(seconds > 0 && seconds <= secondsMax)) {
    throw new UsageError(`--seconds "${flags.seconds}" must be above 0 and at most ${secondsMax}`);
  }
  const only = new Set(flags.only ?? measureNames);
  return {
    namespace: flags.namespace,
    clients,
    measureMs: seconds * 1000,
    measures: measureNames.filter((name) => only.has(name)),
  };
}

/** A benchmark loads the server, so a remote one needs `--yes`. @throws UsageError */
export function requireYesForRemote(mode: Mode, yes: boolean): void {
  if (mode.kind === "inline" || yes) return;
  const away = mode.endpoints.split(",").find((endpoint) => !isOnThisMachine(endpoint.trim()));
  if (away === undefined) return;
  throw new UsageError(
    `${away.trim()} is not on this machine, and a bench slows it down for everybody; ` +
      "say --yes if that is meant",
  );
}

/** True for unix sockets and loopback addresses. */
export function isOnThisMachine(endpoint: string): boolean {
  if (endpoint.startsWith("unix:")) return true;
  const host = /^(?:[a-z]+:\/\/)?(\[[^\]]*\]|[^:/]*)/i.exec(endpoint)?.[1]?.toLowerCase() ?? "";
  return host === "localhost" || host === "[::1]" || (isIPv4(host) && host.startsWith("127."));
}

interface BenchResult {
  /** The store or the servers. */
  readonly location: string;
  readonly clients: number;
  readonly seconds: number;
  readonly baselines: readonly Baseline[];
  readonly measures: readonly Measure[];
}

/** `log` is set for a store that is a shared log. */
export async function benchmark(
  { lockd, mode, worksInline }: Connection,
  { log, ...options }: BenchOptions & { readonly log: LogOptions | undefined },
  signal: AbortSignal,
): Promise<BenchResult> {
  const { measureBaselines } = await import("../embedded/bench-baselines.ts");
  const { clients, measureMs: ms } = options;
  const store = mode.kind === "inline" ? { url: mode.storeUrl, log } : undefined;
  const isSocket = mode.kind === "inline" ? log === undefined : mode.endpoints.startsWith("unix:");
  // Whether a server owns the store is known only after the first call.
  const transport = () => (worksInline() ? undefined : isSocket ? "unix" : "tcp");
  const measured = await runBench(lockd, options, {
    signal,
    measureBaselines: () =>
      measureBaselines({ store, transport: transport(), clients, ms, signal }),
    warn: (text) => note(`lockd bench: ${text}`),
  });
  return { ...measured, location: locationText(mode), clients, seconds: ms / 1000 };
}

const cycleTexts: Readonly<Record<Measure["name"], string>> = {
  lease: "acquire, release",
  update: "acquire, update 300 B, release",
  queue: "enqueue 300 B, dequeue, ack",
  txn: "acquire 2, update 2, commit",
};

/** Calls per second as a multiple of the baseline's rate. */
function ratio({ load, calls }: Measure, baseline: Baseline): number {
  return (load.perSecond * calls) / baseline.load.perSecond;
}

const shown = (value: number): string => value.toFixed(value < 10 ? 2 : value < 100 ? 1 : 0);

const loadCells = (load: Load): string[] => [
  shown(load.perSecond),
  ...[load.p50Ms, load.p95Ms, load.p99Ms, load.maxMs].map(shown),
];

export function benchText(result: BenchResult): string {
  const { location, clients, seconds, baselines, measures } = result;
  const head = ["", "PER SECOND", "P50 ms", "P95 ms", "P99 ms", "MAX ms"];
  const ratios = baselines.map(({ name }) => `x ${name.toUpperCase()}`);
  const rows = [
    [...head, ...ratios],
    ...baselines.map(({ name, load }) => [name, ...loadCells(load)]),
    ...measures.map((measure) => [
      `${measure.name}: ${cycleTexts[measure.name]}`,
      ...loadCells(measure.load),
      ...baselines.map((baseline) => shown(ratio(measure, baseline))),
    ]),
  ];
  const meaning =
    baselines.length === 0 ? "" : "x: calls a second (2, 3, 3 and 5 a cycle) ÷ the baseline's\n";
  return asLines(`${location}, ${clients} clients, ${seconds} s each`) + columns(rows) + meaning;
}

/** `place` and `yardsticks` are the released names of the location and the baselines. */
export function benchJson({ location, clients, seconds, baselines, measures }: BenchResult) {
  return {
    place: location,
    clients,
    seconds,
    yardsticks: baselines.map(({ name, load }) => ({ name: jsonName(name), ...loadJson(load) })),
    measures: measures.map((measure) => ({
      name: measure.name,
      cycle: cycleTexts[measure.name],
      calls_per_cycle: measure.calls,
      ...loadJson(measure.load),
      ratios: Object.fromEntries(
        baselines.map((one) => [jsonName(one.name), rounded(ratio(measure, one))]),
      ),
    })),
  };
}

const jsonName = (name: string): string => name.toLowerCase().replaceAll(" ", "_");
const rounded = (value: number): number => Math.round(value * 1000) / 1000;

function loadJson(load: Load) {
  return {
    count: load.count,
    per_second: rounded(load.perSecond),
    p50_ms: rounded(load.p50Ms),
    p95_ms: rounded(load.p95Ms),
    p99_ms: rounded(load.p99Ms),
    max_ms: rounded(load.maxMs),
  };
}
