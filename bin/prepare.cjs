// npm's `prepare` step: builds `dist/` in a clone, or in npm's temporary clone of a git URL.
const { spawnSync } = require("child_process");
const fs = require("fs");
const path = require("path");

const root = path.join(__dirname, "..");
const has = (file) => fs.existsSync(path.join(root, file));

try {
  require("./check-node.cjs");
  refuseBrokenLink();
  // The packed file is built, and has no build scripts.
  if (has("scripts/build.ts") && !runScript("is-built.ts", "ignore")) build();
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
}

function build() {
  // For `npm install -g GIT_URL`, npm installs no packages into its clone.
  if (!has("node_modules/esbuild")) installPackages();
  if (!runScript("build.ts", "inherit")) throw new Error("lockd: the build failed");
}

function runScript(name, stdio) {
  return spawnSync(process.execPath, [`scripts/${name}`], { cwd: root, stdio }).status === 0;
}

function installPackages() {
  // The npm that runs this step has put its own flags into the environment.
  const here = ["--global=false", "--location=project", "--dry-run=false"];
  const words = ["ci", ...here, "--include=dev", "--include=optional", "--ignore-scripts"];
  // Standard output belongs to the npm outside, as in `npm pack --json`.
  const { status } = spawnSync("npm", words, { cwd: root, stdio: ["ignore", 2, 2] });
  if (status !== 0) throw new Error("lockd: `npm ci` could not install the build tools");
}

/** For `npm install -g GIT_URL`, npm 11 links to its temporary clone, and then deletes that. */
function refuseBrokenLink() {
  const { npm_config_global, npm_config_global_prefix, npm_config_cache } = process.env;
  if (npm_config_global !== "true") return;
  const link = path.join(npm_config_global_prefix || "", "lib/node_modules/lockd");
  if (realPath(link) !== root || !root.startsWith(`${realPath(npm_config_cache)}/`)) return;
  throw new Error(
    "lockd: this npm would leave only a broken link; repeat the command with --install-links",
  );
}

function realPath(file) {
  return fs.existsSync(file) ? fs.realpathSync(file) : undefined;
}
