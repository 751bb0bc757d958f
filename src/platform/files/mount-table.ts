/** The system's list of mounts. Reading it touches none of them, so it never hangs. */
import { readFileSync } from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { orUndefined } from "../../api/or-undefined.ts";

export interface MountEntry {
  readonly point: string;
  readonly type: string;
  readonly options: readonly string[];
}

const mountProgramMsMax = 5_000;

/** Empty outside Linux. */
export function readMountInfo(): string {
  return orUndefined(() => readFileSync("/proc/self/mountinfo", "utf8")) ?? "";
}

export function parseMountInfo(text: string): MountEntry[] {
  return text.split("\n").flatMap((line) => {
    const [own = "", ofSystem = ""] = line.split(" - ");
    const [type = "", , options = ""] = ofSystem.split(" ");
    const point = own
      .split(" ")[4]
      ?.replace(/\\(\d{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));
    return point === undefined ? [] : [{ point, type, options: options.split(",") }];
  });
}

/** The mounts of macOS, which only its `mount` program lists. @throws if that cannot run */
export async function readMacMounts(): Promise<MountEntry[]> {
  const { execFile } = process.getBuiltinModule("node:child_process");
  // The PATH of cron lacks /sbin.
  const env = { ...process.env, PATH: `/sbin:${process.env.PATH ?? "/bin"}` };
  const { stdout } = await promisify(execFile)("mount", [], { env, timeout: mountProgramMsMax });
  return parseMacMounts(stdout);
}

/** A line reads `SOURCE on POINT (TYPE, OPTION, ...)`. */
export function parseMacMounts(text: string): MountEntry[] {
  return [...text.matchAll(/^.*? on (\/.*) \((.*)\)$/gm)].flatMap(([, listed = "", words = ""]) => {
    const [type = "", ...options] = words.split(", ");
    // What is mounted on the data volume has a second path from the root.
    const points = new Set([listed, listed.replace(/^\/System\/Volumes\/Data(?=\/)/, "")]);
    return [...points].map((point) => ({ point, type, options }));
  });
}

/** Why a mount hides what other machines write, and the option that cures it. */
export function staleReadsOf(mount: MountEntry | undefined) {
  const { point, type = "", options = [] } = mount ?? {};
  const cure = (cached: string, option: string) => ({
    reason: `the mount caches ${cached}, so reads can be stale`,
    fix: `mount ${point} with ${option}, on every machine`,
  });
  // Opening a directory refreshes it, but NFS misses a change that leaves its time the same.
  if (/^nfs4?$/.test(type) && !options.some((one) => /^lookupcache=(pos|none)/.test(one))) {
    return cure("that a name is missing", "lookupcache=positive");
  }
  // SMB and 9p.
  const isLoose = options.some((one) => /^(cache=)?(loose|fscache)$/.test(one));
  return isLoose ? cure("files without checking them", "cache=none") : undefined;
}

/** The deepest mount above a directory, and of two at one mount point the later. */
export function mountAbove(
  mounts: readonly MountEntry[],
  directory: string,
): MountEntry | undefined {
  return mounts
    .filter(({ point }) => `${directory}/`.startsWith(path.join(point, "/")))
    .sort((a, b) => a.point.length - b.point.length)
    .at(-1);
}
