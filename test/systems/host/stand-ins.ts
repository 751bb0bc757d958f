/** The files of the images that `guest/compose.ts` imports, since the guest can pull none. */
import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { cached, checkout } from "./disks.ts";
import type { Guest } from "./guest.ts";
import { runTied } from "./tied.ts";

interface LockFile {
  readonly packages: Record<string, { readonly dev?: true; readonly devOptional?: true }>;
}

/** The folders that `npm prune --omit=dev` leaves. */
function productionPackages(): string[] {
  const lock: LockFile = JSON.parse(readFileSync(path.join(checkout, "package-lock.json"), "utf8"));
  return Object.entries(lock.packages)
    .filter(([, { dev, devOptional }]) => !dev && !devOptional)
    .map(([folder]) => folder)
    .filter((folder) => folder.lastIndexOf("node_modules/") === 0)
    .filter((folder) => existsSync(path.join(checkout, folder)));
}

export async function makeStandIns({ disks, exchange }: Guest): Promise<void> {
  const minio = await cached(disks.folder, "fetch-minio");
  const script = path.join(import.meta.dirname, "stand-ins.sh");
  const words = [disks.system, minio, checkout, process.execPath, ...productionPackages()];
  await runTied([script, ...words], exchange);
}
