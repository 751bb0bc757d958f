/** The stored settings of a namespace. Format 2 is that of an exact namespace. */
import type { FallbackEngine, QueryEngine } from "../../api/queries.ts";
import { StoreFailure } from "../ports/store.ts";
import type { Codec } from "../records/record-kind.ts";

export interface StoredConfig {
  /** The engines are absent only in format 2; the defaults then apply. */
  readonly preferredEngine?: QueryEngine | undefined;
  readonly fallbackEngine?: FallbackEngine | undefined;
  readonly keys?: "exact" | undefined;
  /** The id of the write that stored it; never reused. */
  readonly etag: string;
}

export const configPrefix = "n/";

export function configName(namespace: string): string {
  return configPrefix + namespace;
}

export const configCodec: Codec<StoredConfig> = {
  encode: ({ keys, ...config }) => Buffer.from(JSON.stringify({ v: keys ? 2 : 1, ...config })),

  /** @throws StoreFailure "corrupt", also for a version that this lockd does not know */
  decode(name, bytes) {
    let stored: Partial<StoredConfig & { readonly v: unknown }>;
    try {
      stored = JSON.parse(Buffer.from(bytes).toString()) as typeof stored;
    } catch (cause) {
      throw new StoreFailure("corrupt", `${name}: not a namespace configuration`, { cause });
    }
    const { v, preferredEngine, fallbackEngine, etag } = stored;
    if (v !== 1 && v !== 2) {
      throw new StoreFailure("corrupt", `${name}: format ${String(v)} is unknown to this lockd`);
    }
    const hasDefaults = v === 2 && (preferredEngine ?? fallbackEngine) === undefined;
    const isKnown = hasDefaults || (isEngine(preferredEngine) && isFallback(fallbackEngine));
    if (!isKnown || typeof etag !== "string") {
      throw new StoreFailure("corrupt", `${name}: fields are missing or unknown`);
    }
    const keys = v === 2 ? "exact" : undefined;
    return { value: { preferredEngine, fallbackEngine, keys, etag }, writeId: etag };
  },
};

export function isEngine(word: unknown): word is QueryEngine {
  return word === "index" || word === "scan";
}

export function isFallback(word: unknown): word is FallbackEngine {
  return word === "scan" || word === "none";
}
