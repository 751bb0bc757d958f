/** Eight workers without a server. Answers each message of its parent with their totals so far. */
import { openLockd, startConsumers } from "../../src/index.ts";

const lockd = await openLockd({ store: process.argv[2] ?? "" });
let jobs = 0;
const handler = (): void => {
  jobs += 1;
};
startConsumers(lockd, [{ queue: "jobs", workers: 8, handler }]);
process.on("message", () => {
  const { user, system } = process.cpuUsage();
  process.send?.({ jobs, cpuMs: (user + system) / 1000 });
});
process.on("disconnect", () => process.exit());
process.send?.("started");
