/** Runs `suites.ts` on a machine that has the mount. */
import { rootOn, startNfs } from "./machines.ts";
import { check, sh } from "./shell.ts";

await startNfs();
await check("v4.2: transactions, queues, queries and recovery", () => {
  const config = "test/systems/guest/vitest.config.ts";
  return sh(`node_modules/.bin/vitest run --config ${config} >>/exchange/output 2>&1`, rootOn("a"));
});
