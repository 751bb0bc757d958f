/**
 * `lockd/conformance`: tests for adapters of databases, as lists that any test runner can run
 * (docs/reference/database-adapters.md).
 */
import { type Case, forBoth, forDecider, forFurther } from "./cases.ts";
import type { ConformanceCase, DeciderFixture, FurtherFixture } from "./fixture.ts";
import { type Fixtures, Scenario } from "./scenario.ts";

export type * from "./fixture.ts";

/**
 * The cases for a `DatabaseAdapter`.
 *
 * @example for (const { title, skip, run } of deciderCases(fixture)) test(title, { skip }, run);
 */
export function deciderCases<Handle>(decider: DeciderFixture<Handle>): ConformanceCase[] {
  return casesOf({ decider }, forDecider);
}

/** The cases for a `ResourceManager`. `decider` is another database, of any kind. */
export function furtherCases<Handle, Other>(
  further: FurtherFixture<Handle>,
  decider: DeciderFixture<Other>,
): ConformanceCase[] {
  return casesOf({ decider, further }, forFurther);
}

function casesOf(fixtures: Fixtures, own: Readonly<Record<string, Case>>): ConformanceCase[] {
  const subject = fixtures.further ?? fixtures.decider;
  const cases = Object.entries({ ...forBoth, ...own }).map(([title, steps]) => {
    const { needs } = steps;
    const skip =
      needs !== undefined && subject[needs] === undefined && `the fixture has no ${needs}`;
    const run = async (): Promise<void> => {
      if (skip) throw new Error(`not run: ${skip}`);
      const s = new Scenario(fixtures);
      try {
        await s.start();
        await steps(s);
      } finally {
        await s.end();
      }
    };
    return { id: title.slice(0, title.indexOf(" ")), title, skip, run };
  });
  return cases.sort((a, b) => Number(a.id.slice(1)) - Number(b.id.slice(1)));
}
