/**
 * Names a store by its address, for the rows that a program writes before it has learned the
 * store's id, because lockd is down at its start.
 */
import { hostname } from "node:os";
import type { StorePlace } from "../../../../client/calls/client-options.ts";
import { parseEndpoints } from "../../../../client/transports/http/endpoints.ts";
import { parseStoreUrl, storeLabel } from "../../../../storage/store-url.ts";

const loopback = /^(localhost|127\.[\d.]+|\[::1\])(?=[:/]|$)/;

/** They hold no password, and are ASCII. Empty for a store that no other program can reach. */
export function addressesOf(place: StorePlace | undefined): readonly string[] {
  return textsOf(place).map((text) => `at ${encodeURI(text.toWellFormed())}`);
}

/** An address that means another store on each machine includes the machine's name. */
function textsOf(place: StorePlace | undefined): readonly string[] {
  if (place === undefined) return [];
  if ("store" in place) {
    const url = parseStoreUrl(place.store);
    if (url.kind === "memory") return [];
    return [url.kind === "disk" ? `${hostname()}:${url.directory}` : storeLabel(place.store)];
  }
  const texts = parseEndpoints(place.endpoints).map(({ url, socketPath }) =>
    socketPath === undefined
      ? url.replace(/^\w+:\/\//, "").replace(loopback, () => `localhost@${hostname()}`)
      : `${hostname()}:${socketPath}`,
  );
  return texts.sort();
}
