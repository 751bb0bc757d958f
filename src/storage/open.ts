import { hash } from "node:crypto";
import { failure } from "../api/errors.ts";
import type { Random } from "../engine/ports/random.ts";
import type { Store } from "../engine/ports/store.ts";
import { parseStoreUrl } from "./store-url.ts";

/**
 * How a disk store is used: `shared` by several short-lived processes, or `exclusive` by one server
 * that owns it. A memory store is always exclusive.
 */
export type Gear = "shared" | "exclusive";

export interface OpenStoreOptions {
  readonly gear: Gear;
  /** Called with a stable event name for what an operator should know (copied directory, ...). */
  readonly onNotice?: (event: string, fields: Readonly<Record<string, string | number>>) => void;
}

/**
 * Opens the store of a URL, creating it when it does not exist. Each adapter is loaded when used.
 * @throws invalid_store, store_unusable, store_owned, store_version_unknown
 */
export async function openStore(url: string, options: OpenStoreOptions): Promise<Store> {
  const parsed = parseStoreUrl(url);
  if (parsed.kind === "memory") {
    const { MemoryStore } = await import("./memory/memory-store.ts");
    return new MemoryStore();
  }
  const { openDiskStore } = await import("./disk/open-disk-store.ts").catch(databaseMissing);
  return openDiskStore({ directory: parsed.directory, ...options });
}

/** better-sqlite3 has native code, which bundlers leave out. @throws store_unusable */
function databaseMissing(cause: unknown): never {
  const reason = cause instanceof Error ? cause.message : String(cause);
  const advice = "install it beside the program, and let a bundler leave it out (external)";
  throw failure("store_unusable", `better-sqlite3 cannot be loaded: ${reason}; ${advice}`, {
    cause,
  });
}

/** The object that holds the store's backend hash. */
export const backendIdName = ".lockd/backend-id";

/**
 * The backend hash, which identifies an island: the servers that share one store. It is derived
 * from the path at first and then kept in the store, so that it survives moving the directory.
 * If the hash cannot be saved, this calls `onNotice` instead of failing.
 */
export async function backendHash(
  options: Pick<OpenStoreOptions, "onNotice"> & {
    readonly store: Store;
    readonly storeUrl: string;
    readonly random: Random;
  },
): Promise<string> {
  const { store, random, onNotice } = options;
  const url = parseStoreUrl(options.storeUrl);
  const place = url.kind === "disk" ? hash("sha256", `disk|${url.directory}`) : undefined;
  const proposal = place ?? random.uuid();
  try {
    return (await storedHash(store)) ?? (await keepHash(store, proposal));
  } catch (error) {
    onNotice?.("backend.hash.unkept", { hash: proposal, error: String(error) });
    return place ?? "";
  }
}

/** If two processes open an empty store at once, the second adopts the first one's hash. */
async function keepHash(store: Store, proposal: string): Promise<string> {
  const put = { kind: "put", name: backendIdName, bytes: Buffer.from(proposal) } as const;
  const { kind } = await store.apply([{ ...put, when: { kind: "absent" } }]);
  if (kind === "applied") return proposal;
  // Another process was first, or the outcome is unknown: use whatever is stored now.
  const found = await storedHash(store);
  if (found === undefined) throw new Error("the name of the island could not be written");
  return found;
}

async function storedHash(store: Store): Promise<string | undefined> {
  const stored = await store.get(backendIdName);
  return (
    Buffer.from(stored?.bytes ?? [])
      .toString("utf8")
      .trim() || undefined
  );
}
