/** The figures of docs/reference/performance.md, except sustained.ts: `npm run bench`. */
import { spawnSync } from "node:child_process";
import path from "node:path";

for (const name of [
  "peers",
  "processes",
  "slow-disk",
  "burst",
  "start-up",
  "security",
  "shared-log",
  "bucket-payloads",
  "directory-writers",
  "large-state",
  "attachments",
  "mutate",
  "txn",
  "txn-http",
  "txn-postgres",
  "islands",
  "failover",
  "many",
  "tui",
  "overview",
  "queue",
  "backlog",
  "query-scan",
  "index",
  "index-writers",
  "encrypted-index",
  "queue-http",
  "ordered-enqueues",
  "typed-jobs",
  "used-store",
]) {
  console.log(`== ${name}`);
  const file = path.join(import.meta.dirname, `${name}.ts`);
  spawnSync(process.execPath, ["--no-warnings", file], { stdio: "inherit" });
}
