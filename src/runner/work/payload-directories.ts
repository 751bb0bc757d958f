/**
 * Payload directories are named after their worker, so that those of a killed worker can be found
 * and removed: `lockd-work-<place>-<pid>-<born>-XXXXXX`. Unlike a marker file, the name exists
 * atomically with the directory. `place` identifies the machine, boot and container, outside which
 * a process id means nothing. `born` distinguishes processes with the same id: in a container,
 * every worker may be process 1.
 */

import { createHash } from "node:crypto";
import { lstatSync, readdirSync, readFileSync, readlinkSync } from "node:fs";
import { mkdtemp } from "node:fs/promises";
import { hostname } from "node:os";
import { orUndefined } from "../../api/or-undefined.ts";
import { procEntry, processTable, startVariable } from "../process/process-tree.ts";
import path from "node:path";

export async function makeOwnedDirectory(parent: string): Promise<string> {
  const born = procEntry(process.pid)?.born ?? "";
  return await mkdtemp(path.join(parent, `lockd-work-${placeTag()}-${process.pid}-${born}-`));
}

/**
 * This user's directories of dead workers, except those with a payload that is still in use by a
 * command that has outlived its worker.
 */
export function abandonedDirectories(parent: string): string[] {
  const form = new RegExp(`^lockd-work-${placeTag()}-(\\d+)-(\\d*)-`);
  const names = orUndefined(() => readdirSync(parent)) ?? [];
  const dead = names
    .filter((name) => {
      const [, pid, born = ""] = form.exec(name) ?? [];
      return pid !== undefined && !isAlive(Number(pid), born);
    })
    .map((name) => path.join(parent, name))
    .filter((directory) => {
      const found = orUndefined(() => lstatSync(directory));
      return found?.isDirectory() === true && found.uid === (process.getuid?.() ?? found.uid);
    });
  if (dead.length === 0) return dead;
  const payloads = processTable().map(({ pid }) => startVariable(pid, "LOCKD_QUEUE_PAYLOAD_PATH"));
  return dead.filter((directory) => !payloads.some((file) => file?.startsWith(`${directory}/`)));
}

/** Eight digits that stand for this machine since it was started, and this container on it. */
function placeTag(): string {
  const boot = orUndefined(() => readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim());
  const container = orUndefined(() => readlinkSync("/proc/self/ns/pid"));
  const parts = [hostname(), boot ?? "", container ?? ""];
  return createHash("sha256").update(parts.join("\n")).digest("hex").slice(0, 8);
}

/** Whether the process with this id and start time still runs; true when in doubt. */
function isAlive(pid: number, born: string): boolean {
  try {
    process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== "ESRCH";
  }
  const entry = procEntry(pid);
  return entry === undefined || (!entry.zombie && (born === "" || entry.born === born));
}
