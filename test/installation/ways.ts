/** The ways of installing lockd. */

/** Each npm with a Node.js that it runs on. */
const nodeOfNpm = { "10": "20", "11": "20", "12": "26" };

export const npmMajors = Object.keys(nodeOfNpm);

export interface Way {
  readonly name: string;
  readonly npm: string;
  readonly node: string;
  readonly source: string;
  readonly isGlobal: boolean;
  readonly scripts: string;
}

function* ways(): Generator<Way> {
  for (const source of ["packed", "git"]) {
    for (const [npm, node] of Object.entries(nodeOfNpm)) {
      for (const isGlobal of [false, true]) {
        for (const scripts of ["--ignore-scripts", ""]) {
          const kind = `${isGlobal ? "global" : "project"}, ${scripts || "default scripts"}`;
          const name = `${source}, npm ${npm}, Node.js ${node}, ${kind}`;
          yield { name, npm, node, source, isGlobal, scripts };
        }
      }
    }
  }
}

/** The ways whose names have all these words. */
export function waysNamed(words: readonly string[]): Way[] {
  return [...ways()].filter(({ name }) => words.every((word) => name.includes(word)));
}
