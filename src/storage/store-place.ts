import { existsSync, statSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../api/or-undefined.ts";
import { type DiskUrl, type LogUrl, parseStoreUrl } from "./store-url.ts";

/** What kind of store a URL stands for. */
export type StorePlace =
  | { readonly kind: "memory" }
  | { readonly kind: "sqlite"; readonly directory: string }
  | { readonly kind: "log"; readonly url: LogUrl };

/**
 * A directory is what it holds, and an empty one what it should be.
 * @throws invalid_store; store_unusable if an interrupted conversion cannot be finished
 */
export async function placeOf(text: string): Promise<StorePlace> {
  const url = parseStoreUrl(text);
  if (url.kind === "memory") return url;
  if (url.kind !== "disk") return { kind: "log", url };
  if (existsSync(convertingDirectoryOf(url.directory))) {
    await (await import("./disk/convert-to-log.ts")).finishConversion(url.directory);
  }
  const kind = kindHeldIn(url.directory) ?? ((await wantsLog(url)) ? "log" : "sqlite");
  return kind === "log" ? { kind, url } : { kind, directory: url.directory };
}

export function logDirectoryOf(directory: string): string {
  return path.join(directory, "shared-log");
}

/** Exists from the start of a conversion to a log until its end. */
export function convertingDirectoryOf(directory: string): string {
  return path.join(directory, "converting");
}

/** Undefined where no store was made yet. */
export function kindHeldIn(directory: string): "sqlite" | "log" | undefined {
  if (existsSync(logDirectoryOf(directory))) return "log";
  const database = orUndefined(() => statSync(path.join(directory, "lockd.db")));
  if (database !== undefined) return database.isDirectory() ? "log" : "sqlite";
  // A store that lost its database must be refused, not founded anew as a log.
  return existsSync(path.join(directory, "lockd.made")) ? "sqlite" : undefined;
}

/** True if the directory's store should be a log, whatever it is now. */
export async function wantsLog({ directory, isShared }: DiskUrl): Promise<boolean> {
  if (isShared !== undefined) return isShared;
  const { suitsLog } = await import("./disk/file-systems.ts");
  return orUndefined(() => suitsLog(directory)) ?? false;
}
