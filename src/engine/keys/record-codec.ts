/**
 * Bytes of a key record, format 1, in the common envelope (`../records/envelope.ts`):
 *
 *     8  header length (u32 LE)
 *    12  header: compact JSON, then the inline bytes of the committed and of the staged state
 */

import { strict as assert } from "node:assert";
import { StoreFailure } from "../../ports/store.ts";
import { checkEnvelope, newRecord, writeEnvelope } from "../records/envelope.ts";
import type { Codec } from "../records/record-kind.ts";
import { ceilToSecond, toSeconds, toSecondsUp } from "../time/seconds.ts";
import {
  type AttachmentEntry,
  type KeyRecord,
  type Lease,
  noAttachments,
  type StagedAttachments,
  type StagedChanges,
  type StoredState,
} from "./key-record.ts";
import { shiftLeaseTimes } from "./leases/lease-rules.ts";

const headerAt = 12;
const envelope = { letter: "K", noun: "record", bytesMin: headerAt };

/** [etag, size, object name or 0 when inline] */
type StateHeader = [string, number, string | 0];

/** Times are in Unix seconds. */
interface Header extends AttachmentHeader {
  /** write id */
  w: string;
  /** version, fencing token, updated at */
  n: [number, number, number];
  s?: StateHeader;
  /** query hidden */
  h?: boolean;
  /** id, owner, txn, explicit, token, acquired at, expires at, shared */
  l?: [string, string, string, 0 | 1, number, number, number, 1?];
  /** milliseconds by which an exact lease ends before the second in `l` */
  m?: number;
  /** txn, version, removed, query hidden, state */
  g?: [string, number, 0 | 1, boolean | null, StateHeader | null];
  /** the number of staged changes */
  gn?: number;
  /** binding: key hash, request hash, lease id, until */
  i?: [string, string, string, number];
  /** lease id, version, etag, bytes */
  c?: [string, number, string, number];
  /** lost leases */
  d?: string[];
  /** version floor, until the first commit */
  f?: number;
  /** skipped versions: after, up to */
  j?: [number, number];
}

function inlineBytes(state: StoredState | undefined): Uint8Array | undefined {
  return state?.location.kind === "inline" ? state.location.bytes : undefined;
}

/**
 * The header's JSON, built by hand because that is twice as fast as `JSON.stringify`. Ids and etags
 * need no escaping; strings chosen by callers are quoted properly.
 */
function headerText(record: KeyRecord, writeId: string): string {
  const { state, attachments, lease, staged, lastCommit, binding, lostLeases } = record;
  let text =
    `{"w":"${writeId}",` +
    `"n":[${record.version},${record.fencingToken},${toSeconds(record.updatedAtMs)}]`;
  if (state !== undefined) text += `,"s":${stateText(state)}`;
  if (record.queryHidden !== undefined) text += `,"h":${record.queryHidden}`;
  if (lease !== undefined) {
    text +=
      `,"l":["${lease.id}",${JSON.stringify(lease.owner)},"${lease.txnId}",` +
      `${lease.explicit ? 1 : 0},${lease.fencingToken},` +
      `${toSeconds(lease.acquiredAtMs)},${toSecondsUp(lease.expiresAtMs)}` +
      `${lease.shared ? ",1" : ""}]`;
    if (lease.precisionMs === 1) {
      text += `,"m":${ceilToSecond(lease.expiresAtMs) - lease.expiresAtMs}`;
    }
  }
  if (staged !== undefined) {
    text +=
      `,"g":["${staged.txnId}",${staged.version},${staged.removed ? 1 : 0},` +
      `${staged.queryHidden ?? null},` +
      `${staged.state === undefined ? null : stateText(staged.state)}]`;
    if (staged.count !== undefined) text += `,"gn":${staged.count}`;
  }
  if (lastCommit !== undefined) {
    const { leaseId, version, etag, bytes } = lastCommit;
    text += `,"c":["${leaseId}",${version},"${etag}",${bytes}]`;
  }
  if (binding !== undefined) {
    const { keyHash, requestHash, leaseId, untilMs } = binding;
    text += `,"i":["${keyHash}","${requestHash}","${leaseId}",${toSeconds(untilMs)}]`;
  }
  if (lostLeases !== undefined) text += `,"d":${JSON.stringify(lostLeases)}`;
  if (record.versionFloor && record.version === 0) text += `,"f":${record.versionFloor}`;
  if (record.skipped) text += `,"j":[${record.skipped.after},${record.skipped.upTo}]`;
  text += attachmentText(attachments, staged?.attachments);
  return `${text}}`;
}

function stateText({ etag, size, location }: StoredState): string {
  return `["${etag}",${size},${location.kind === "object" ? JSON.stringify(location.name) : 0}]`;
}

