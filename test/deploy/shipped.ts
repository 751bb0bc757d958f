/**
 * lockd as users get it, without the packages of development. Each form is made from the built
 * clone once in a test run, in the run's temporary cache. Needs npm's cache or its registry.
 */
import { execFileSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  statSync,
  writeFileSync,
} from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pack, root } from "../installation/user.ts";
import { announceInstallation } from "../support/announce.ts";

const dockerfile = readFileSync(path.join(root, "Dockerfile"), "utf8");

/** The arguments of each such instruction of the Dockerfile. */
export function instructions(name: string): string[] {
  return [...dockerfile.matchAll(new RegExp(`^${name} (.*)$`, "gm"))].map(([, text = ""]) => text);
}

/** The `bin/lockd.js` of the packed file after a global installation. */
export async function installedProgram(): Promise<string> {
  const folder = await madeOnce("installed", (prefix) => {
    announceInstallation("the packed file");
    run(`npm install --global --ignore-scripts --prefix . ${pack(prefix)}`, prefix);
  });
  return path.join(folder, "lib/node_modules/lockd/bin/lockd.js");
}

/** What the image has in /opt/lockd/app. The clone stands for the first stage after its build. */
export async function imageFiles(): Promise<string> {
  const folder = await madeOnce("image", (within) => {
    announceInstallation("the packages of the image");
    const stage = path.join(within, "src");
    const app = path.join(within, "app");
    const [, ...copies] = instructions("COPY").filter((line) => line !== ". .");
    for (const name of ["package.json", "package-lock.json", ".npmrc"]) {
      cpSync(path.join(root, name), path.join(stage, name));
    }
    // Where packages are missing, `npm prune` installs those that it would keep.
    for (const line of instructions("RUN")) if (/^npm (?!ci )/.test(line)) run(line, stage);
    mkdirSync(app);
    for (const line of copies) {
      const words = line.replace(/--from=\S+ |\/src\//g, "").split(" ");
      const target = words.pop() ?? "";
      for (const name of words) {
        const to = path.join(app, target, target.endsWith("/") ? path.basename(name) : "");
        if (existsSync(path.join(stage, name))) renameSync(path.join(stage, name), to);
        else cpSync(path.join(root, name), to, { recursive: true });
      }
    }
  });
  return path.join(folder, "app");
}

function run(line: string, cwd: string): void {
  const env = { ...process.env, npm_config_prefer_offline: "true", npm_config_audit: "false" };
  execFileSync("sh", ["-c", line], { cwd, env, stdio: "pipe" });
}

/** The first process to create the folder fills it; the others wait for its outcome. */
async function madeOnce(name: string, make: (folder: string) => void): Promise<string> {
  const folder = path.join(process.env.XDG_CACHE_HOME as string, `shipped-${name}`);
  const outcome = path.join(folder, "outcome");
  if (mkdirSync(folder, { recursive: true }) !== undefined) {
    try {
      make(folder);
      writeFileSync(outcome, "made");
    } catch (error) {
      writeFileSync(outcome, String(error));
    }
  }
  // Not `until`: on a busy machine an installation takes longer than that waits.
  while (!existsSync(outcome) || statSync(outcome).size === 0) await sleep(100);
  const text = readFileSync(outcome, "utf8");
  if (text !== "made") throw new Error(text);
  return folder;
}
