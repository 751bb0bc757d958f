/**
 * Runs `own-directory.ts`, and responds to every IPC message with the peak buffer memory, in bytes,
 * since the previous one.
 */
import "./own-directory.ts";

let most = 0;

function samplePeak(): number {
  most = Math.max(most, process.memoryUsage().arrayBuffers);
  return most;
}

setInterval(samplePeak, 5);
process.on("message", () => {
  process.send?.(samplePeak());
  most = 0;
});
