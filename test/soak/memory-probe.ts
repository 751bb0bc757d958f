/**
 * Loaded into the server of a soak test (`--import`): responds to each IPC message with the memory
 * in use after a garbage collection. The channel does not keep the process alive.
 */
interface Collecting {
  readonly gc?: () => void;
}

process.on("message", () => {
  (globalThis as Collecting).gc?.();
  const { heapUsed, external, rss } = process.memoryUsage();
  process.send?.({ heapUsed, external, rss });
});
process.channel?.unref();
