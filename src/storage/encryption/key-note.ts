/** What an encrypted store says about itself, in plaintext. */
import { randomUUID } from "node:crypto";
import { crc32 } from "node:zlib";
import { failure } from "../../api/errors.ts";

const formatVersion = 1;

export interface KeyNote {
  /** Random; the store's keys are derived with it, so nothing of another store decrypts here. */
  readonly salt: string;
  /** Every root key that something in the store may depend on; the first encrypts what is new. */
  readonly keyIds: readonly string[];
  /** True while the store may still hold plaintext; only `lockd encrypt` opens it then. */
  readonly isConverting: boolean;
  /** True if unused space may hold old data under a key that is no longer listed. */
  readonly hasOldData: boolean;
}

export function newKeyNote(
  keyId: string,
  { isConverting }: Pick<KeyNote, "isConverting">,
): KeyNote {
  return { salt: randomUUID(), keyIds: [keyId], isConverting, hasOldData: false };
}

/** The note once new data is encrypted with this key. */
export function withActiveKey(note: KeyNote, keyId: string): KeyNote {
  return { ...note, keyIds: [...new Set([keyId, ...note.keyIds])] };
}

/** The note once everything is encrypted with the active key. */
export function settled(note: KeyNote, { hasOldData }: Pick<KeyNote, "hasOldData">): KeyNote {
  return { ...note, keyIds: note.keyIds.slice(0, 1), isConverting: false, hasOldData };
}

/** With a checksum: under a damaged salt every record would look damaged instead. */
export function encodeKeyNote({ salt, keyIds, isConverting, hasOldData }: KeyNote): string {
  const members = { v: formatVersion, salt, keyIds, isConverting, hasOldData };
  return JSON.stringify({ ...members, crc: crc32(JSON.stringify(members)) });
}

/** @throws store_version_unknown, store_unusable */
export function decodeKeyNote(text: string, label: string): KeyNote {
  const { v, crc: _crc, ...note } = parsed(text);
  if (typeof v === "number" && v !== formatVersion) {
    const known = `this lockd knows format ${formatVersion}`;
    throw failure("store_version_unknown", `${label} is encrypted in format ${v}; ${known}`);
  }
  if (encodeKeyNote(note as unknown as KeyNote) === text) return note as unknown as KeyNote;
  const detail = `${label} is encrypted, and its note of keys is damaged; restore it from a backup`;
  throw failure("store_unusable", detail);
}

function parsed(text: string): Readonly<Record<string, unknown>> {
  try {
    return { ...JSON.parse(text) };
  } catch {
    return {};
  }
}
