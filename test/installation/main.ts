/**
 * Installs lockd in every way with npm 11 and 12, and runs the README's examples:
 * `npm run installations`, or `npm run installations -- git "npm 12"` for the ways whose names have
 * all these words. It needs `npm run build` before; the git URL installs the last commit.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { announceInstallation } from "../support/announce.ts";
import { repeatAfterTimeout } from "../support/flaky.ts";
import { pack, root, User } from "./user.ts";
import { type Way, waysNamed } from "./ways.ts";

const ways = waysNamed(process.argv.slice(2));
assert(ways.length > 0, "no way of installing has all these words in its name");
const directory = mkdtempSync(path.join(tmpdir(), "lockd-installations-"));
process.on("exit", () => rmSync(directory, { recursive: true, force: true }));
const commit = execFileSync("git", ["rev-parse", "HEAD"], { cwd: root, encoding: "utf8" }).trim();
const gitUrl = `git+file://${root}#${commit}`;
const packed = pack(directory);

function installedNpm(major: string): string {
  const prefix = path.join(directory, `npm-${major}`);
  execFileSync("npm", ["install", "--prefix", prefix, "--ignore-scripts", `npm@${major}`]);
  return path.join(prefix, "node_modules/npm/bin/npm-cli.js");
}

async function tryWay(user: User, { npm, source, isGlobal, scripts }: Way): Promise<void> {
  const words = ["npm install", isGlobal ? "--global" : "", scripts];
  if (source === "git" && npm === "12") words.push("--allow-git=all");
  if (source === "git" && isGlobal) {
    // With --ignore-scripts, npm runs nothing of lockd that could advise.
    if (npm === "11" && scripts === "") {
      assert.match(user.try(`${words.join(" ")} ${gitUrl}`).stderr, /with --install-links/);
    }
    words.push("--install-links");
  }
  user.run(`${words.join(" ")} ${source === "git" ? gitUrl : packed}`);
  const command = isGlobal ? "lockd --version" : "npx lockd --version";
  if (source === "git" && scripts !== "") {
    const { status, stderr } = user.try(command);
    assert.equal(status, 1);
    assert.match(stderr, /is not built; install it without --ignore-scripts/);
    return;
  }
  user.run(command);
  assert.equal(user.packages(isGlobal).length, 5);
  await user.runFirstExample(isGlobal ? "" : path.join(user.project, "node_modules/.bin"));
  if (!isGlobal) assert.deepEqual(user.tryLibrary(), { status: 0, stdout: "", stderr: "" });
}

for (const way of ways) {
  const { name } = way;
  announceInstallation(`lockd (${name})`);
  const startedAt = performance.now();
  try {
    await repeatAfterTimeout(name, async () => {
      const user = new User(installedNpm(way.npm));
      await tryWay(user, way).finally(() => user.remove());
    });
    console.log(`${name}: passed in ${Math.round((performance.now() - startedAt) / 1000)} s`);
  } catch (error) {
    console.log(`${name}: FAILED: ${error}`);
    process.exitCode = 1;
  }
}
