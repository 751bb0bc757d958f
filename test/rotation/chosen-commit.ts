/** The hash that chooses the rotation's steps and seeds, unless `--commit` names one. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../src/api/or-undefined.ts";

const changelog = "CHANGELOG.md";

/**
 * The last commit that changed the changelog, so that a small fix does not change what CI runs.
 * Where the history does not show that commit, it is a hash of the changelog itself.
 */
export function chosenCommit(root: string): string {
  const git = (...words: string[]): string | undefined =>
    orUndefined(() => `${execFileSync("git", words, { cwd: root, stdio: "pipe" })}`.trim());
  const [commit, parent] = git("log", "-1", "--format=%H %P", "--", changelog)?.split(" ") ?? [];
  // The oldest commit of a shallow clone has no parent, and so seems to have added every file.
  const isCutOff = parent === undefined && git("rev-parse", "--is-shallow-repository") === "true";
  if (commit && !isCutOff) return commit;
  return createHash("sha1")
    .update(readFileSync(path.join(root, changelog)))
    .digest("hex");
}
