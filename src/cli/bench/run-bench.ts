/** One benchmark run: baselines ("yardsticks"), measurements, and cleanup whatever happens. */

import { reasonOf } from "../../api/usage-error.ts";
import { withoutSecrets } from "../../platform/text.ts";
import type { LogOptions } from "../../storage/lasting-store.ts";
import type { Connection } from "../connection/connect.ts";
import { note } from "../output/output.ts";
import { asLines, columns } from "../output/plain-text.ts";
import type { BenchPlan, MeasureName } from "./bench-plan.ts";
import { benchCycles } from "./cycles.ts";
import { type Load, load } from "./load.ts";
import {
  bareHttpYardstick,
  storeWriteYardstick,
  syncedWriteYardstick,
  type Yardstick,
} from "./yardsticks.ts";

/** Added to the planned run time for the lease that keeps other benchmarks out. */
const spareSeconds = 60;

/** `log` is set for a store that is a shared log. */
type RunPlan = BenchPlan & { readonly log?: LogOptions | undefined };

interface Measure {
  readonly name: MeasureName;
  readonly calls: number;
  readonly load: Load;
}

interface BenchResult {
  readonly place: string;
  readonly clients: number;
  readonly seconds: number;
  readonly yardsticks: readonly Yardstick[];
  readonly measures: readonly Measure[];
}

/** @throws waiting when another benchmark is running; the signal's reason; any lockd error */
export async function runBench(
  connection: Connection,
  plan: RunPlan,
  signal: AbortSignal,
): Promise<BenchResult> {
  const { lockd, mode } = connection;
  const parts = plan.measures.length + 2;
  const ttlSeconds = Math.ceil((parts * plan.measureMs) / 1000) + spareSeconds;
  const turn = { namespace: plan.namespace, key: "bench/turn" };
  const terms = { owner: "lockd bench", ttlSeconds, blockSeconds: -1 };
  const { leaseId, txnId, fencingToken } = await lockd.acquire({ ...turn, ...terms });
  const { cycles, cleanUp } = benchCycles(lockd, plan.namespace);
  try {
    const yardsticks = await measureYardsticks(connection, plan, signal);
    const measures: Measure[] = [];
    for (const name of plan.measures) {
      const { once, calls } = cycles[name];
      const { clients, measureMs: ms } = plan;
      measures.push({ name, calls, load: await load({ clients, ms, signal, once }) });
    }
    const place = withoutSecrets(mode.kind === "inline" ? mode.storeUrl : mode.endpoints);
    const seconds = plan.measureMs / 1000;
    return { place, clients: plan.clients, seconds, yardsticks, measures };
  } finally {
    try {
      await cleanUp(plan.clients);
    } catch (error) {
      note(`lockd bench: could not clean up namespace ${plan.namespace}: ${reasonOf(error)}`);
    }
    await lockd.release({ ...turn, leaseId, txnId, fencingToken }).catch(() => {});
  }
}

async function measureYardsticks(
  { mode, worksInline }: Connection,
  { clients, measureMs: ms, log }: RunPlan,
  signal: AbortSignal,
): Promise<Yardstick[]> {
  const found: Yardstick[] = [];
  if (mode.kind === "inline") {
    const { locationOf } = await import("../../storage/store-place.ts");
    const place = await locationOf(mode.storeUrl);
    if (place.kind === "sqlite") {
      found.push(await syncedWriteYardstick(place.directory, { ms, signal }));
    }
    if (place.kind === "log") found.push(await storeWriteYardstick(place.url, { ms, signal, log }));
    if (worksInline()) return found;
  }
  const isSocket = mode.kind === "inline" ? log === undefined : mode.endpoints.startsWith("unix:");
  const transport = isSocket ? "unix" : "tcp";
  return [...found, await bareHttpYardstick({ transport, clients, ms, signal })];
}

const cycleTexts: Readonly<Record<Measure["name"], string>> = {
  lease: "acquire, release",
  update: "acquire, update 300 B, release",
  queue: "enqueue 300 B, dequeue, ack",
  txn: "acquire 2, update 2, commit",
};

/** Calls per second as a multiple of the yardstick's rate. */
function ratio({ load, calls }: Measure, yardstick: Yardstick): number {
  return (load.perSecond * calls) / yardstick.load.perSecond;
}

const shown = (value: number): string => value.toFixed(value < 10 ? 2 : value < 100 ? 1 : 0);

const loadCells = (load: Load): string[] => [
  shown(load.perSecond),
  ...[load.p50Ms, load.p95Ms, load.p99Ms, load.maxMs].map(shown),
];

export function benchText(result: BenchResult): string {
  const { place, clients, seconds, yardsticks, measures } = result;
  const head = ["", "PER SECOND", "P50 ms", "P95 ms", "P99 ms", "MAX ms"];
  const ratios = yardsticks.map(({ name }) => `x ${name.toUpperCase()}`);
  const rows = [
    [...head, ...ratios],
    ...yardsticks.map(({ name, load }) => [name, ...loadCells(load)]),
    ...measures.map((measure) => [
      `${measure.name}: ${cycleTexts[measure.name]}`,
      ...loadCells(measure.load),
      ...yardsticks.map((yardstick) => shown(ratio(measure, yardstick))),
    ]),
  ];
  const meaning =
    yardsticks.length === 0 ? "" : "x: calls a second (2, 3, 3 and 5 a cycle) ÷ the yardstick's\n";
  return asLines(`${place}, ${clients} clients, ${seconds} s each`) + columns(rows) + meaning;
}

export function benchJson({ place, clients, seconds, yardsticks, measures }: BenchResult) {
  return {
    place,
    clients,
    seconds,
    yardsticks: yardsticks.map(({ name, load }) => ({ name: jsonName(name), ...loadJson(load) })),
    measures: measures.map((measure) => ({
      name: measure.name,
      cycle: cycleTexts[measure.name],
      calls_per_cycle: measure.calls,
      ...loadJson(measure.load),
      ratios: Object.fromEntries(
        yardsticks.map((one) => [jsonName(one.name), rounded(ratio(measure, one))]),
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
