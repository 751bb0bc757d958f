/** The ways of installing lockd. */

/** The npm that comes with Node.js 26, and the latest. */
export const npmMajors = ["11", "12"];

export interface Way {
  readonly name: string;
  readonly npm: string;
  readonly source: string;
  readonly isGlobal: boolean;
  readonly scripts: string;
}

function* ways(): Generator<Way> {
  for (const source of ["packed", "git"]) {
    for (const npm of npmMajors) {
      for (const isGlobal of [false, true]) {
        for (const scripts of ["--ignore-scripts", ""]) {
          const kind = `${isGlobal ? "global" : "project"}, ${scripts || "default scripts"}`;
          const name = `${source}, npm ${npm}, ${kind}`;
          yield { name, npm, source, isGlobal, scripts };
        }
      }
    }
  }
}

/** The ways whose names have all these words. */
export function waysNamed(words: readonly string[]): Way[] {
  return [...ways()].filter(({ name }) => words.every((word) => name.includes(word)));
}
