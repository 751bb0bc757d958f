/** The stored settings of a namespace. Format 2 is that of an exact one, 3 has a retention. */
import type { FallbackEngine, QueryEngine } from "../../api/queries.ts";
import { StoreFailure } from "../../ports/store.ts";
import type { Codec } from "../records/record-kind.ts";

export interface StoredConfig {
  /** The engines are absent only from format 2 on; the defaults then apply. */
  readonly preferredEngine?: QueryEngine | undefined;
  readonly fallbackEngine?: FallbackEngine | undefined;
  readonly keys?: "exact" | undefined;
  readonly retentionSeconds?: number | undefined;
  /** The id of the write that stored it; never reused. */
  readonly etag: string;
}

export const configPrefix = "n/";

export function configName(namespace: string): string {
  return configPrefix + namespace;
}

export const configCodec: Codec<StoredConfig> = {
  encode({ keys, ...config }) {
    const head = config.retentionSeconds === undefined ? { v: keys ? 2 : 1 } : { v: 3, keys };
    return Buffer.from(JSON.stringify({ ...head, ...config }));
  },

  /** @throws StoreFailure "corrupt", also for a version that this lockd does not know */
  decode(name, bytes) {
    let stored: Partial<StoredConfig & { readonly v: unknown }>;
    try {
      stored = JSON.parse(Buffer.from(bytes).toString()) as typeof stored;
    } catch (cause) {
      throw new StoreFailure("corrupt", `${name}: not a namespace configuration`, { cause });
    }
    const { v, preferredEngine, fallbackEngine, retentionSeconds, etag } = stored;
    if (v !== 1 && v !== 2 && v !== 3) {
      throw new StoreFailure("corrupt", `${name}: format ${String(v)} is unknown to this lockd`);
    }
    const hasDefaults = v !== 1 && (preferredEngine ?? fallbackEngine) === undefined;
    const isKnown = hasDefaults || (isEngine(preferredEngine) && isFallback(fallbackEngine));
    const hasRetention = Number.isInteger(retentionSeconds) && Number(retentionSeconds) > 0;
    if (!isKnown || typeof etag !== "string" || hasRetention !== (v === 3)) {
      throw new StoreFailure("corrupt", `${name}: fields are missing or unknown`);
    }
    const keys = v === 2 || (v === 3 && stored.keys === "exact") ? "exact" : undefined;
    const value = { preferredEngine, fallbackEngine, keys, retentionSeconds, etag } as const;
    return { value, writeId: etag };
  },
};

export function isEngine(word: unknown): word is QueryEngine {
  return word === "index" || word === "scan";
}

export function isFallback(word: unknown): word is FallbackEngine {
  return word === "scan" || word === "none";
}
