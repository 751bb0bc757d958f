/** Where a path leads, and on which mount it lies. A hung mount does not block the process. */
import path from "node:path";
import { type FileSystem, fileSystemOf } from "./file-systems.ts";
import { realpath, statIfAble } from "./mount-files.ts";

export interface Mount extends Pick<FileSystem, "trait"> {
  readonly point: string;
  readonly device: number;
}

/** A path, which need not exist, without symbolic links. */
export async function resolvedPath(file: string): Promise<string> {
  const parent = path.dirname(file);
  return await realpath(file).catch(async () =>
    parent === file ? file : path.join(await resolvedPath(parent), path.basename(file)),
  );
}

/** The mount on which a directory is, or would be made. @throws file system errors */
export async function mountOf(directory: string): Promise<Mount> {
  const parts = (await resolvedPath(directory)).split(path.sep);
  const paths = parts.map((_, at) => parts.slice(0, at + 1).join(path.sep) || path.sep);
  const stats = await Promise.all(paths.map(statIfAble));
  const deepest = stats.findLastIndex((found) => found !== undefined);
  const device = stats[deepest]?.dev ?? 0;
  const above = stats.slice(0, deepest).findLastIndex((found) => found?.dev !== device);
  const { trait } = await fileSystemOf(paths[deepest] ?? directory);
  return { point: paths[above + 1] ?? path.sep, device, trait };
}
