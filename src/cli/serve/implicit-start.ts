/**
 * `lockd` and `lockd -v` serve a configured store, because start scripts rely on that. At a
 * terminal the user may have wanted help or the version instead.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { plainText, spanText } from "../../platform/text.ts";
import type { StoreUrl } from "../../storage/store-url.ts";
import { note } from "../output/output.ts";

/** Time to read the notice and press Ctrl-C. */
const sharedLogWaitMs = 10_000;

/** Says what happens, and waits before a shared log is taken. @throws invalid_store */
export async function noteImplicitStart(storeUrl: string, signal: AbortSignal): Promise<void> {
  const { parseStoreUrl, storeLabel } = await import("../../storage/store-url.ts");
  const url = parseStoreUrl(storeUrl);
  note(plainText(`note: without a command, lockd starts a server on ${storeLabel(storeUrl)}`));
  note("note: press Ctrl-C to stop it; see lockd --help and lockd --version");
  // The server itself reports a directory that cannot be inspected.
  if (!(await isServedAsLog(url, storeUrl).catch(() => true))) return;
  const why = "other machines can then use this store only through this server";
  note(`note: waiting ${spanText(sharedLogWaitMs)}, because ${why}; lockd serve starts at once`);
  // Only this timer keeps the process alive. The caller checks for an abort.
  await sleep(sharedLogWaitMs, undefined, { signal }).catch(() => {});
}

async function isServedAsLog(url: StoreUrl, text: string): Promise<boolean> {
  const { locationOf, wantsConversion } = await import("../../storage/store-location.ts");
  if ((await locationOf(text)).kind === "log") return true;
  return url.kind === "disk" && (await wantsConversion(url));
}
