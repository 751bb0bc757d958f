/** For `main.ts` alone. The usual configuration selects only `*.test.ts`, so never `suites.ts`. */
import path from "node:path";
import { defineConfig } from "vitest/config";

/** Ends only what hangs, however far away the store is. */
const hangsMs = 900_000;

export default defineConfig({
  root: path.join(import.meta.dirname, "../.."),
  envDir: false,
  test: {
    include: ["test/cloud/suites.ts"],
    globalSetup: "test/support/caches.ts",
    reporters: ["verbose"],
    maxConcurrency: 16,
    testTimeout: hangsMs,
    hookTimeout: hangsMs,
  },
});
