/**
 * Counts the calls of the built package's functions in the main thread. Node's own are left out,
 * because they differ between its versions. Import this before the package, and turn the compile
 * cache off: V8 counts only in code that it compiles afterwards.
 */
import { Session } from "node:inspector/promises";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import { scheduler } from "node:timers/promises";
import { isMainThread } from "node:worker_threads";

/** By the name of the function. */
export type Calls = Record<string, number>;

const session = new Session();

/** The calls since the last time. */
export async function takeCalls(): Promise<Calls> {
  const { result } = await session.post("Profiler.takePreciseCoverage");
  const calls: Calls = Object.create(null);
  for (const { url, functions } of result) {
    if (!url.includes("/dist/")) continue;
    for (const { functionName, ranges } of functions) {
      const name = functionName || "(anonymous)";
      calls[name] = (calls[name] ?? 0) + (ranges[0]?.count ?? 0);
    }
  }
  return calls;
}

/** Otherwise caches would expire and scans fall due more often on a slow machine. */
function stopClocks(): void {
  const wallMs = Date.now();
  const steadyMs = performance.now();
  const upSeconds = os.uptime();
  Date.now = () => wallMs;
  performance.now = () => steadyMs;
  os.uptime = () => upSeconds;
  syncBuiltinESMExports();
}

/** The watch for other processes' commits runs on such a timer, and has queues scanned again. */
function holdBackgroundTimers(): void {
  const prototype: typeof scheduler = Object.getPrototypeOf(scheduler);
  const wait = prototype.wait.bind(scheduler);
  prototype.wait = (delayMs, options?: { signal?: AbortSignal; ref?: boolean }) =>
    wait(options?.ref === false ? 3_600_000 : delayMs, options);
}

if (isMainThread) {
  stopClocks();
  holdBackgroundTimers();
  session.connect();
  await session.post("Profiler.enable");
  await session.post("Profiler.startPreciseCoverage", { callCount: true });
  // Preloaded into a server, it answers the program that has started that, and ends with it.
  process.on("message", async () => process.send?.(await takeCalls()));
  process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
}
