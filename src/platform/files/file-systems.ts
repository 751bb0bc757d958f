/**
 * What a directory's file system means for locks and durability: by its `statfs` type on Linux, and
 * where that is FUSE, by the name of the program behind it. On macOS the list of mounts decides,
 * and on Windows the path.
 */

import { statfsSync } from "node:fs";
import path from "node:path";
import { StoreFailure } from "../../ports/store.ts";
import { otherLocks } from "../text.ts";
import { isWindows } from "../windows.ts";
import { existingAbove, link, realpath, rm, stat, statfs, writeFile } from "./mount-files.ts";
import { mountAbove, readMacMounts, readMountInfo } from "./mount-table.ts";
import { codeOf } from "./sqlite-failure.ts";

type FileSystemTrait =
  /** Other machines may write it, so its locks and shared memory are unsafe for SQLite. */
  | "network"
  /** Gone with the machine's next restart. */
  | "memory"
  /** The writable layer of a container: gone with the container. */
  | "container"
  /** An unknown FUSE driver, whose locks and syncs may not be reliable. */
  | "fuse"
  | "local";

export interface FileSystem {
  readonly name: string;
  readonly trait: FileSystemTrait;
  /** What goes wrong with a database there; undefined unless the trait is `network`. */
  readonly fault?: string | undefined;
  /**
   * True for a network file system that lockd 0.4.0 took for a disk. What it has stored there stays
   * in use as it is, with a warning.
   */
  readonly isTolerated?: boolean;
  readonly freeBytes: number;
  /** undefined where the file system does not count them. */
  readonly freeFiles: number | undefined;
}

type FileSystemKind = Pick<FileSystem, "name" | "trait" | "fault" | "isTolerated">;

const remoteFault = "locks may be lost with the connection, and machines share no memory";
const clusterFault = "machines share no memory, which SQLite needs between its processes";
const hostShareFault = "the host's programs see neither its locks nor its shared memory";
const objectStoreFault = "it has no locks between machines, and uploads files whole and later";
const localLocksFault = "its locks hold on one machine only";

const fuseType = 0x65735546;
const dockerDesktopType = 0x6a656a63;

/** `statfs` type -> name, trait and what goes wrong. */
const knownTypes: ReadonlyMap<number, readonly [string, FileSystemTrait, string?]> = new Map([
  [0x6969, ["NFS", "network", remoteFault]],
  [0x517b, ["SMB", "network", remoteFault]],
  [0xff534d42, ["CIFS", "network", remoteFault]],
  [0xfe534d42, ["SMB2", "network", remoteFault]],
  [0x00c36400, ["Ceph", "network", clusterFault]],
  [0x01021997, ["9p", "network", hostShareFault]],
  [0x786f4256, ["vboxsf", "network", hostShareFault]],
  [0x19830326, ["BeeGFS", "network", localLocksFault]],
  [0x5346414f, ["AFS", "network", remoteFault]],
  [0x6b414653, ["AFS", "network", remoteFault]],
  [0x01161970, ["GFS2", "network", clusterFault]],
  [0x7461636f, ["OCFS2", "network", clusterFault]],
  [0x0bd00bd0, ["Lustre", "network", clusterFault]],
  [0x47504653, ["GPFS", "network", clusterFault]],
  [0x01021994, ["tmpfs", "memory"]],
  [0x858458f6, ["ramfs", "memory"]],
  [0x794c7630, ["overlayfs", "container"]],
  [0xef53, ["ext4", "local"]],
  [0x58465342, ["XFS", "local"]],
  [0x9123683e, ["Btrfs", "local"]],
  [0x2fc12fc1, ["ZFS", "local"]],
]);

