/**
 * Persists the member list, the registry and the highest term in the store that this server owns.
 * Leases stay in memory, and a record is written only when its value changes, because every write
 * to a bucket costs money.
 */
import type { Registry } from "../../../../api/cluster.ts";
import { failure } from "../../../../api/errors.ts";
import { put } from "../../../../engine/records/decision.ts";
import { jsonCodec } from "../../../../engine/records/envelope.ts";
import { RecordKind, type Ref } from "../../../../engine/records/record-kind.ts";
import type { ActiveIsland } from "../../ports/peers.ts";

export interface Member {
  readonly identity: string;
  readonly endpoint: string;
}

export interface ClusterRecords {
  /** The other servers, sorted by identity. */
  readonly members: readonly Member[];
  readonly registry: Registry;
  /** The highest term in which any server is known to have led. */
  readonly term: number;
}

type Name = keyof ClusterRecords;

const nothing: ClusterRecords = {
  members: [],
  registry: { backends: [], updatedAtMs: undefined },
  term: 0,
};

const codec = jsonCodec<ClusterRecords[Name]>({ letter: "C", noun: "cluster record" });

/** The store while this server owns it. A new engine gets a new cache. */
export class OwnedStore {
  readonly island: ActiveIsland;
  readonly #kind = new RecordKind(codec, { bytesMax: 4 * 1024 * 1024, isPermanent: true });

  constructor(island: ActiveIsland) {
    this.island = island;
  }

  /** Returns the result of `change`, and writes it if it differs. @throws store errors */
  change<Which extends Name>(
    name: Which,
    change: (stored: ClusterRecords[Which]) => ClusterRecords[Which] = (stored) => stored,
  ): Promise<ClusterRecords[Which]> {
    const ref: Ref<ClusterRecords[Name]> = { kind: this.#kind, name: `.lockd/tc/${name}` };
    return this.island.records.change<ClusterRecords[Which]>((view) => {
      const stored = (view.read(ref) ?? nothing[name]) as ClusterRecords[Which];
      const result = change(stored);
      if (JSON.stringify(result) === JSON.stringify(stored)) return { kind: "keep", result };
      return { kind: "write", writes: [put(ref, result)], result };
    });
  }
}

export class Ownership {
  /** Undefined on a standby. */
  store: OwnedStore | undefined;

  /** @throws store errors, node_passive */
  async raiseTerm(term: number): Promise<void> {
    if (this.store === undefined) throw failure("node_passive", "this server owns no store");
    await this.store.change("term", (stored) => Math.max(stored, term));
  }
}
