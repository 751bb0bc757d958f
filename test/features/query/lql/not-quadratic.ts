import { runInNewContext } from "node:vm";

/** Linear work on an input of this size takes a moment; quadratic work takes minutes or hours. */
export const hugeSize = 500_000;

/** A hundred times what the slowest linear case needs. */
const hangsMs = 60_000;

/** Runs synchronous `work` on a huge input and interrupts it if it hangs, which vitest cannot. */
export function finishes<T>(work: () => T): T {
  return runInNewContext("work()", { work }, { timeout: hangsMs });
}