/** Names of FUSE drivers -> trait and what goes wrong; the first match wins. */
const fusePrograms: readonly (readonly [RegExp, FileSystemTrait, string?])[] = [
  [/^(s3fs|rclone|goofys|geesefs|gcsfuse|blobfuse2?|mountpoint-s3)$/, "network", objectStoreFault],
  [/^(google-drive-ocamlfuse|onedriver|davfs2?|https?:.*)$/, "network", objectStoreFault],
  [/^(sshfs|curlftpfs|gvfsd-fuse|afpfs|smbnetfs)$/, "network", localLocksFault],
  [/^(vmhgfs-fuse|prl_fsd|osxfs|grpcfuse)$/, "network", hostShareFault],
  [/^(glusterfs|ceph(-fuse)?|juicefs|seaweedfs|mfs|moosefs|lizardfs)$/, "network", clusterFault],
  [/^fuse-overlayfs$/, "container"],
  [/^(fuseblk|ntfs(-3g)?|exfat|(fuse-)?ext2|zfs|bindfs|encfs|gocryptfs|cryfs)$/, "local"],
];

/** @throws file system errors */
export async function fileSystemOf(directory: string): Promise<FileSystem> {
  const { type, bsize, bavail, files, ffree } = await statfs(directory);
  return {
    ...(await kindOf(directory, type)),
    freeBytes: bavail * bsize,
    freeFiles: files === 0 ? undefined : ffree,
  };
}

async function kindOf(directory: string, signed: number): Promise<FileSystemKind> {
  if (process.platform === "darwin") return await kindOnMac(directory, signed);
  if (isWindows()) return await kindOnWindows(directory);
  // The type is an unsigned 32-bit word that some systems report as signed.
  const type = signed >>> 0;
  if (type === fuseType) return classifyFuseMount(readMountInfo(), (await stat(directory)).dev);
  if (type === dockerDesktopType) return tolerated("a share of Docker Desktop", hostShareFault);
  const [name, trait, fault] = knownTypes.get(type) ?? [`type 0x${type.toString(16)}`, "local"];
  return { name, trait, fault };
}

function tolerated(name: string, fault: string): FileSystemKind {
  return { name, trait: "network", fault, isTolerated: true };
}

/** macOS numbers its types as it loads them, so only the root's is known without a process. */
async function kindOnMac(directory: string, type: number): Promise<FileSystemKind> {
  if (type === (await statfs("/")).type) return { name: "apfs", trait: "local" };
  const mount = mountAbove(await readMacMounts().catch(() => []), await realpath(directory));
  if (mount === undefined) return { name: "an unknown file system", trait: "fuse" };
  const { type: name, options } = mount;
  if (name.includes("fuse")) return { name, trait: "fuse" };
  if (/virtio/i.test(name)) return tolerated(name, hostShareFault);
  return options.includes("local") ? { name, trait: "local" } : tolerated(name, remoteFault);
}

/** The real path of a mapped drive names its server. */
async function kindOnWindows(directory: string): Promise<FileSystemKind> {
  const isShare = (await realpath(directory)).startsWith("\\\\");
  return isShare ? tolerated("a network drive", remoteFault) : { name: "a drive", trait: "local" };
}

/** Classifies the FUSE mount of a device number in `mountinfo`; exported for its test. */
export function classifyFuseMount(mounts: string, device: number): FileSystemKind {
  const minor = (device & 0xff) | ((device >>> 12) & ~0xff);
  const deviceId = `${(device >>> 8) & 0xfff}:${minor}`;
  const line = mounts.split("\n").find((one) => one.split(" ")[2] === deviceId) ?? "";
  // A line ends with `- TYPE SOURCE OPTIONS`. The driver's name is in the type (`fuse.sshfs`), or
  // in the source if the type is plain `fuse`.
  const [type = "", source = ""] = (line.split(" - ")[1] ?? "").split(" ");
  const program = type === "fuse" ? source : type.replace(/^fuse\./, "");
  if (program === "virtiofs") return tolerated("virtiofs (FUSE)", hostShareFault);
  const found = fusePrograms.find(([pattern]) => pattern.test(program.toLowerCase()));
  const [, trait, fault] = found ?? [undefined, "fuse" as const];
  return { name: program === "" ? "FUSE" : `${program} (FUSE)`, trait, fault };
}

