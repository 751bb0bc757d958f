import { type MachineClock, pause } from "../../../src/engine/ports/clock.ts";
import type { Random } from "../../../src/engine/ports/random.ts";
import { silentTelemetry } from "../../../src/engine/ports/telemetry.ts";
import { type LogPorts, type LogTimes, logTimes } from "../../../src/storage/log/log-ports.ts";
import { SimBlobs, type SimBlobsParts } from "./sim-blobs.ts";

/** The ports of one life of a process that uses a simulated log. */
export function simPorts(
  parts: SimBlobsParts,
  own: { readonly machine: MachineClock; readonly random: Random; readonly times: LogTimes },
): LogPorts {
  return {
    ...own,
    // Short times are there to let clean-up pass a node, and that takes checkpoints.
    ownerCheckpointFactor: own.times === logTimes ? undefined : 1,
    blobs: new SimBlobs(parts),
    telemetry: silentTelemetry,
    async pause(delayMs, signal) {
      await pause(own.machine, delayMs, signal);
      signal?.throwIfAborted();
    },
    retry: {
      attempts: parts.rng.pick([2, 6, 6]),
      baseDelayMs: 100,
      maxDelayMs: 5_000,
      multiplier: 2,
    },
  };
}
