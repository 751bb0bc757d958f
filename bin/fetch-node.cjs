/**
 * Puts the Node.js that `node-pins.json` names for this system into `CACHE/node/`, where the start
 * script finds it. It runs on the outdated Node.js that is there, from version 12 on.
 */
const crypto = require("crypto");
const fs = require("fs");
const path = require("path");
const util = require("util");
const pins = require("./node-pins.json");
const setup = require("./setup.cjs");

/** The oldest C library that the Linux builds of the pinned Node.js run on is glibc 2.28. */
const glibcMinorMin = 28;

setup.main("fetch Node.js", async () => {
  setup.checkDownloadsAllowed();
  const system = thisSystem();
  const pin = pins[system];
  if (!pin) throw setup.failure(`lockd knows no build for ${system}`);
  const cache = setup.usableCache();
  const target = path.join(cache, "node", `${pin.version}-${system}`);
  const isDone = () => fs.existsSync(path.join(target, "node"));
  await setup.once(cache, isDone, async (work) => {
    console.error(`lockd: fetching Node.js ${pin.version} with npm, once, into ${target}`);
    const unpacked = await unpack(await download(pin, work));
    setup.makeDirectory(path.dirname(target));
    fs.renameSync(unpacked, target);
  });
});

function thisSystem() {
  const system = `${process.platform}-${process.arch}`;
  if (process.platform !== "linux") return system;
  if (!process.report) throw setup.failure(`Node.js ${process.version} is too old even for that`);
  const glibc = process.report.getReport().header.glibcVersionRuntime;
  if (!glibc) return `${system} with musl, as on Alpine`;
  return Number(glibc.split(".")[1]) < glibcMinorMin ? `${system} with glibc ${glibc}` : system;
}

/** `npm pack` only downloads: nothing of the package is installed or run before it is checked. */
async function download(pin, work) {
  const name = `${pin.package}@${pin.version}`;
  await setup.npm(["pack", name, `--pack-destination=${work}`], work);
  const archive = path.join(work, `${pin.package}-${pin.version}.tgz`);
  const hash = crypto.createHash("sha512").update(fs.readFileSync(archive));
  const found = `sha512-${hash.digest("base64")}`;
  if (found === pin.integrity) return archive;
  const hashes = `\n  expected ${pin.integrity}\n  received ${found}`;
  throw setup.failure(`${name} from your registry has the wrong hash and was deleted${hashes}`);
}

/** Returns a directory with only the program, on disk, so that a power failure leaves no half. */
async function unpack(archive) {
  const directory = path.join(path.dirname(archive), "unpacked");
  fs.mkdirSync(directory, { mode: 0o755 });
  const stdout = fs.openSync(path.join(directory, "node"), "wx", 0o755);
  try {
    await setup.run("tar", ["-xzOf", archive, "package/bin/node"], { stdout });
    await util.promisify(fs.fsync)(stdout);
  } finally {
    fs.closeSync(stdout);
  }
  return directory;
}