/** The file system of a directory, which need not exist yet. @throws file system errors */
export async function kindAt(directory: string): Promise<FileSystemKind> {
  return await fileSystemOf(await existingAbove(directory));
}

const noLinks = new Set(["EPERM", "ENOTSUP", "EOPNOTSUPP", "ENOSYS", "EINVAL", "EMLINK"]);

/** True for the error of `link` on a file system without hard links. */
export function lacksLinks(error: unknown): boolean {
  return noLinks.has(codeOf(error)) && (error as NodeJS.ErrnoException).syscall === "link";
}

/**
 * True if a directory, which need not exist yet, is on a network file system with the hard links
 * that a shared log needs. A probe that fails for any other reason than missing support for links
 * also gives true.
 */
export async function suitsLog(directory: string): Promise<boolean> {
  if ((await kindAt(directory)).trait !== "network") return false;
  const probe = path.join(await existingAbove(directory), `.lockd-link-${crypto.randomUUID()}`);
  try {
    await writeFile(probe, "");
    await link(probe, `${probe}-2`);
    return true;
  } catch (error) {
    return !lacksLinks(error);
  } finally {
    for (const file of [probe, `${probe}-2`]) await rm(file).catch(() => {});
  }
}

/** Why the directory is unsafe for a database; undefined when it is safe. */
export function whyUnreliableForSqlite(
  directory: string,
  { name, fault }: FileSystemKind,
): string | undefined {
  if (fault === undefined) return undefined;
  return `${directory} is on ${name}: ${fault}`;
}

/**
 * `statfs` types of copy-on-write file systems: Btrfs, bcachefs. SQLite's processes share memory
 * through a mapped file, which changes on writes, on close and sometimes on reads. Changing a
 * mapped page needs free space there; without it no call fails, but the kernel kills the process
 * (SIGBUS). So free space has to be checked beforehand.
 */
const copyOnWriteTypes: ReadonlySet<number> = new Set([0x9123683e, 0xca451a4e]);

/** Free bytes that a small transaction and its checkpoint need on such a file system. */
export const freeBytesMin = 4 * 1024 * 1024;

/** True on a copy-on-write file system, where writing to a mapped file can raise SIGBUS. */
export function copiesOnWrite(directory: string): boolean {
  return copyOnWriteTypes.has(statfsSync(directory).type >>> 0);
}

/**
 * False only on a copy-on-write file system with less than `bytes` free. True if `statfs` fails,
 * as when the file's directory is gone.
 */
export function hasFreeSpace(file: string, bytes: number): boolean {
  try {
    const { type, bavail, bsize } = statfsSync(path.dirname(file));
    return !copyOnWriteTypes.has(type >>> 0) || bavail * bsize >= bytes;
  } catch {
    return true;
  }
}

/** To be called before SQLite writes. @throws StoreFailure "full" */
export function requireFreeSpace(file: string, bytes: number): void {
  if (hasFreeSpace(file, bytes)) return;
  const mebibytes = bytes / 1024 / 1024;
  throw new StoreFailure("full", `${path.dirname(file)}: less than ${mebibytes} MiB are free`);
}

/** How to get a SQLite store off a network file system. */
export function conversionAdvice({ isTolerated }: FileSystemKind): string {
  const option = isTolerated === true ? " with ?shared=1 in its URL" : "";
  return `start lockd serve on it once${option}, which makes it a shared log`;
}

export const failingLocksReason = "file locks fail here, even on a new file";

/** Converting a store to a shared log opens its database, so that is no remedy if locks fail. */
export const brokenLocksAdvice =
  "enable locks on this mount, or use a local disk; a new store with ?shared=1 in its URL " +
  `needs no file locks; but ${otherLocks}`;
