import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { Untried } from "./test/support/needs.ts";

// A case fails by what it sees, or when nothing moves any more (test/support/until.ts). These only
// end what hangs, on a machine with any load.
const hangsMs = 600_000;

const filesIn = (folders: string): string => `test/${folders}/**/*.test.{ts,tsx}`;

/** Most of these cases wait for a lease or a delay, all in one process, so many can run at once. */
const conformance = filesIn("conformance");

/** These change nothing in their process, and take less time than starting one for each. */
const pure = filesIn("{api,engine,ids,lql,multipart}");

/** The files that mostly wait for real leases come early and the shortest last: no core idles. */
class ShortestLast extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId, project }: TestSpecification): number => {
      if (project.name === "pure") return 2;
      return /\/(work|work-transaction|run-survivors|blocked-loop)\.test/.test(moduleId) ? 0 : 1;
    };
    return (await super.sort(files)).toSorted((one, other) => rank(one) - rank(other));
  }
}

const limits = {
  testTimeout: hangsMs,
  hookTimeout: hangsMs,
  // Two cores everywhere this runs; a third worker uses them while the tests of another wait.
  maxWorkers: 3,
};

export default defineConfig({
  test: {
    globalSetup: "test/support/caches.ts",
    reporters: ["default", new Untried()],
    sequence: { sequencer: ShortestLast },
    projects: [
      { name: "conformance", include: [conformance], maxConcurrency: 16 },
      { name: "isolated", include: [filesIn("**")], exclude: [conformance, pure] },
      { name: "pure", include: [pure], isolate: false },
    ].map((project) => ({ extends: false, test: { ...limits, ...project } })),
  },
});
