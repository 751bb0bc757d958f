/**
 * Installs lockd in every way with npm 10, 11 and 12, and runs the README's examples:
 * `npm run installations`, or `npm run installations -- git "npm 12"` for the ways whose names have
 * all these words. It needs `npm run build` before; the git URL installs the last commit.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { globSync, mkdtempSync, rmSync } from "node:fs";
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

/** The clone's own Node.js. Without its headers, node-gyp would download them from nodejs.org. */
function nodeWithHeaders(): string {
  const [headers] = globSync("node_modules/node/node_modules/*/include", { cwd: root });
  assert(headers !== undefined, "the package node has no headers; run npm ci");
  return path.join(root, path.dirname(headers));
}

async function tryWay(user: User, { npm, source, isGlobal, scripts }: Way): Promise<void> {
  const words = ["npm install", isGlobal ? "--global" : "", scripts];
  // There npm 10 runs node-gyp for better-sqlite3, which needs Python, make and Node.js's headers.
  if (source === "git" && npm === "10" && scripts === "") {
    words.unshift("PATH=$PATH:/usr/bin", `npm_config_nodedir='${nodeWithHeaders()}'`);
  }
  if (source === "git" && npm === "12") words.push("--allow-git=all");
  if (source === "git" && isGlobal && npm !== "12") {
    // npm 11 runs nothing of lockd with --ignore-scripts, so there lockd cannot advise.
    if (scripts === "") {
      assert.match(user.try(`${words.join(" ")} ${gitUrl}`).stderr, /with --install-links/);
    }
    words.push("--install-links");
  }
  user.run(`${words.join(" ")} ${source === "git" ? gitUrl : packed}`);
  user.run(isGlobal ? "lockd --version" : "npx lockd --version");
  await user.runFirstExample(isGlobal ? "" : path.join(user.project, "node_modules/.bin"));
  if (isGlobal) return;
  user.useNode("22");
  assert.deepEqual(user.tryLibrary(), { status: 0, stdout: "", stderr: "" });
}

for (const way of ways) {
  const { name } = way;
  announceInstallation(`lockd (${name})`);
  const startedAt = performance.now();
  try {
    await repeatAfterTimeout(name, async () => {
      const user = new User(way.node, installedNpm(way.npm));
      await tryWay(user, way).finally(() => user.remove());
    });
    console.log(`${name}: passed in ${Math.round((performance.now() - startedAt) / 1000)} s`);
  } catch (error) {
    console.log(`${name}: FAILED: ${error}`);
    process.exitCode = 1;
  }
}
