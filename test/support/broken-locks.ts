import { execFileSync } from "node:child_process";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { TestContext } from "vitest";
import { needsProgram } from "./needs.ts";

/** What a call for a lock does instead, in C. */
const faults = {
  /** As on NFS without its lock service. */
  fail: "errno = ENOLCK; return -1;",
  /** As on some FUSE and VM shares: everybody gets every lock. */
  "do nothing": "if (command == F_GETLK) ((struct flock *)value)->l_type = F_UNLCK; return 0;",
};

type LockFault = keyof typeof faults;

/** The environment for processes whose file locks below `directory` are broken. */
export function brokenLocks(fault: LockFault, directory: string, context: TestContext) {
  if (process.platform !== "linux") context.skip("needs Linux, for LD_PRELOAD");
  needsProgram("cc", context);
  const folder = mkdtempSync(path.join(tmpdir(), "lockd-locks-"));
  context.onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const library = path.join(folder, "broken-locks.so");
  const input = `
    #define _GNU_SOURCE
    #include <dlfcn.h>
    #include <errno.h>
    #include <fcntl.h>
    #include <stdarg.h>
    #include <stdio.h>
    #include <string.h>
    #include <unistd.h>
    static const char below[] = ${JSON.stringify(`${realpathSync(directory)}/`)};
    static int is_below(int file) {
      char link[32], start[sizeof below] = {0};
      snprintf(link, sizeof link, "/proc/self/fd/%d", file);
      return readlink(link, start, sizeof start - 1) > 0 && strcmp(start, below) == 0;
    }
    static int call(const char *name, int file, int command, void *value) {
      int is_lock = command == F_SETLK || command == F_SETLKW || command == F_GETLK;
      if (is_lock && is_below(file)) { ${faults[fault]} }
      int (*real)(int, int, ...) = dlsym(RTLD_NEXT, name);
      return real(file, command, value);
    }
    #define REPLACE(name) int name(int file, int command, ...) { \\
      va_list rest; va_start(rest, command); void *value = va_arg(rest, void *); va_end(rest); \\
      return call(#name, file, command, value); }
    REPLACE(fcntl)
    REPLACE(fcntl64)`;
  execFileSync("cc", ["-shared", "-fPIC", "-o", library, "-xc", "-", "-ldl"], { input });
  return { LD_PRELOAD: library };
}
