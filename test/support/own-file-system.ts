import { execFileSync } from "node:child_process";

/** Mounts a small file system. Returns what unmounts it; undefined where we may not mount one. */
export function mountTmpfs(directory: string, options: string): (() => void) | undefined {
  try {
    execFileSync("mount", ["-t", "tmpfs", "-o", options, "tmpfs", directory], { stdio: "ignore" });
  } catch {
    return undefined;
  }
  return () => void execFileSync("umount", ["-l", directory]);
}

/** For a directory that `mountTmpfs` has mounted. */
export function remountReadOnly(directory: string): void {
  execFileSync("mount", ["-o", "remount,ro", directory]);
}
