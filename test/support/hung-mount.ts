/** A directory that acts like a hard mount, for the processes that get its environment. */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { TestContext } from "vitest";
import { needsProgram } from "./needs.ts";

/** The functions of libc that are replaced, by the argument (`a`, `b`, ...) that names the file. */
const replaced = {
  "on_path(name, a)":
    "open open64 access stat64 lstat64 statfs64 scandir64 opendir mkdir rmdir link unlink remove " +
    "rename realpath readlink chmod",
  "on_path(name, b)": "inotify_add_watch",
  "on_descriptor(name, a)": "fsync fdatasync fchmod fchown",
  "if (a == SYS_statx) on_path(name, c)": "syscall",
};

function librarySource(top: string): string {
  const functions = Object.entries(replaced).flatMap(([check, names]) =>
    names.split(" ").map(
      (name) => `long ${name}(long a, long b, long c, long d, long e, long f, long g) {
        const char *name = "${name}";
        ${check};
        return REAL(${name})(a, b, c, d, e, f, g);
      }`,
    ),
  );
  return `
    #define _GNU_SOURCE
    #include <dlfcn.h>
    #include <string.h>
    #include <sys/syscall.h>
    #define TOP ${JSON.stringify(top)}
    #define REAL(name) ({ \\
      static long (*found)(long, ...); found ?: (found = dlsym(RTLD_NEXT, #name)); })
    int getpid(void), gettid(void), usleep(unsigned), close(int);
    int dprintf(int, const char *, ...), sprintf(char *, const char *, ...);
    static void on_path(const char *name, long file) {
      if (file == 0 || strncmp((char *)file, TOP "/mount", strlen(TOP "/mount")) != 0) return;
      if (gettid() == getpid()) {
        int appending = 02001, log = REAL(open)((long)(TOP "/calls"), appending);
        dprintf(log, "%s %s\\n", name, (char *)file);
        close(log);
      }
      while ((int)REAL(access)((long)(TOP "/hangs"), 0) == 0) usleep(20000);
    }
    static void on_descriptor(const char *name, int descriptor) {
      char entry[32], file[4096] = {0};
      sprintf(entry, "/proc/self/fd/%d", descriptor);
      REAL(readlink)((long)entry, file, sizeof file - 1);
      on_path(name, (long)file);
    }
    ${functions.join("\n")}`;
}

export function hardMount(context: TestContext) {
  if (process.platform !== "linux") context.skip("needs Linux, for LD_PRELOAD");
  needsProgram("cc", context);
  const top = realpathSync(mkdtempSync(path.join(tmpdir(), "lockd-hard-")));
  const at = (name: string): string => path.join(top, name);
  context.onTestFinished(() => rmSync(top, { recursive: true, force: true, maxRetries: 5 }));
  mkdirSync(at("mount"));
  writeFileSync(at("calls"), "");
  const words = ["-shared", "-fPIC", "-o", at("hard.so"), "-xc", "-", "-ldl"];
  execFileSync("cc", words, { input: librarySource(top) });
  return {
    directory: at("mount"),
    env: { LD_PRELOAD: at("hard.so") },
    /** While this file exists, each call on the mount blocks its thread. */
    switchFile: at("hangs"),
    hang: (): void => writeFileSync(at("hangs"), ""),
    recover: (): void => rmSync(at("hangs")),
    /** The calls that a main thread has made on the mount, each of which could freeze it. */
    synchronousCalls: (): string[] => readFileSync(at("calls"), "utf8").split("\n").slice(0, -1),
  };
}
