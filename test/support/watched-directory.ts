/**
 * Runs `own-directory.ts` and answers every message with the peak buffer memory, in bytes, since
 * the previous message.
 */
import "./own-directory.ts";

let most = 0;

function look(): number {
  most = Math.max(most, process.memoryUsage().arrayBuffers);
  return most;
}

setInterval(look, 5);
process.on("message", () => {
  process.send?.(look());
  most = 0;
});
