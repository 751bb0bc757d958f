/**
 * The highest token and version that a deleted key of a namespace has had. A key without a record
 * starts above both, so neither repeats.
 *
 * The write that deletes a record raises the floors, and the write that creates one depends on
 * them. So a process that looked at the floors before a deletion cannot create the key after it.
 */
import { isQueueKey } from "../../api/names.ts";
import type { NamedObject } from "../../ports/store.ts";
import { put, type View, type Write } from "../records/decision.ts";
import { jsonCodec } from "../records/envelope.ts";
import { RecordKind, type Ref } from "../records/record-kind.ts";
import {
  absentRecord,
  type KeyRecord,
  keyOfRecordName,
  namespaceOfRecord,
  recordPrefix,
} from "./key-record.ts";
import { keyCodec } from "./record-codec.ts";

/** The names of the fields are part of the stored format. */
interface Floors {
  readonly token: number;
  readonly version: number;
}

export const floorsPrefix = "f/";

export const floorsCodec = jsonCodec<Floors>({ letter: "H", noun: "record of floors" });

export class KeyFloors {
  readonly #kind = new RecordKind(floorsCodec, { bytesMax: 0, isPermanent: true });

  /** What a transition starts from if the key has no record. Its version is 0 until a commit. */
  firstRecord(view: View, name: string): KeyRecord {
    // No retention deletes the state of a message.
    if (isQueueKey(keyOfRecordName(name))) return absentRecord;
    return absentAbove(view.assume(this.#ref(namespaceOfRecord(name))));
  }

  /** As `firstRecord`, for a decision without a write, which would not notice stale floors. */
  readFirstRecord(view: View, name: string): KeyRecord {
    return absentAbove(view.read({ ...this.#ref(namespaceOfRecord(name)), isUnlocked: true }));
  }

  /** For the batch that deletes these records; empty if the floors are high enough. */
  raised(view: View, namespace: string, deleted: readonly KeyRecord[]): readonly Write[] {
    const ref = this.#ref(namespace);
    const floors = view.read(ref) ?? { token: 0, version: 0 };
    const token = Math.max(floors.token, ...deleted.map((record) => record.fencingToken));
    const version = Math.max(floors.version, ...deleted.map((record) => record.version));
    return token > floors.token || version > floors.version ? [put(ref, { token, version })] : [];
  }

  #ref(namespace: string): Ref<Floors> {
    return { kind: this.#kind, name: floorsPrefix + namespace };
  }
}

function absentAbove(floors: Floors | undefined): KeyRecord {
  if (floors === undefined) return absentRecord;
  return { ...absentRecord, tokenFloor: floors.token, versionFloor: floors.version };
}

/**
 * The highest token or version of a key, or of the floors of a namespace; else 0.
 * @throws StoreFailure "corrupt"
 */
export function highestNumberIn({ name, bytes }: Pick<NamedObject, "name" | "bytes">): number {
  if (name.startsWith(floorsPrefix)) {
    const { token, version } = floorsCodec.decode(name, bytes).value;
    return Math.max(token, version);
  }
  if (!name.startsWith(recordPrefix)) return 0;
  const { fencingToken, version, staged } = keyCodec.decode(name, bytes).value;
  return Math.max(fencingToken, staged?.version ?? version);
}
