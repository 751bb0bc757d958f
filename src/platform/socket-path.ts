import { constants, existsSync, openSync, statSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../api/or-undefined.ts";

/** With the terminating zero. The limit of macOS; Linux allows four more. */
export const socketPathBytesMax = 104;

/** By device and inode. They stay open, since the name is used for every connection. */
const directories = new Map<string, number>();

/**
 * A name by which this process can bind or reach a unix socket. For a path that is too long, it
 * leads through a descriptor of the directory; undefined where there is no /proc for that.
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
