/** Decides which kind of store a URL leads to: memory, a SQLite directory or a shared log. */
import { existsSync } from "node:fs";
import { failure } from "../api/errors.ts";
import { orUndefined } from "../api/or-undefined.ts";
import { convertingDirectoryOf, kindHeldIn } from "./disk/directory-layout.ts";
import { checkMarkers } from "./store-markers.ts";
import { type DiskUrl, type LogUrl, parseStoreUrl, storeLabel } from "./store-url.ts";

/** What kind of store a URL stands for. */
export type StoreLocation =
  | { readonly kind: "memory" }
  | { readonly kind: "sqlite"; readonly directory: string }
  | { readonly kind: "log"; readonly url: LogUrl };

/**
 * A directory that holds a store keeps its kind. For an empty one, the URL or the file system
 * decides.
 * @throws invalid_store; store_unusable if an interrupted conversion cannot be finished, or if the
 * directory is empty because its network mount is absent
 */
export async function locationOf(text: string): Promise<StoreLocation> {
  const url = parseStoreUrl(text);
  if (url.kind === "memory") return url;
  if (url.kind !== "disk") return { kind: "log", url };
  refuseMisreadPercent(text, url.directory);
  if (existsSync(convertingDirectoryOf(url.directory))) {
    await (await import("./disk/finish-conversion.ts")).finishConversion(url.directory);
  }
  const held = kindHeldIn(url.directory);
  if (held === undefined) await checkMarkers(url.directory);
  const kind = held ?? ((await wantsLog(url)) ? "log" : "sqlite");
  return kind === "log" ? { kind, url } : { kind, directory: url.directory };
}

/** Build servers name directories like `feature%2Fx`; decoded, that is another one. */
function refuseMisreadPercent(text: string, directory: string): void {
  const [, written] = /^disk:\/\/\/*(.*%[^/]*)/is.exec(storeLabel(text)) ?? [];
  if (written === undefined || existsSync(directory) || !existsSync(`/${written}`)) return;
  const detail = `"${storeLabel(text)}" means ${directory}; for /${written}, write % as %25`;
  throw failure("invalid_store", detail);
}

/** True if the directory's store should be a log, whatever it is now. */
export async function wantsLog({ directory, isShared }: DiskUrl): Promise<boolean> {
  if (isShared !== undefined) return isShared;
  const { suitsLog } = await import("../platform/files/file-systems.ts");
  return orUndefined(() => suitsLog(directory)) ?? false;
}

/**
 * A notice for a directory on a network file system: once when it becomes a shared log, and each
 * time while it holds a database. A new store on an unknown FUSE driver gets one too. There is none
 * if the URL has the option `shared`.
 */
export async function networkNotice(text: string) {
  const url = parseStoreUrl(text);
  if (url.kind !== "disk" || url.isShared !== undefined) return undefined;
  const { directory } = url;
  const { kindAt, whyUnreliableForSqlite } = await import("../platform/files/file-systems.ts");
  const system = orUndefined(() => kindAt(directory));
  if (system?.trait === "fuse" && kindHeldIn(directory) === undefined) {
    const risk = "if its file locks do nothing, a key may be held twice";
    const message = `${directory} is on ${system.name}; ${risk}: see lockd verify store`;
    return { message, isUnsafe: true };
  }
  if (system?.trait !== "network" || kindHeldIn(directory) === "log") return undefined;
  if ((await locationOf(text)).kind === "log") {
    const made = "so it becomes a shared log, which works across machines but is slower";
    const message = `${directory} is on ${system.name}, ${made}; see lockd verify store`;
    return { message, isUnsafe: false };
  }
  const advice = "see lockd doctor, or add ?shared=0 to the URL if only this machine uses it";
  const risk = "a key may be held twice";
  return {
    message: `${whyUnreliableForSqlite(directory, system)}; ${risk}: ${advice}`,
    isUnsafe: true,
  };
}
