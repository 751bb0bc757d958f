/** How often a queue that others may write to is scanned while somebody waits. */
import type { EnginePorts } from "../../ports/engine-ports.ts";
import type { QueueSettings } from "./queue-settings.ts";

/**
 * Milliseconds between polls for watchers when the store has no change feed, so that they see every
 * change in little more than a second.
 */
const watchPollMs = 750;

interface PollPorts extends Pick<EnginePorts, "random" | "store"> {
  readonly settings: QueueSettings;
}

export function pollIntervalMs(ports: PollPorts, hasWatchers: boolean): number {
  const { settings, random, store } = ports;
  const feeds = store.capabilities.watch && settings.usesWatch;
  if (feeds) return settings.safetyPollMs;
  const base = hasWatchers ? watchPollMs : Number.POSITIVE_INFINITY;
  return Math.min(base, settings.pollMs) + random.fraction() * settings.pollJitterMs;
}
