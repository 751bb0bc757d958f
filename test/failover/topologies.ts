/** The columns of the matrix. */
import type { TopologyName } from "../rotation/steps.ts";
import type { ClusterOptions } from "./harness/cluster.ts";
import type { StoreKind } from "./harness/stores.ts";

export interface Topology
  extends Pick<ClusterOptions, "islands" | "witness" | "mount" | "launcherOf" | "env"> {
  /** For the scenario of concurrent transactions: how many rounds, and how many in each. */
  readonly load?: { readonly rounds: number; readonly width: number };
}

const islands = (stores: readonly StoreKind[], servers: number) =>
  stores.map((store) => ({ store, servers }));

/** Two islands with a standby each, and a witness, all on one kind of store. */
const pair = (store: StoreKind): Topology => ({
  islands: islands([store, store], 2),
  witness: store,
});

export const topologies = {
  memory: { islands: islands(["memory", "memory", "memory"], 1) },
  disk: pair("disk"),
  directory: pair("shared directory"),
  minio: pair("MinIO"),
  azurite: pair("Azurite"),
  mixed: { islands: islands(["disk", "MinIO", "Azurite", "memory"], 1), witness: "disk" },
  "3x3": { islands: islands(["disk", "disk", "disk"], 3) },
  "5x2": {
    // Two processes cannot share a store in memory, so PostgreSQL is the fifth kind.
    islands: islands(["disk", "shared directory", "MinIO", "Azurite", "PostgreSQL"], 2),
    load: { rounds: 10, width: 32 },
  },
} satisfies Record<TopologyName, Topology>;
