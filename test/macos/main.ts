/**
 * `npm run test:as-macos [-- FILE...]`: the fast tier's test files on Linux, with the platform, the
 * mounts, the `ps` and the temporary folder of a Mac, and without /proc.
 */
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import path from "node:path";
import { withoutProc } from "../e2e/without-proc.ts";

const here = import.meta.dirname;

// A Mac's temporary folder has 48 bytes, which leaves little for the path of a socket, and it is
// reached through a symbolic link.
const top = mkdtempSync("/tmp/lockd-macos-");
const temporary = `${top}/var/`.padEnd(48, "T");
mkdirSync(`${top}/private/var`, { recursive: true });
symlinkSync("private/var", `${top}/var`);
mkdirSync(temporary);

const asDarwin = `--require ${JSON.stringify(path.join(here, "as-darwin.cjs"))}`;
const env = {
  ...process.env,
  PATH: `${path.join(here, "bin")}${path.delimiter}${process.env.PATH}`,
  TMPDIR: `${temporary}/`,
  NODE_OPTIONS: `${asDarwin} ${withoutProc} ${process.env.NODE_OPTIONS ?? ""}`,
};
const words = ["node_modules/.bin/vitest", "run", "--project", "fast*", ...process.argv.slice(2)];
const cwd = path.join(here, "../..");
const { status } = spawnSync(process.execPath, words, { cwd, env, stdio: "inherit" });
rmSync(top, { recursive: true, force: true, maxRetries: 3 });
process.exitCode = status ?? 1;
