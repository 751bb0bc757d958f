/**
 * Entry point of the interactive dashboard. Ink and React are reachable only from here, so that no
 * other command loads them.
 */
import process from "node:process";
import { render } from "ink";
import type { Transfers } from "../features/islands/cli/dev/transfers.ts";
import { DashboardScreen, KeyListener, ScreenReaderView, WholeScreen } from "./components.tsx";
import { Dashboard, framesPerSecondMax } from "./dashboard.ts";
import { runEffect } from "./effects.ts";
import type { DashboardSource, ListedIsland } from "./source/dashboard-source.ts";
import { protectTerminal, type TerminalCapabilities } from "./terminal.ts";
import { asciiGlyphs, unicodeGlyphs } from "./view/line.ts";
import { type InitialState, initialState } from "./view-model/state.ts";
import { watch } from "./watching.ts";

/** Milliseconds; clocks and countdowns on the screen show whole seconds. */
const tickMs = 1_000;

export interface DashboardOptions {
  readonly sources: readonly { readonly label: string; readonly source: DashboardSource }[];
  /** Connects to an island that a server has named. Without it, only `sources` are shown. */
  readonly openIsland?: ((island: ListedIsland) => DashboardSource) | undefined;
  /** Starts the sample transfers of `lockd dev --islands`. */
  readonly watchTransfers?: (report: (transfers: Transfers) => void) => void;
  readonly options: Omit<InitialState, "labels" | "size" | "nowMs">;
  readonly terminal: TerminalCapabilities;
}

const signalCodes = { SIGINT: 130, SIGTERM: 143, SIGHUP: 129, SIGQUIT: 131 } as const;

/** Runs the dashboard until the user quits and returns the exit code. Leaves the sources open. */
export async function runDashboard({
  sources,
  openIsland,
  watchTransfers,
  options,
  terminal,
}: DashboardOptions): Promise<number> {
  const { stdin, stdout } = process;
  const ending = Promise.withResolvers<number>();
  const stopping = new AbortController();
  const { signal } = stopping;
  const labels = sources.map(({ label }) => label);
  const start = { labels, discoversIslands: openIsland !== undefined, size: windowSize() };
  const hasPreviews = !terminal.isScreenReader;
  const initial = initialState({ ...options, ...start, hasPreviews, nowMs: Date.now() });
  const ports = {
    sources: sources.map(({ source }) => source),
    quit: () => ending.resolve(0),
    wake: () => {
      for (const { wake } of watching) wake();
    },
    watchIsland: (island: ListedIsland) => {
      const source = openIsland?.(island);
      if (source === undefined) return;
      watching.push(watch({ dashboard, source, server: ports.sources.push(source) - 1 }, signal));
    },
    writeTerminal: (text: string) => stdout.write(text),
    signal,
  };
  const dashboard = new Dashboard(
    initial,
    (effect) => void runEffect(ports, effect, dashboard.dispatch),
  );
  const watching = ports.sources.map((source, server) =>
    watch({ dashboard, source, server }, signal),
  );
  watchTransfers?.((transfers) => dashboard.dispatch({ kind: "transferred", transfers }));
  const releaseTerminal = protectTerminal((name) => ending.resolve(signalCodes[name]));
  // The terminal was closed, but SIGHUP is ignored (as under nohup).
  const onGone = (): void => ending.resolve(signalCodes.SIGHUP);
  stdin.on("end", onGone).on("error", onGone);
  stdout.on("error", onGone);
  const tick = (): void => dashboard.dispatch({ kind: "tick", nowMs: Date.now() });
  const ticking = setInterval(tick, tickMs);
  const screen = renderScreen(dashboard, terminal);
  const exited = screen.waitUntilExit().then(() => 0);
  try {
    return await Promise.race([ending.promise, exited]);
  } finally {
    clearInterval(ticking);
    stopping.abort();
    screen.unmount();
    await exited;
    await Promise.allSettled(watching.map(({ ended }) => ended));
    releaseTerminal();
    stdin.off("end", onGone).off("error", onGone);
    stdout.off("error", onGone);
  }
}

function windowSize(): { columns: number; rows: number } {
  const { columns, rows } = process.stdout;
  // Leave the last row empty: Ink fully redraws any frame that fills the screen.
  return { columns: columns || 80, rows: (rows || 24) - 1 };
}

function renderScreen(
  dashboard: Dashboard,
  { isScreenReader, hasColour, hasUnicode }: TerminalCapabilities,
) {
  const fitWindow = (): void => {
    dashboard.dispatch({ kind: "resized", ...windowSize() });
    dashboard.show();
  };
  const glyphs = hasUnicode ? unicodeGlyphs : asciiGlyphs;
  return render(
    <KeyListener dispatch={dashboard.dispatch}>
      <WholeScreen fitWindow={fitWindow} isScreenReader={isScreenReader}>
        {isScreenReader ? (
          <ScreenReaderView dashboard={dashboard} />
        ) : (
          <DashboardScreen dashboard={dashboard} glyphs={glyphs} hasColour={hasColour} />
        )}
      </WholeScreen>
    </KeyListener>,
    {
      exitOnCtrlC: false,
      patchConsole: false,
      maxFps: framesPerSecondMax,
      incrementalRendering: !isScreenReader,
      // Screen readers follow ordinary output better than the alternate screen.
      alternateScreen: !isScreenReader,
      isScreenReaderEnabled: isScreenReader,
      interactive: true,
    },
  );
}
