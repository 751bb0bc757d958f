/** The kinds of store that an island or a witness can have. A missing service is an error. */
import type { TestContext } from "vitest";
import { type SharedStore, sharedStores } from "../../support/shared-stores.ts";

const neverSkips = {
  skip(why: string): never {
    throw new Error(why);
  },
} as Pick<TestContext, "skip">;

/** Each makes a new store; those in the file system use `directory`. */
export const storeKinds = {
  memory: async () => ({ url: "mem://", env: {} }),
  disk: async (directory) => ({ url: `disk://${directory}`, env: {} }),
  "shared directory": async (directory) => ({ url: `disk://${directory}?shared=1`, env: {} }),
  MinIO: () => sharedStores["MinIO as s3://"](neverSkips),
  Azurite: () => sharedStores["Azurite with a key"](neverSkips),
  PostgreSQL: () => sharedStores.PostgreSQL(neverSkips),
} satisfies Record<string, (directory: string) => Promise<SharedStore>>;

export type StoreKind = keyof typeof storeKinds;
