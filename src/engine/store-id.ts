/**
 * The id by which programs tell stores apart. The backend hash cannot do that, because directories
 * with the same path on two machines share it, nor can a voter's `storeId`, which changes when its
 * island joins or leaves a cluster. A backup leaves the id out: a restored copy is another store.
 */
import type { Random } from "../ports/random.ts";
import { put } from "./records/decision.ts";
import { jsonCodec } from "./records/envelope.ts";
import { RecordKind } from "./records/record-kind.ts";
import type { Records } from "./records/records.ts";

const codec = jsonCodec<{ readonly storeId: string }>({ letter: "U", noun: "store id" });

/** The first call chooses the id. @throws store errors */
export function storeIdOf(records: Records, random: Random): Promise<{ readonly storeId: string }> {
  const kind = new RecordKind(codec, { bytesMax: 0, isPermanent: false });
  const ref = { kind, name: ".lockd/store-id" };
  return records.change((view) => {
    const stored = view.read(ref);
    if (stored !== undefined) return { kind: "keep", result: { storeId: stored.storeId } };
    const result = { storeId: random.uuid() };
    return { kind: "write", writes: [put(ref, result)], result };
  });
}
