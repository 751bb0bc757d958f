import { type LogUrl, parseStoreUrl } from "./store-url.ts";

/** What kind of store a URL stands for. */
export type StorePlace =
  | { readonly kind: "memory" }
  | { readonly kind: "sqlite"; readonly directory: string }
  | { readonly kind: "log"; readonly url: LogUrl };

/** @throws invalid_store */
export async function placeOf(text: string): Promise<StorePlace> {
  const url = parseStoreUrl(text);
  if (url.kind === "memory") return url;
  if (url.kind === "disk") return { kind: "sqlite", directory: url.directory };
  return { kind: "log", url };
}
