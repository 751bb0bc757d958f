/** For `nfs-suites.ts` alone. */
import path from "node:path";
import { defineConfig } from "vitest/config";
import { timeoutMessage } from "../../support/flaky.ts";
import { SummaryReporter } from "../../support/summary-reporter.ts";

const hangsMs = 600_000;

export default defineConfig({
  root: path.join(import.meta.dirname, "../../.."),
  test: {
    include: ["test/systems/guest/suites.ts"],
    globalSetup: "test/support/caches.ts",
    reporters: ["default", new SummaryReporter()],
    retry: { count: 1, condition: timeoutMessage },
    maxConcurrency: 8,
    testTimeout: hangsMs,
    hookTimeout: hangsMs,
  },
});
