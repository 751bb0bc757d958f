import { execFileSync } from "node:child_process";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { constants, tmpdir } from "node:os";
import path from "node:path";
import type { TestContext } from "vitest";
import { needsProgram } from "./needs.ts";

const source = `
  #define _GNU_SOURCE
  #include <dlfcn.h>
  #include <errno.h>
  #include <ftw.h>
  #include <stdio.h>
  #include <string.h>
  #include <sys/stat.h>
  #include <sys/uio.h>
  #include <unistd.h>
  #define BLOCKS(bytes) (((bytes) + 4095) / 4096 * 4096)
  static __thread long used;
  static int add(const char *name, const struct stat *found, int kind) {
    if (kind == FTW_F) used += BLOCKS(found->st_size);
    return 0;
  }
  static int matches(const char *name, char *parts) {
    for (char *part; (part = strsep(&parts, "|")); ) if (strstr(name, part)) return 1;
    return 0;
  }
  static int refuses(int file, off_t at, size_t bytes) {
    char link[32], name[4096] = {0}, only[64];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, name, sizeof name - 1) < 0 || strstr(name, TOP "/limited/") != name) return 0;
    long limit; int code, times;
    FILE *rule = fopen(TOP "/rule", "r");
    if (rule == 0) return 0;
    int fields = fscanf(rule, "%ld %d %d %63s", &limit, &code, &times, only);
    fclose(rule);
    if (fields == 4 && !matches(name, only)) return 0;
    struct stat found;
    fstat(file, &found);
    long growth = BLOCKS((at < 0 ? lseek(file, 0, SEEK_CUR) : at) + bytes) - BLOCKS(found.st_size);
    if (growth <= 0) return 0;
    used = 0;
    ftw(TOP "/limited", add, 8);
    static int refusals;
    if (used + growth <= limit || (times > 0 && refusals++ >= times)) return 0;
    errno = code;
    return 1;
  }
  static size_t sum(const struct iovec *parts, int count) {
    return count == 0 ? 0 : parts->iov_len + sum(parts + 1, count - 1);
  }
  #define REAL(name) ((typeof(&name))dlsym(RTLD_NEXT, #name))
  ssize_t write(int file, const void *from, size_t bytes) {
    return refuses(file, -1, bytes) ? -1 : REAL(write)(file, from, bytes);
  }
  ssize_t pwrite64(int file, const void *from, size_t bytes, off_t at) {
    return refuses(file, at, bytes) ? -1 : REAL(pwrite64)(file, from, bytes, at);
  }
  ssize_t writev(int file, const struct iovec *parts, int count) {
    return refuses(file, -1, sum(parts, count)) ? -1 : REAL(writev)(file, parts, count);
  }`;

interface Rule {
  /** The error of a refused write. */
  readonly code?: keyof typeof constants.errno;
  /** Each process is refused only this often. */
  readonly times?: number;
  /** Only files are refused whose path has one of these parts, which `|` separates. */
  readonly only?: string;
}

/**
 * A directory with a user's quota, for the processes that get `env`. It fails the system calls, so
 * lockd sees what Node.js and SQLite really make of that. As with a real one, `statfs` shows room.
 */
export function quota(context: TestContext) {
  if (process.platform !== "linux") context.skip("needs Linux, for LD_PRELOAD");
  needsProgram("cc", context);
  const top = realpathSync(mkdtempSync(path.join(tmpdir(), "lockd-quota-")));
  context.onTestFinished(() => rmSync(top, { recursive: true, force: true }));
  const at = (name: string): string => path.join(top, name);
  const options = ["-shared", "-fPIC", `-DTOP=${JSON.stringify(top)}`, "-o", at("quota.so")];
  execFileSync("cc", [...options, "-xc", "-", "-ldl"], { input: source });
  mkdirSync(at("limited"));
  return {
    directory: at("limited"),
    env: { LD_PRELOAD: at("quota.so") },
    limit(bytes: number, { code = "EDQUOT", times = 0, only = "" }: Rule = {}): void {
      writeFileSync(at("draft"), `${bytes} ${constants.errno[code]} ${times} ${only}`);
      renameSync(at("draft"), at("rule"));
    },
    usedBytes: (): number =>
      readdirSync(at("limited"), { recursive: true, withFileTypes: true })
        .filter((entry) => entry.isFile())
        .map((entry) => statSync(path.join(entry.parentPath, entry.name)).size)
        .reduce((sum, size) => sum + Math.ceil(size / 4096) * 4096, 0),
    lift: (): void => rmSync(at("rule")),
  };
}
