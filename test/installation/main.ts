/**
 * Installs lockd in every way with npm 10, 11 and 12, and runs the README's examples:
 * `npm run installations`, or `npm run installations -- git "npm 12"` for the ways whose names have
 * all these words. It needs `npm run build` before; the git URL installs the last commit.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { pack, root, User } from "./user.ts";

/** Each npm with a Node.js that it runs on. */
const nodeOfNpm = { "10": "20", "11": "20", "12": "26" };

interface Way {
  readonly npm: keyof typeof nodeOfNpm;
  readonly source: string;
  readonly isGlobal: boolean;
  readonly scripts: string;
}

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
  // There npm 10 runs node-gyp for better-sqlite3, which needs Python and make.
  if (source === "git" && npm === "10" && scripts === "") words.unshift("PATH=$PATH:/usr/bin");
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

function* ways(): Generator<Way> {
  for (const source of ["packed", "git"]) {
    for (const npm of ["11", "12", "10"] as const) {
      for (const isGlobal of [false, true]) {
        for (const scripts of ["--ignore-scripts", ""]) yield { npm, source, isGlobal, scripts };
      }
    }
  }
}

for (const way of ways()) {
  const kind = `${way.isGlobal ? "global" : "project"}, ${way.scripts || "default scripts"}`;
  const name = `${way.source}, npm ${way.npm}, Node.js ${nodeOfNpm[way.npm]}, ${kind}`;
  if (!process.argv.slice(2).every((word) => name.includes(word))) continue;
  const user = new User(nodeOfNpm[way.npm], installedNpm(way.npm));
  const startedAt = performance.now();
  try {
    await tryWay(user, way);
    console.log(`${name}: passed in ${Math.round((performance.now() - startedAt) / 1000)} s`);
  } catch (error) {
    console.log(`${name}: FAILED: ${error}`);
    process.exitCode = 1;
  } finally {
    user.remove();
  }
}
