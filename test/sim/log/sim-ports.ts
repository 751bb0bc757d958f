import {
  type LogPorts,
  type LogTimes,
  logTimes,
} from "../../../src/features/shared-log/storage/log/log-ports.ts";
import { type MachineClock, pause } from "../../../src/ports/clock.ts";
import type { Random } from "../../../src/ports/random.ts";
import { silentTelemetry } from "../../../src/ports/telemetry.ts";
import { SimBlobs, type SimBlobsDependencies } from "./sim-blobs.ts";

/** The ports of one run of a process that uses a simulated log. */
export function simPorts(
  dependencies: SimBlobsDependencies,
  own: { readonly machine: MachineClock; readonly random: Random; readonly times: LogTimes },
): LogPorts {
  return {
    ...own,
    // Short times let garbage collection overtake a node, and that needs frequent checkpoints.
    ownerCheckpointFactor: own.times === logTimes ? undefined : 1,
    blobs: new SimBlobs(dependencies),
    telemetry: silentTelemetry,
    async pause(delayMs, signal) {
      await pause(own.machine, delayMs, signal);
      signal?.throwIfAborted();
    },
    retry: {
      attempts: dependencies.rng.pick([2, 6, 6]),
      baseDelayMs: 100,
      maxDelayMs: 5_000,
      multiplier: 2,
    },
  };
}
