/** Decides which kind of store a URL leads to: memory, a SQLite directory or a shared log. */
import { failure } from "../api/errors.ts";
import { KeyedMutex } from "../platform/bytes/keyed-mutex.ts";
import { limitCallsIn, whileResponding } from "../platform/files/mount-calls.ts";
import { exists } from "../platform/files/mount-files.ts";
import { isWindows, notOnWindows } from "../platform/windows.ts";
import { convertingDirectoryOf, kindHeldIn } from "./disk/directory-layout.ts";
import { checkMarkers } from "./store-markers.ts";
import { type DiskUrl, type LogUrl, parseStoreUrl, storeLabel } from "./store-url.ts";

/** What kind of store a URL stands for. */
export type StoreLocation =
  | { readonly kind: "memory" }
  | { readonly kind: "sqlite"; readonly directory: string }
  | { readonly kind: "log"; readonly url: LogUrl };

/** However often a directory is tried while its mount hangs, that takes one thread. */
const inspections = new KeyedMutex();

/**
 * A directory that holds a store keeps its kind. For an empty one, the URL or the file system
 * decides.
 * @throws invalid_store; store_unusable if an interrupted conversion cannot be finished, or if the
 * directory's mount is absent; store_unavailable if that mount hangs
 */
export async function locationOf(text: string, limitMs?: number): Promise<StoreLocation> {
  const url = parseStoreUrl(text);
  if (url.kind === "memory") return url;
  if (url.kind !== "disk") return { kind: "log", url };
  const { directory } = url;
  limitCallsIn(directory, { isLog: url.isShared === true });
  if (await inspect(directory, () => exists(convertingDirectoryOf(directory)), limitMs)) {
    await (await import("./disk/finish-conversion.ts")).finishConversion(directory);
  }
  const kind = await inspect(directory, () => kindOf(text, url), limitMs);
  if (kind === "sqlite") return { kind, directory };
  if (isWindows()) {
    const what = `${directory}: a shared log in a directory`;
    const detail = notOnWindows(what, "a directory cannot be synced");
    throw failure("store_unusable", `${detail}, a local drive without ?shared=1, or a server`);
  }
  limitCallsIn(directory, { isLog: true });
  return { kind, url };
}

function inspect<T>(directory: string, step: () => Promise<T>, limitMs?: number): Promise<T> {
  return whileResponding(directory, () => inspections.run(directory, step), limitMs);
}

async function kindOf(text: string, url: DiskUrl): Promise<"sqlite" | "log"> {
  await refuseMisreadPercent(text, url.directory);
  // Also if the directory holds a store: below an absent mount, that is a second one.
  await checkMarkers(url.directory);
  const held = await kindHeldIn(url.directory);
  if (held !== undefined) return held;
  return (await wantsLog(url)) ? "log" : "sqlite";
}

/** Build servers name directories like `feature%2Fx`; decoded, that is another one. */
async function refuseMisreadPercent(text: string, directory: string): Promise<void> {
  const [, written] = /^disk:\/\/\/*(.*%[^/]*)/is.exec(storeLabel(text)) ?? [];
  if (written === undefined || (await exists(directory)) || !(await exists(`/${written}`))) return;
  const detail = `"${storeLabel(text)}" means ${directory}; for /${written}, write % as %25`;
  throw failure("invalid_store", detail);
}

/** True if a server should convert the directory's SQLite store to a log. */
export async function wantsConversion(url: DiskUrl): Promise<boolean> {
  if (isWindows()) return false;
  if (url.isShared !== undefined) return url.isShared;
  const { kindAt } = await import("../platform/files/file-systems.ts");
  const system = await kindAt(url.directory).catch(() => undefined);
  return system?.isTolerated !== true && (await wantsLog(url));
}

/** True if the directory's store should be a log, whatever it is now. */
async function wantsLog({ directory, isShared }: DiskUrl): Promise<boolean> {
  if (isShared !== undefined) return isShared;
  const { suitsLog } = await import("../platform/files/file-systems.ts");
  return await suitsLog(directory).catch(() => false);
}

/**
 * A notice for a new store on a network file system, which becomes a shared log, or on an unknown
 * FUSE driver. There is none if the URL has the option `shared`.
 */
export async function networkNotice(text: string) {
  const url = parseStoreUrl(text);
  if (url.kind !== "disk" || url.isShared !== undefined) return undefined;
  const { directory } = url;
  const { kindAt } = await import("../platform/files/file-systems.ts");
  const system = await inspect(directory, () => kindAt(directory).catch(() => undefined));
  if (system?.trait !== "fuse" && system?.trait !== "network") return undefined;
  if ((await inspect(directory, () => kindHeldIn(directory))) !== undefined) return undefined;
  if (system.trait === "fuse") {
    const risk = "if its file locks do nothing, a key may be held twice";
    const message = `${directory} is on ${system.name}; ${risk}: see lockd verify store`;
    return { message, isUnsafe: true };
  }
  const made = "so it becomes a shared log, which works across machines but is slower";
  const message = `${directory} is on ${system.name}, ${made}; see lockd verify store`;
  return { message, isUnsafe: false };
}