/** The bytes of a record; `writeId` must be unique, so that no two writes are alike. */
export function encodeRecord(record: KeyRecord, writeId: string): Uint8Array {
  const header = headerText(record, writeId);
  const state = inlineBytes(record.state);
  const staged = inlineBytes(record.staged?.state);
  const headerLength = Buffer.byteLength(header);
  const length =
    headerAt + headerLength + (state === undefined ? 0 : state.length) + (staged?.length ?? 0);
  const bytes = newRecord(length);
  bytes.writeUInt32LE(headerLength, 8);
  bytes.write(header, headerAt, "utf8");
  let at = headerAt + headerLength;
  if (state !== undefined) {
    bytes.set(state, at);
    at += state.length;
  }
  if (staged !== undefined) bytes.set(staged, at);
  return writeEnvelope(envelope, bytes);
}

/**
 * The record in `bytes`; `name` is for the message.
 * @throws StoreFailure "corrupt"
 */
export function decodeRecord(
  name: string,
  stored: Uint8Array,
): { readonly writeId: string; readonly record: KeyRecord } {
  const { text, bytes, inlineAt } = openRecord(name, stored);
  const header = JSON.parse(text) as Header;
  const record = recordOf(header, bytes.subarray(inlineAt));
  if (!isConsistent(record)) throw new StoreFailure("corrupt", `${name}: fields contradict`);
  return { writeId: header.w, record };
}

export const keyCodec: Codec<KeyRecord> = {
  encode: encodeRecord,
  decode(name, bytes) {
    const { record: value, writeId } = decodeRecord(name, bytes);
    return { value, writeId };
  },
  shiftTimes: shiftLeaseTimes,
};

