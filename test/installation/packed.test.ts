/** The packed package runs outside the clone, installed with scripts blocked. Needs a registry. */
import { realpathSync } from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import pins from "../../bin/node-pins.json" with { type: "json" };
import { readmeBlock } from "../docs/recipe.ts";
import { announceInstallation } from "../support/announce.ts";
import { needsProgram } from "../support/needs.ts";
import { nodeMajors } from "../tiers.ts";
import { pack, User } from "./user.ts";

const system = `${process.platform}-${process.arch}` as keyof typeof pins;

let user: User;
let file: string;
beforeAll(() => {
  announceInstallation("the packed file");
  user = new User("20");
  file = pack(user.home);
  user.run(`npm install --ignore-scripts --global ${file}`);
  user.run(`npm install --ignore-scripts ${file}`);
  const tell = "if (/lockd(.js)?$/.test(process.argv[1])) console.log(process.version);";
  user.write("tell.cjs", tell);
});
afterAll(() => user.remove());

/** The version of Node.js on which the command runs, and what it prints on stderr. */
function versionOfCommand(): readonly string[] {
  const { stdout, stderr } = user.run('NODE_OPTIONS="-r ./tell.cjs" lockd enqueue jobs 1');
  return [stdout.split("\n")[0] ?? "", stderr];
}

test("on Node.js 20 the command fetches the pinned Node.js, once", async () => {
  const before = user.run("ls -A; cat package.json package-lock.json").stdout;
  const { version } = pins[system];
  const cached = path.join(user.home, `.cache/lockd/node/${version}-${system}`);
  const line = `lockd: fetching Node.js ${version} with npm, once, into ${cached}\n`;
  expect(versionOfCommand()).toEqual([`v${version}`, line]);
  expect(versionOfCommand()).toEqual([`v${version}`, ""]);
  expect(user.run("ls -A; cat package.json package-lock.json").stdout).toBe(before);
  await user.runFirstExample();
  expect(user.run("lockd autocomplete script bash").stdout).toContain("lockd");
});

test("the README's backup is whole although its script does not wait for xz", async (context) => {
  needsProgram("xz", context);
  // The input fits into the pipe, so the script ends before xz has begun.
  await user.runFirstExample("", "seq 5000 | tee >(sleep 0.5; xz >backup.xz) >/dev/null");
  expect(user.run("xz --decompress --stdout backup.xz").stdout).toBe(user.run("seq 5000").stdout);
});

test.each([
  "npx lockd run k -- /bin/echo held",
  "npm run --silent job",
  "node_modules/.bin/lockd run k -- /bin/echo held",
  "node node_modules/lockd/bin/lockd.js run k -- /bin/echo held",
  "PATH=/nowhere ../global/bin/lockd run k -- /bin/echo held",
])("on Node.js 20: %s", (line) => {
  expect(user.run(line).stdout).toBe("held\n");
});

test("the README installs the packed file, and the command needs neither it nor the clone", () => {
  // The line before these packs, which has been done.
  const [, install] = readmeBlock("sh", "npm pack").split(/^mv .* lockd\.tgz\n/m);
  const script = `set -e; cp ${file} lockd.tgz\n${install}/bin/rm lockd.tgz; command -v lockd`;
  const { stdout, stderr } = user.run(script);
  expect(stderr).toBe("");
  const command = stdout.trim().split("\n").at(-1) ?? "";
  expect(realpathSync(command)).toBe(`${user.home}/.local/lib/node_modules/lockd/bin/lockd.js`);
  expect(user.run(`${command} run k -- /bin/echo held`).stdout).toBe("held\n");
});

test("on Node.js 20 the README installs the library without a warning", () => {
  const [install] = readmeBlock("sh", "node app.mts").split("\n");
  expect(user.run(`cp ${file} lockd.tgz && ${install}`).stderr).toBe("");
});

test("the installed server sends its OpenAPI file", () => {
  const ask = `http.get({ socketPath: "s", path: "/openapi.json" }, async (reply) =>
    console.log(JSON.parse(Buffer.concat(await reply.toArray())).openapi));`;
  user.write("ask.cjs", `const http = require("node:http"); ${ask}`);
  const { stdout } = user.run(`lockd serve --store mem:// --listen-proto unix --listen s >&2 &
    while [ ! -S s ] && kill -0 $!; do sleep 0.1; done
    node ask.cjs; kill $!; wait`);
  expect(stdout).toBe("3.1.0\n");
});

test("on Node.js 20 the library says what it needs", () => {
  const stderr = expect.stringContaining("lockd needs Node.js 26, this is v20.");
  expect(user.tryLibrary()).toMatchObject({ status: 1, stderr });
});

test.each(nodeMajors)("Node.js %s runs the command and the library itself", async (major) => {
  user.useNode(major);
  user.run("/bin/rm -rf ../.cache/lockd/node");
  expect(versionOfCommand()).toEqual([user.run("node --version").stdout.trim(), ""]);
  await user.runFirstExample();
  expect(user.tryLibrary()).toEqual({ status: 0, stdout: "", stderr: "" });
  await user.runTypedWorker();
});
