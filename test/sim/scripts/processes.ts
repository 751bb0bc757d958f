/** Shows the simulated shells in /proc, where a command looks for the script that has called it. */
import fs from "node:fs";

export interface ShellProcess {
  readonly id: number;
  /** The value of `$$`. A subshell keeps that of its parent, and also its command line. */
  readonly scriptId: number;
}

const files = new Map<unknown, string>();

/** No real process has a higher id. */
let lastId = 2 ** 22;

export function startProcess(kind: "child" | "subshell", parent?: ShellProcess): ShellProcess {
  lastId += 1;
  const id = lastId;
  const scriptId = kind === "subshell" && parent ? parent.scriptId : id;
  const otherFields = " 0".repeat(48);
  files.set(`/proc/${id}/stat`, `${id} (sh) S ${parent?.id ?? 0}${otherFields}\n`);
  files.set(`/proc/${id}/cmdline`, `sh\0script-${scriptId}.sh\0`);
  return { id, scriptId };
}

export function showProcesses(): void {
  const { existsSync } = fs;
  // Without /proc, a command would ask `ps`, which does not know these shells.
  fs.existsSync = (file) => file === "/proc/self/stat" || existsSync(file);
  fs.readFileSync = new Proxy(fs.readFileSync, {
    apply: (read, self, args: unknown[]): unknown =>
      files.get(args[0]) ?? Reflect.apply(read, self, args),
  });
}
