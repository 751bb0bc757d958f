import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { timeoutMessage } from "./test/support/flaky.ts";
import { SummaryReporter } from "./test/support/summary-reporter.ts";
import { canShareProcess, needsVite, startsProcesses, testFiles, tierOf } from "./test/tiers.ts";

// A case fails by what it sees, or when nothing moves any more (test/support/until.ts). These only
// end what hangs, on a machine with any load.
const hangsMs = 600_000;

/** For tests of real processes; see test/support/flaky.ts. */
const retry = { count: 1, condition: timeoutMessage };

/**
 * Node.js loads the files itself. That starts more slowly than Vite's runner, but runs faster, so
 * it pays in a shared process and for files that compute for long.
 */
const native = { experimental: { viteModuleRunner: false, nodeLoader: false } };

const shared = { isolate: false, setupFiles: "test/support/shared-process.ts", ...native };

/** Projects are named after their tier, so that `--project 'fast*'` selects a tier. */
const projects = [
  // Most of these cases wait for a lease or a delay, all in one process, so many can run at once.
  { name: "fast-conformance", maxConcurrency: 16, ...native },
  { name: "full-conformance", maxConcurrency: 16, ...native },
  { name: "full-conformance-processes", maxConcurrency: 16, ...native, retry },
  { name: "fast-shared", ...shared },
  { name: "fast" },
  { name: "full-shared", ...shared },
  { name: "full-sim", ...native },
  { name: "full-sim-processes", ...native, retry },
  { name: "full" },
  { name: "full-processes", retry },
  { name: "rotation-conformance", maxConcurrency: 16, retry },
  { name: "rotation", retry },
];

function projectOf(file: string): string {
  const tier = tierOf(file);
  const suffix = tier === "full" && startsProcesses(file) ? "-processes" : "";
  if (file.startsWith("test/conformance/")) return `${tier}-conformance${suffix}`;
  if (canShareProcess(file)) return `${tier}-shared`;
  const isSimulation = file.startsWith("test/sim/") && !needsVite(file);
  return `${tier}${isSimulation ? "-sim" : ""}${suffix}`;
}

/** Files that mostly wait, or take minutes, come early and the shortest last: no core idles. */
class ShortestLast extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const waiting =
      /\/(work|work-transaction|run-survivors|run-without-proc|blocked-loop|\w+-set-ups)\.test/;
    const long = /\/(matrix|used-store|island-setup|packed)\.test/;
    const rank = ({ moduleId, project }: TestSpecification): number => {
      if (project.name === "fast-shared") return 2;
      return waiting.test(moduleId) || long.test(moduleId) ? 0 : 1;
    };
    return (await super.sort(files)).toSorted((one, other) => rank(one) - rank(other));
  }
}

/** `npm test` prints only what fails. The longer runs also show each file when it ends. */
const isFastTier = process.env.npm_lifecycle_event === "fast:unit";

const isFullTier = process.env.npm_lifecycle_event === "full:unit";

const filesByProject = Map.groupBy(testFiles(), projectOf);

export default defineConfig({
  test: {
    globalSetup: [
      "test/support/caches.ts",
      ...(isFullTier ? ["test/support/compiled-code.ts"] : []),
    ],
    // A test that forgets its credentials must fail, not ask a cloud's metadata service.
    env: { AWS_EC2_METADATA_DISABLED: "true", AZURE_TOKEN_CREDENTIALS: "EnvironmentCredential" },
    reporters: [isFastTier ? "minimal" : "default", new SummaryReporter()],
    silent: "passed-only",
    // Tests provoke the library's warnings, and read them as events. Node's own are still printed.
    execArgv: ["--disable-warning=LockdWarning"],
    sequence: { sequencer: ShortestLast },
    testTimeout: hangsMs,
    hookTimeout: hangsMs,
    // Two cores everywhere this runs; a third worker uses them while the tests of another wait.
    // More tests of the full tier wait, so its script asks for more workers.
    maxWorkers: 3,
    projects: projects.map((project) => ({
      extends: true,
      test: { ...project, include: filesByProject.get(project.name) ?? [] },
    })),
  },
});
