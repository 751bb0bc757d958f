import { constants, existsSync, openSync, statSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../api/or-undefined.ts";

/** The longest socket path on macOS, with its terminating zero. Linux allows four more bytes. */
export const socketPathBytesMax = 104;

/** Descriptors of directories, by device and inode. They stay open for later connections. */
const directories = new Map<string, number>();

/**
 * A path by which this process can bind or connect to a unix socket. A path that is too long is
 * replaced by one through `/proc/self/fd`. Returns undefined if that is needed and there is no
 * `/proc`.
 */
export function usableSocketPath(file: string): string | undefined {
  if (Buffer.byteLength(file) < socketPathBytesMax) return file;
  if (!existsSync("/proc/self/fd")) return undefined;
  return orUndefined(() => {
    const directory = path.dirname(file);
    const { dev, ino } = statSync(directory);
    const fd = directories.get(`${dev}:${ino}`) ?? openSync(directory, constants.O_RDONLY);
    directories.set(`${dev}:${ino}`, fd);
    return `/proc/self/fd/${fd}/${path.basename(file)}`;
  });
}
