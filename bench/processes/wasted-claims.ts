/**
 * Counts wasted claims from outside the product, by wrapping the engine's `deliverTo` while the
 * library is loaded. Each candidate that a worker tries in vain ends there, also one that was to be
 * leased by the write of an ack. The benchmark's jobs have no delay, group or expiry, so the only
 * obstacle is that another process has the job, or has finished it.
 */
import { subscribe } from "node:diagnostics_channel";
import { registerHooks } from "node:module";

export interface Claims {
  tried: number;
  wasted: number;
}

const channelName = "lockd.bench.claim";

/** The library is one file with the names of its sources, so this can be appended to it. */
const wrapper = `
if (typeof deliverTo === "function") {
  const claims = process.getBuiltinModule("node:diagnostics_channel").channel("${channelName}");
  const unwrapped = deliverTo;
  deliverTo = async (...words) => {
    const result = await unwrapped(...words);
    claims.publish(result);
    return result;
  };
}`;

/** Call this before the library is imported. Nothing is `tried` in a build without the function. */
export function countClaims(libraryUrl: string): Claims {
  const claims: Claims = { tried: 0, wasted: 0 };
  subscribe(channelName, (result) => {
    claims.tried += 1;
    if ("kind" in (result as object)) claims.wasted += 1;
  });
  registerHooks({
    load: (url, context, nextLoad) => {
      const loaded = nextLoad(url, context);
      return url === libraryUrl ? { ...loaded, source: `${loaded.source}${wrapper}` } : loaded;
    },
  });
  return claims;
}
