/**
 * Builds `dist/`, on a Node.js that is new enough. The start script runs this as npm's `prepare`
 * step, and before the first command if npm skipped that step, as it does with `--ignore-scripts`.
 */
const { spawnSync } = require("node:child_process");
const fs = require("node:fs");
const path = require("node:path");
const setup = require("./setup.cjs");

const { root } = setup;

/** What the build reads. Only a clone has the lock file. */
const inputs = ["bin", "scripts", "src", "package.json", "package-lock.json", "tsconfig.json"];

/** Development packages that the build does not use; they are most of the download. */
const onlyForTests = /^(@biomejs\/biome|@typescript\/native|fast-check|node|npm-run-all2|vitest)$/;

const has = (file) => fs.existsSync(path.join(root, file));
const hasBuildTools = has("node_modules/esbuild") && has("node_modules/typescript");

setup.main("build this installation", process.argv[4] === "prepare" ? prepare : buildForCommand);

async function prepare() {
  if (isLinkedGlobally()) checkLink();
  if (runScript("is-built.ts", "ignore")) return;
  if (!hasBuildTools) await buildInCache(() => false);
  else if (!runScript("build.ts", "inherit")) process.exitCode = 1;
}

async function buildForCommand() {
  if (!has("scripts/build.ts")) throw setup.failure(`${root} is incomplete`, "install lockd again");
  checkDependencies();
  if (!setup.isAllowed(root, fs.constants.W_OK)) {
    const reason = `npm left ${root} unbuilt, and you cannot write there`;
    throw setup.failure(reason, "run `lockd --version` once as the user who installed it");
  }
  await buildInCache(() => has("dist"));
}

function runScript(name, stdio) {
  return spawnSync(process.execPath, [`scripts/${name}`], { cwd: root, stdio }).status === 0;
}

function isLinkedGlobally() {
  const { npm_config_global: isGlobal, npm_config_global_prefix: prefix = "" } = process.env;
  const link = path.join(prefix, "lib/node_modules/lockd");
  return isGlobal === "true" && fs.existsSync(link) && fs.realpathSync(link) === root;
}

/** For `npm install -g GIT_URL`, npm 10 and 11 link to their temporary clone, and then delete it. */
function checkLink() {
  const cache = process.env.npm_config_cache ?? "";
  if (fs.existsSync(cache) && root.startsWith(`${fs.realpathSync(cache)}/`)) {
    const reason = "this npm would leave only a broken link when it installs a git URL globally";
    throw setup.failure(reason, "repeat the command with --install-links");
  }
  checkDependencies();
}

/** npm installs no dependencies for a link, which is what `npm install -g .` makes. */
function checkDependencies() {
  const folders = require.resolve.paths("better-sqlite3");
  if (folders.some((folder) => fs.existsSync(path.join(folder, "better-sqlite3")))) return;
  throw setup.failure("its dependencies are not installed", `run \`npm ci\` in ${root}`);
}

/**
 * Builds in a copy: Node.js runs no TypeScript below a `node_modules`, the development packages do
 * not belong there, and no command must see half a `dist/`.
 */
async function buildInCache(isDone) {
  if (!hasBuildTools) setup.checkDownloadsAllowed("install a file made by `npm pack` instead");
  await setup.once(setup.usableCache(), isDone, async (work) => {
    console.error(`lockd: building ${root}, once; this takes a minute or two`);
    for (const name of inputs.filter(has)) {
      await fs.promises.cp(path.join(root, name), path.join(work, name), { recursive: true });
    }
    if (!hasBuildTools) await installBuildTools(work);
    else fs.symlinkSync(path.join(root, "node_modules"), path.join(work, "node_modules"));
    await setup.run(process.execPath, ["scripts/build.ts"], { cwd: work });
    for (const name of ["oclif.manifest.json", "dist"]) {
      if (!isDone()) await moveIntoPackage(path.join(work, name));
    }
  });
}

async function installBuildTools(work) {
  const file = path.join(work, "package.json");
  const original = fs.readFileSync(file, "utf8");
  const manifest = JSON.parse(original);
  for (const name of Object.keys(manifest.devDependencies)) {
    if (onlyForTests.test(name)) delete manifest.devDependencies[name];
  }
  fs.writeFileSync(file, JSON.stringify(manifest));
  const all = ["--include=dev", "--include=optional", "--include=peer", "--no-package-lock-only"];
  await setup.npm(["install", ...all, "--no-engine-strict", "--no-audit", "--no-fund"], work);
  fs.writeFileSync(file, original);
}

/** Copies first, because the cache may be on another file system. */
async function moveIntoPackage(source) {
  const target = path.join(root, path.basename(source));
  const copy = `${target}.${process.pid}`;
  try {
    await fs.promises.cp(source, copy, { recursive: true });
    setup.remove(target);
    fs.renameSync(copy, target);
  } finally {
    setup.remove(copy);
  }
}
