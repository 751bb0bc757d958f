/**
 * Payload directories are named after their worker, so that those of a killed worker can be found
 * and removed: `lockd-work-<machine>-<pid>-<start time>-XXXXXX`. Unlike a marker file, the name
 * exists atomically with the directory. `machine` identifies the host, boot and container, outside
 * which a process id means nothing. The start time distinguishes processes with the same id: in a
 * container, every worker may be process 1.
 */

import { createHash } from "node:crypto";
import { lstatSync, readdirSync, readFileSync, readlinkSync } from "node:fs";
import { mkdtemp } from "node:fs/promises";
import { hostname } from "node:os";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { procEntry, processTable, startVariable } from "../process/process-tree.ts";

export async function makePayloadDirectory(parent: string): Promise<string> {
  const startTime = procEntry(process.pid)?.startTime ?? "";
  return await mkdtemp(
    path.join(parent, `lockd-work-${machineTag()}-${process.pid}-${startTime}-`),
  );
}

/**
 * This user's directories of dead workers, except those with a payload that is still in use by a
 * command that has outlived its worker.
 */
export function abandonedDirectories(parent: string): string[] {
  const pattern = new RegExp(`^lockd-work-${machineTag()}-(\\d+)-(\\d*)-`);
  const names = orUndefined(() => readdirSync(parent)) ?? [];
  const dead = names
    .filter((name) => {
      const [, pid, startTime = ""] = pattern.exec(name) ?? [];
      return pid !== undefined && !isAlive(Number(pid), startTime);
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

/** Eight hex digits that identify the host, its current boot, and the container. */
function machineTag(): string {
  const boot = orUndefined(() => readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim());
  const container = orUndefined(() => readlinkSync("/proc/self/ns/pid"));
  const ids = [hostname(), boot ?? "", container ?? ""];
  return createHash("sha256").update(ids.join("\n")).digest("hex").slice(0, 8);
}

/** Whether the process with this id and start time still runs; true when in doubt. */
function isAlive(pid: number, startTime: string): boolean {
  try {
    process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== "ESRCH";
  }
  const entry = procEntry(pid);
  return (
    entry === undefined || (!entry.zombie && (startTime === "" || entry.startTime === startTime))
  );
}
