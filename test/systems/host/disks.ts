/** The guest's two disks: the system, which is cached, and this checkout, which never is. */
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import path from "node:path";
import { runTied } from "./tied.ts";

export const checkout = path.join(import.meta.dirname, "../../..");

/** By name, so that the files with a developer's credentials stay outside. */
const copied = [
  "bin deploy devenv dist docs examples node_modules scripts src test",
  ".dockerignore .npmrc Dockerfile LICENSE oclif.manifest.json package*.json tsconfig*.json",
].join(" ");

export interface Disks {
  readonly folder: string;
  /** Has what `build-system.sh` makes. */
  readonly system: string;
  /** Has `checkout.img` and `pad-registers.so`, and is deleted at the end of this run. */
  readonly scratch: string;
}

export async function prepare(folder: string): Promise<Disks> {
  installTools();
  const scratch = makeScratch(folder);
  console.log(`preparing the guest in ${folder}; the first time takes a few minutes`);
  const [system] = await Promise.all([cached(folder, "build-system"), copyCheckout(scratch)]);
  const source = path.join(import.meta.dirname, "pad-registers.c");
  await runTied(["gcc", "-O2", "-shared", "-fPIC", "-o", "pad-registers.so", source], scratch);
  return { folder, system, scratch };
}

/** Returns the folder with the results of a script beside this file. */
export async function cached(folder: string, recipe: string): Promise<string> {
  const script = (name: string): string => path.join(import.meta.dirname, `${name}.sh`);
  const results = path.join(folder, recipe);
  await runTied([script("cached"), results, script(recipe)], folder);
  return results;
}

function installTools(): void {
  const tools = ["debootstrap", "e2fsprogs", "gcc", "libc6-dev"];
  const { stdout } = spawnSync("dpkg-query", ["--status", ...tools], { encoding: "utf8" });
  if (stdout?.match(/^Status: .* ok installed$/gm)?.length === tools.length) return;
  const env = { ...process.env, DEBIAN_FRONTEND: "noninteractive" };
  const apt = (...words: string[]) =>
    execFileSync("apt-get", ["-qq", "-o", "DPkg::Lock::Timeout=600", ...words], { env });
  apt("update");
  // An old keyring lacks the keys of the guest's release.
  apt("install", "--no-install-recommends", "debian-archive-keyring", ...tools);
}

/** Also deletes the folders of runs that were killed. */
function makeScratch(folder: string): string {
  const remove = (name: string) =>
    rmSync(path.join(folder, name), { recursive: true, force: true, maxRetries: 3 });
  const own = `guest-run-${process.pid}`;
  mkdirSync(folder, { recursive: true });
  for (const name of readdirSync(folder)) {
    const pid = /^guest-run-(\d+)$/.exec(name)?.[1];
    if (name === own || (pid !== undefined && !existsSync(`/proc/${pid}`))) remove(name);
  }
  mkdirSync(path.join(folder, own));
  process.on("exit", () => remove(own));
  return path.join(folder, own);
}

function copyCheckout(scratch: string): Promise<void> {
  const script = `mkdir files
    (cd "$0" && tar --create --mode a+rX --exclude devenv/out ${copied}) |
      tar --extract --no-same-owner --directory files
    install "$1" files/node
    mke2fs -q -t ext4 -O ^has_journal -E lazy_itable_init=0 -d files checkout.img 3G
    rm -r files`;
  return runTied(["bash", "-eo", "pipefail", "-c", script, checkout, process.execPath], scratch);
}
