/** Run by `main.ts`, which has prepared the store and the whole environment. */
import { describeSharedStore } from "../conformance/shared-log/shared-store-suite.ts";

const { TEST_CLOUD_STORE: url, ...env } = process.env as Record<string, string>;
if (url === undefined) throw new Error("run these suites with: npm run test:cloud");

describeSharedStore(url.split(":")[0] ?? "", { url, env }, ["over HTTP", "inline"]);
