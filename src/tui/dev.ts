/** `lockd dev`: a server in memory or a cluster of islands, with or without the dashboard. */
import { setTimeout as sleep } from "node:timers/promises";
import { note, writeOut } from "../cli/output/output.ts";
import { asLines, columns } from "../cli/output/plain-text.ts";
import { unblockServerOutput } from "../cli/output/shared-pipe.ts";
import { runServer } from "../cli/serve/serve.ts";
import { serveOptionsOf } from "../cli/serve/serve-options.ts";
import { readSettings } from "../cli/serve/settings.ts";
import {
  clusterLinesToTry,
  type DevIsland,
  islandAddresses,
  startCluster,
} from "../features/islands/cli/dev/dev-cluster.ts";
import { DevProcesses } from "../features/islands/cli/dev/processes.ts";
import {
  runTransfers,
  type Transfers,
  transfersText,
} from "../features/islands/cli/dev/transfers.ts";
import { addSamples, linesToTry, startSampleLoad } from "../features/watch/cli/samples.ts";
import { untilAborted } from "../platform/pause.ts";
import { openTelemetry } from "../platform/telemetry.ts";
import { describeFailure } from "../platform/text.ts";
import type { DashboardOptions } from "./main.tsx";
import type { DashboardSource } from "./source/dashboard-source.ts";
import { lockdSource } from "./source/lockd-source.ts";

/** Without the dashboard, a server that has ended stays down this long. */
const restartMs = 5_000;

export interface DevOptions extends Pick<DashboardOptions, "options" | "terminal"> {
  readonly listen: string;
  readonly hasDashboard: boolean;
  /** The namespace of the samples; undefined for none. */
  readonly namespace: string | undefined;
  readonly version: string;
}

/** Runs one server in this process; returns the exit code. */
export async function runDevServer(dev: DevOptions): Promise<number> {
  const { listen, hasDashboard, namespace, version, options, terminal } = dev;
  const config = { path: undefined, values: {} };
  const logLevel = hasDashboard ? "none" : "info";
  const flags = { store: "mem://", listen, "log-level": logLevel, "drain-grace": "0s" };
  const settings = readSettings({ flags, env: {}, config });
  const logMode = process.env.LOCKD_LOG_MODE === "json" ? "json" : "console";
  if (!hasDashboard) unblockServerOutput();
  const stopping = new AbortController();
  const { signal } = stopping;
  return await runServer(serveOptionsOf(settings, process.env, { isPlain: true }), {
    version,
    telemetry: openTelemetry({ level: logLevel, mode: logMode }),
    config,
    task: async ({ lockd, server }) => {
      const [label = "dev"] = server.endpoints;
      if (namespace !== undefined) {
        await addSamples(lockd, namespace, signal);
        await startSampleLoad(lockd, namespace, signal);
      }
      const tips = linesToTry(label, namespace);
      if (!hasDashboard) {
        if (namespace !== undefined && logMode === "console")
          for (const text of ["try in another shell:", ...tips]) note(text);
        return new Promise<number>(() => {});
      }
      const about = { mode: "server", store: "mem://", version } as const;
      const sources = [{ label, source: lockdSource(lockd, about) }];
      const { runDashboard } = await import("./main.tsx");
      return runDashboard({ sources, options: { ...options, tips }, terminal });
    },
  }).finally(() => stopping.abort());
}

/** Runs `count` islands as child processes; returns the exit code. */
export async function runDevIslands(
  count: string,
  dev: DevOptions,
  interrupted: AbortSignal,
): Promise<number> {
  const { namespace, options, terminal } = dev;
  const addresses = await islandAddresses(count, dev.listen);
  const stopping = new AbortController();
  const signal = AbortSignal.any([interrupted, stopping.signal]);
  const processes = new DevProcesses(process.env);
  let islands: readonly DevIsland[] = [];
  try {
    note(`starting the islands ${addresses.map(({ name }) => name).join(", ")}`);
    islands = await untilAborted(startCluster(processes, addresses), signal);
    const [first, second] = islands;
    if (first && second && namespace !== undefined) {
      await addSamples(second.lockd, namespace, signal);
      await startSampleLoad(first.lockd, namespace, signal);
    }
    const tips = clusterLinesToTry(processes, process.env);
    const watchTransfers = (report: (transfers: Transfers) => void): void => {
      if (namespace !== undefined) void runTransfers(islands, namespace, report, signal);
    };
    if (!dev.hasDashboard) {
      const rows = islands.map(({ name, endpoint, server }) => [name, endpoint, `${server.pid}`]);
      await writeOut(columns([["ISLAND", "SERVER", "PID"], ...rows]));
      await writeOut(asLines(["", "try in another shell:", ...tips]));
      watchTransfers(transferNotes(options.refreshMs));
      await Promise.allSettled(islands.map((island) => keepRunning(island, signal)));
      return 0;
    }
    const sources = islands.map((island) => ({ label: island.name, source: sourceOf(island) }));
    const own = { ...options, tips, showsIslands: true, controlsIslands: true };
    const { runDashboard } = await import("./main.tsx");
    return await runDashboard({ sources, watchTransfers, options: own, terminal });
  } finally {
    stopping.abort();
    await Promise.allSettled([processes.close(), ...islands.map(({ lockd }) => lockd.close())]);
  }
}

function sourceOf(island: DevIsland): DashboardSource {
  return {
    ...lockdSource(island.lockd, { mode: "server", store: "", version: undefined }),
    async control(verb) {
      await (verb === "kill" ? island.server.kill() : island.restart());
      return `${island.name} ${verb === "kill" ? "is killed" : "runs again"}`;
    },
  };
}

/** Returns a function that prints the transfers, at most once in `everyMs`. */
function transferNotes(everyMs: number): (transfers: Transfers) => void {
  let notedAt = Number.NEGATIVE_INFINITY;
  return (transfers) => {
    if (performance.now() - notedAt < everyMs) return;
    notedAt = performance.now();
    note(transfersText(transfers));
  };
}

/** Restarts an island whenever its server ends. Rejects when `signal` aborts. */
async function keepRunning(island: DevIsland, signal: AbortSignal): Promise<never> {
  for (;;) {
    await untilAborted(island.server.ended, signal);
    note(`${island.name} has ended; it starts again in ${restartMs / 1000}s`);
    await sleep(restartMs, undefined, { signal });
    const result = island.restart().then(
      () => `${island.name} runs again, with pid ${island.server.pid}`,
      (error: unknown) => describeFailure(error).detail,
    );
    note(await untilAborted(result, signal));
  }
}
