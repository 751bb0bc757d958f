/** Refuses a store on a network mount that would give stale reads or unsafe locks. */
import { failure } from "../api/errors.ts";
import { whileResponding } from "../platform/files/mount-calls.ts";
import { resolvedPath } from "../platform/files/mounts.ts";
import { shellWord } from "../platform/text.ts";
import { isWindows } from "../platform/windows.ts";
import { parseStoreUrl, storeLabel } from "./store-url.ts";

/** `?shared=0` says that one machine uses the store, which is safe. @throws store_unusable */
export async function refuseUnsafeMount(text: string, kind: "sqlite" | "log"): Promise<void> {
  const url = parseStoreUrl(text);
  if (url.kind !== "disk" || url.isShared === false) return;
  const { directory } = url;
  const fault = await whileResponding(directory, () => faultOf(directory, kind));
  if (fault === undefined) return;
  const alone = `if no other machine uses it, name it ${shellWord(`${storeLabel(text)}?shared=0`)}`;
  throw failure("store_unusable", `${fault}; or, ${alone}`);
}

async function faultOf(directory: string, kind: "sqlite" | "log"): Promise<string | undefined> {
  const systems = await import("../platform/files/file-systems.ts");
  const system = await systems.kindAt(directory).catch(() => undefined);
  if (system?.trait !== "network") return undefined;
  if (kind === "log") {
    const table = await import("../platform/files/mount-table.ts");
    const mounts = table.parseMountInfo(table.readMountInfo());
    const stale = table.staleReadsOf(table.mountAbove(mounts, await resolvedPath(directory)));
    return stale && `${directory} is on ${system.name}: ${stale.reason}; ${stale.fix}`;
  }
  const canConvert = !isWindows() && (await systems.suitsLog(directory));
  const fix = canConvert ? systems.conversionAdvice(system) : "move it to a local disk";
  return `${systems.whyUnreliableForSqlite(directory, system)}, so a key could be held twice; ${fix}`;
}
