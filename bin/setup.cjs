/**
 * What `fetch-node.cjs` and `build-package.cjs` share: lockd's cache, the user's npm, and a job that
 * is done once although several commands start at the same time. The start script runs both as
 * `node SCRIPT CACHE trusted|untrusted`. This file must run on Node.js 12.
 */
const childProcess = require("child_process");
const fs = require("fs");
const os = require("os");
const path = require("path");

/** A running job touches its directory this often; one that has stopped doing so is dead. */
const heartbeatMs = 1000;
const silenceMsMax = 15000;

/** How much of a failed program's output is shown. */
const outputLinesMax = 12;

const root = path.join(__dirname, "..");

let running;
let workDirectory;

/** Runs the script's job. A failure is printed without a stack, and a signal leaves no files. */
function main(task, job) {
  require("./two-processes.cjs").followParent();
  for (const name of ["SIGINT", "SIGTERM", "SIGHUP"]) {
    process.once(name, () => {
      if (running) running.kill("SIGKILL");
      if (workDirectory) remove(workDirectory);
      process.kill(process.pid, name);
    });
  }
  job().catch((error) => {
    console.error(`lockd: cannot ${task}: ${error.message}`);
    if (error.next) console.error(`next: ${error.next}`);
    process.exitCode = 1;
  });
}

function failure(message, next) {
  return Object.assign(new Error(message), { next });
}

function checkDownloadsAllowed(next) {
  if (["", "0", "false"].includes(process.env.LOCKD_NO_DOWNLOAD || "")) return;
  throw failure("LOCKD_NO_DOWNLOAD forbids downloads", next);
}

/** Returns the cache that the start script chose, once it is known that programs can run there. */
function usableCache() {
  const [cache, trust] = process.argv.slice(2);
  const unusable = (reason) => failure(`${reason}; set LOCKD_CACHE_DIR to a directory of your own`);
  if (!cache) throw unusable("there is no home directory");
  if (trust !== "trusted") throw unusable(`another user can change ${cache}`);
  const jobs = path.join(cache, "setup");
  const probe = path.join(jobs, `probe-${Math.random()}`);
  try {
    makeDirectory(jobs);
    fs.writeFileSync(probe, "", { mode: 0o700, flag: "wx" });
  } catch (error) {
    throw unusable(`${cache} cannot be written (${error.code})`);
  }
  const canExecute = isAllowed(probe, fs.constants.X_OK);
  remove(probe);
  // In a cache such as /tmp, anybody may have made this directory first.
  const { uid, mode } = fs.lstatSync(jobs);
  if (uid !== process.geteuid() || mode & 0o002) throw unusable(`another user can change ${jobs}`);
  if (!canExecute) throw unusable(`${cache} is on a file system that runs no programs (noexec)`);
  return cache;
}

/**
 * Calls `job` with an empty directory in the cache, unless `isDone`. Processes take turns in the
 * order of their directories' names. That only saves work: a job ends with an atomic rename, so two
 * that overlap do no harm.
 */
async function once(cache, isDone, job) {
  const own = fs.mkdtempSync(path.join(cache, "setup", `${Date.now()}-`));
  workDirectory = own;
  const touch = () => fs.utimes(own, new Date(), new Date(), () => {});
  const heartbeat = setInterval(touch, heartbeatMs);
  try {
    while (!isDone() && isAnotherAhead(own)) await new Promise((go) => setTimeout(go, 100));
    if (!isDone()) await job(own);
  } catch (error) {
    if (!isDone()) throw error;
  } finally {
    clearInterval(heartbeat);
    remove(own);
  }
}

/** Also removes what killed jobs have left. */
function isAnotherAhead(own) {
  const parent = path.dirname(own);
  const others = fs.readdirSync(parent).map((name) => path.join(parent, name));
  return others.filter((other) => other < own).some(isAliveElseRemove);
}

function isAliveElseRemove(directory) {
  try {
    if (Math.abs(Date.now() - fs.statSync(directory).mtimeMs) < silenceMsMax) return true;
    remove(directory);
  } catch (_) {
    // Its job has just ended, or another process is removing it.
  }
  return false;
}

/** Runs the user's npm in a work directory, where it cannot change any project of theirs. */
function npm(words, directory) {
  // Without a package.json, npm would look for a project further up.
  const manifest = path.join(directory, "package.json");
  if (!fs.existsSync(manifest)) fs.writeFileSync(manifest, "{}");
  // The project that depends on lockd may name the registry. The current directory is not asked,
  // since it may be anybody's.
  const settings = path.join(root.split("/node_modules/")[0], ".npmrc");
  if (fs.existsSync(settings)) fs.symlinkSync(settings, path.join(directory, ".npmrc"));
  const flags = [
    // An npm that started lockd has put its own flags into the environment.
    ["--global=false", "--location=project", "--workspaces=false", "--dry-run=false"],
    ["--json=false", "--color=false", "--loglevel=error", "--no-update-notifier"],
    // By default npm takes 70 seconds to report that there is no network.
    ["--fetch-retry-mintimeout=500", "--fetch-retry-maxtimeout=2000", "--ignore-scripts"],
    isHomeOurs() ? [] : [`--cache=${path.join(directory, ".npm")}`],
  ];
  // Under cron, npm is often not on the PATH but beside Node.js.
  const PATH = [process.env.PATH, path.dirname(process.execPath)].filter(Boolean).join(":");
  return run("npm", words.concat(...flags), { cwd: directory, env: { ...process.env, PATH } });
}

/** If not, npm could not write its cache there, or would leave root's files in a user's home. */
function isHomeOurs() {
  const home = process.env.HOME || os.homedir();
  return isAllowed(home, fs.constants.W_OK) && fs.statSync(home).uid === process.geteuid();
}

/** Runs a program without input. Its output is shown only if it fails; `stdout` may be a file. */
function run(program, words, { stdout = "pipe", ...options }) {
  return new Promise((resolve, reject) => {
    const name = path.basename(program);
    running = childProcess.spawn(program, words, { ...options, stdio: ["ignore", stdout, "pipe"] });
    let output = "";
    for (const stream of [running.stdout, running.stderr].filter(Boolean)) {
      stream.on("data", (chunk) => {
        output += chunk;
      });
    }
    running.on("error", (error) => {
      reject(error.code === "ENOENT" ? failure(`there is no ${name} on the PATH`) : error);
    });
    running.on("close", (code, signal) => {
      if (code === 0) return resolve();
      const lines = output.split("\n").filter(isTelling).slice(0, outputLinesMax);
      reject(failure([`${name} failed (${signal || `exit code ${code}`})`, ...lines].join("\n  ")));
    });
  });
}

/** False for empty lines and the frames of a stack trace. */
function isTelling(line) {
  return line.trim() !== "" && !line.includes("    at ");
}

function isAllowed(file, mode) {
  try {
    fs.accessSync(file, mode);
    return true;
  } catch (_) {
    return false;
  }
}

/** Node's own `recursive` option loops forever below /proc. */
function makeDirectory(directory) {
  if (!fs.existsSync(path.dirname(directory))) makeDirectory(path.dirname(directory));
  try {
    fs.mkdirSync(directory, { mode: 0o700 });
  } catch (error) {
    if (error.code !== "EEXIST") throw error;
  }
}

function remove(file) {
  (fs.rmSync || fs.rmdirSync)(file, { recursive: true, force: true, maxRetries: 3 });
}

module.exports = {
  checkDownloadsAllowed,
  failure,
  isAllowed,
  main,
  makeDirectory,
  npm,
  once,
  remove,
  root,
  run,
  usableCache,
};
