/** The dashboard over fake lockds, to be run in a terminal: `demo-main SCENARIO`. */
import { runDashboard } from "../../../src/tui/main.tsx";
import { capabilitiesOf } from "../../../src/tui/terminal.ts";
import { FakeSource, type FakeSourceOptions } from "./sample-data.ts";

interface Scenario {
  readonly servers: readonly FakeSourceOptions[];
  readonly writable?: boolean;
  readonly crashAfterMs?: number;
  /** Output appears, but no write calls back, so every key arrives during a redraw. */
  readonly neverFlushes?: boolean;
}

const scenarios: Readonly<Record<string, Scenario>> = {
  ordinary: { servers: [{ events: 30 }] },
  writable: { servers: [{ events: 30 }], writable: true },
  large: { servers: [{ keys: 100_000 }] },
  degraded: { servers: [{ withoutQueues: true }] },
  lost: { servers: [{ goodPolls: 1 }] },
  several: { servers: [{ keys: 12, events: 8 }, { keys: 100_000 }, { goodPolls: 1 }] },
  crash: { servers: [{}], crashAfterMs: 500 },
  unflushed: { servers: [{ events: 30 }], neverFlushes: true },
};

const scenario = scenarios[process.argv[2] ?? "ordinary"];
if (scenario === undefined) throw new Error("unknown scenario");
if (scenario.crashAfterMs !== undefined) {
  setTimeout(() => {
    throw new Error("made to crash");
  }, scenario.crashAfterMs);
}
if (scenario.neverFlushes) {
  const write = process.stdout.write.bind(process.stdout);
  process.stdout.write = (chunk: string | Uint8Array) => write(chunk);
}
const names = ["http://lock-1.example:9341", "http://lock-2.example:9341", "island west"];
process.exitCode = await runDashboard({
  sources: scenario.servers.map((options, at) => ({
    label: names[at] ?? "",
    source: new FakeSource(options),
  })),
  options: { writable: scenario.writable === true, refreshMs: 300 },
  terminal: capabilitiesOf(process.env, process.argv.includes("--spoken")),
});