/** The beginning of a header as {@link headerText} writes it, with an inline state. */
const usualHeaderPattern = /^\{"w":"[^"]*","n":\[(\d+),\d+,\d+\],"s":\["([^"]*)",(\d+),0\]/;

/**
 * What queries see of a key: its committed state, unless it has none or is hidden. A scan calls
 * this for every record of a namespace, so it copies nothing and parses only the start of a typical
 * header.
 * @throws StoreFailure "corrupt"
 */
export function publishedState(
  name: string,
  stored: Uint8Array,
): { readonly version: number; readonly state: StoredState } | undefined {
  const { text, bytes, inlineAt } = openRecord(name, stored);
  const usual = text.includes('"h":') ? null : usualHeaderPattern.exec(text);
  const { n, s, h }: Pick<Header, "n" | "s" | "h"> =
    usual === null
      ? JSON.parse(text)
      : { n: [Number(usual[1]), 0, 0], s: [usual[2] ?? "", Number(usual[3]), 0] };
  const [version] = n;
  if (h === true || version === 0 || s === undefined) return undefined;
  const [etag, size, object] = s;
  if (object === 0 && inlineAt + size > bytes.length) {
    throw new StoreFailure("corrupt", `${name}: fields contradict`);
  }
  const location: StoredState["location"] =
    object === 0
      ? { kind: "inline", bytes: bytes.subarray(inlineAt, inlineAt + size) }
      : { kind: "object", name: object };
  return { version, state: { etag, size, location } };
}

/** Verifies the envelope and finds the header's JSON and the start of the inline bytes. */
function openRecord(
  name: string,
  stored: Uint8Array,
): { readonly text: string; readonly bytes: Buffer; readonly inlineAt: number } {
  const bytes = checkEnvelope(name, envelope, stored);
  const headerEnd = headerAt + bytes.readUInt32LE(8);
  if (headerEnd > bytes.length) throw new StoreFailure("corrupt", `${name}: header too long`);
  return { text: bytes.toString("utf8", headerAt, headerEnd), bytes, inlineAt: headerEnd };
}

function recordOf(header: Header, inline: Buffer): KeyRecord {
  const { s, l, c, i } = header;
  const state = s && storedState(s, inline, 0);
  const stagedAt = state?.location.kind === "inline" ? state.size : 0;
  return {
    version: header.n[0],
    fencingToken: header.n[1],
    updatedAtMs: header.n[2] * 1000,
    state,
    queryHidden: header.h,
    attachments: committedAttachments(header),
    lease: l && leaseOf(l, header.m),
    staged: stagedOf(header, inline, stagedAt),
    lastCommit: c && { leaseId: c[0], version: c[1], etag: c[2], bytes: c[3] },
    binding: i && { keyHash: i[0], requestHash: i[1], leaseId: i[2], untilMs: i[3] * 1000 },
    ...(header.d === undefined ? {} : { lostLeases: header.d }),
    ...(header.f === undefined ? {} : { versionFloor: header.f }),
    ...(header.j === undefined ? {} : { skipped: { after: header.j[0], upTo: header.j[1] } }),
  };
}

function storedState(header: StateHeader, inline: Buffer, at: number): StoredState {
  const [etag, size, object] = header;
  if (object !== 0) return { etag, size, location: { kind: "object", name: object } };
  // Copy: a view would keep the whole record's buffer alive as long as the state.
  const bytes = Uint8Array.prototype.slice.call(inline, at, at + size);
  return { etag, size, location: { kind: "inline", bytes } };
}

function leaseOf(fields: NonNullable<Header["l"]>, earlierMs: number | undefined): Lease {
  const [id, owner, txnId, explicit, fencingToken, acquiredAtUnix, expiresAtUnix] = fields;
  return {
    id,
    owner,
    txnId,
    explicit: explicit === 1,
    fencingToken,
    acquiredAtMs: acquiredAtUnix * 1000,
    expiresAtMs: expiresAtUnix * 1000 - (earlierMs ?? 0),
    precisionMs: earlierMs === undefined ? 1000 : 1,
    ...(fields[7] === 1 ? { shared: true } : {}),
  };
}

function stagedOf(header: Header, inline: Buffer, at: number): StagedChanges | undefined {
  if (header.g === undefined) return undefined;
  const [txnId, version, removed, queryHidden, state] = header.g;
  return {
    txnId,
    version,
    removed: removed === 1,
    queryHidden: queryHidden ?? undefined,
    state: state === null ? undefined : storedState(state, inline, at),
    attachments: stagedAttachments(header),
    ...(header.gn === undefined ? {} : { count: header.gn }),
  };
}

/** The invariants of a record, checked again when it comes back from the store. */
function isConsistent(record: KeyRecord): boolean {
  const { lease, staged, state } = record;
  if (!(record.fencingToken >= 1) || !(record.version >= 0)) return false;
  if (lease !== undefined && lease.fencingToken !== record.fencingToken) return false;
  if (staged !== undefined && staged.version <= record.version) return false;
  if (state?.location.kind === "inline" && state.location.bytes.length !== state.size) return false;
  return isConsistentList(record.attachments, staged?.attachments);
}

/** [id, name, size, sha256, content type, created, updated, last part of the object's name] */
type EntryHeader = [string, string, number, string, string, number, number, string];

/**
 * The header's fields for attachments; a record without attachments has none of them. Payloads are
 * objects named after the key, so only the last part of each name is written. A list of a thousand
 * then stays at a few hundred kilobytes.
 */
interface AttachmentHeader {
  /** committed */
  a?: EntryHeader[];
  /** staged: cleared, deleted names, upserts */
  ga?: [0 | 1, string[], EntryHeader[]];
  /** the common prefix of the payloads' object names */
  p?: string;
}

/** The fields as JSON text, each with a comma in front; nothing when there are none. */
function attachmentText(
  committed: readonly AttachmentEntry[],
  staged: StagedAttachments | undefined,
): string {
  if (committed.length === 0 && staged === undefined) return "";
  assert(isConsistentList(committed, staged), "an attachment comes or goes, and stands there once");
  const first = committed[0] ?? staged?.upserts[0];
  const prefix = first === undefined ? "" : prefixOf(first.object);
  const entries = (list: readonly AttachmentEntry[]): string =>
    JSON.stringify(list.map((entry) => entryHeader(entry, prefix)));
  let text = prefix === "" ? "" : `,"p":${JSON.stringify(prefix)}`;
  if (committed.length > 0) text += `,"a":${entries(committed)}`;
  if (staged !== undefined) {
    const { cleared, deleted, upserts } = staged;
    text += `,"ga":[${cleared ? 1 : 0},${JSON.stringify(deleted)},${entries(upserts)}]`;
  }
  return text;
}

function prefixOf(object: string): string {
  return object.slice(0, object.lastIndexOf("/") + 1);
}

function entryHeader(entry: AttachmentEntry, prefix: string): EntryHeader {
  const { id, name, size, sha256, contentType, createdAtUnix, updatedAtUnix, object } = entry;
  assert(object.startsWith(prefix), "payloads of a key are named after it");
  const unique = object.slice(prefix.length);
  return [id, name, size, sha256, contentType, createdAtUnix, updatedAtUnix, unique];
}

function committedAttachments(header: AttachmentHeader): readonly AttachmentEntry[] {
  return header.a === undefined ? noAttachments : entriesOf(header.a, header);
}

export function stagedAttachments(header: AttachmentHeader): StagedAttachments | undefined {
  if (header.ga === undefined) return undefined;
  const [cleared, deleted, upserts] = header.ga;
  return { cleared: cleared === 1, deleted, upserts: entriesOf(upserts, header) };
}

function entriesOf(list: readonly EntryHeader[], { p = "" }: AttachmentHeader): AttachmentEntry[] {
  return list.map(
    ([id, name, size, sha256, contentType, createdAtUnix, updatedAtUnix, unique]) => ({
      id,
      name,
      size,
      sha256,
      contentType,
      createdAtUnix,
      updatedAtUnix,
      object: p + unique,
    }),
  );
}

/** True if names are unique in each list and none is staged as both upserted and deleted. */
function isConsistentList(
  committed: readonly AttachmentEntry[],
  staged: StagedAttachments | undefined,
): boolean {
  if (!haveUniqueNames(committed)) return false;
  if (staged === undefined) return true;
  const going = new Set(staged.deleted);
  return haveUniqueNames(staged.upserts) && !staged.upserts.some(({ name }) => going.has(name));
}

function haveUniqueNames(entries: readonly AttachmentEntry[]): boolean {
  return entries.length < 2 || new Set(entries.map(({ name }) => name)).size === entries.length;
}
