/** Backups of one engine, streamed from a snapshot as fast as the consumer reads. */

import type { BackupRequest, Backups, RestoreResult } from "../../../api/backups.ts";
import { failure } from "../../../api/errors.ts";
import type { BodyIn, BodyOutStream, LockdCall } from "../../../api/lockd.ts";
import { normalizeNamespace } from "../../../api/names.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import { recordPrefix } from "../../../engine/keys/key-record.ts";
import { configName } from "../../../engine/keys/namespace-settings.ts";
import { oneChunk } from "../../../engine/keys/state/body-intake.ts";
import { keepPrefix, outcomePrefix } from "../../../engine/queues/kept-outcomes.ts";
import { deadLetterPrefix, messagePrefix, stateOwnerOf } from "../../../engine/queues/message.ts";
import { readStoredMark, unfinished } from "../../../engine/records/store-mark.ts";
import { clientsIn, clientsName } from "../../../engine/revocations/client-list.ts";
import { revokedName, serialsIn } from "../../../engine/revocations/revoked-serials.ts";
import { callStore, isDamage, scanPages, unlessDamaged } from "../../../engine/store-failure.ts";
import { decodeMarker, decodeTxn } from "../../../engine/transactions/txn-codec.ts";
import { markerPrefix, txnPrefix } from "../../../engine/transactions/txn-record.ts";
import type { SteppedClock } from "../../../ports/clock.ts";
import type { EnginePorts } from "../../../ports/engine-ports.ts";
import type { Pacer, ScanScheduler } from "../../../ports/scan-scheduler.ts";
import type { NamedObject, ObjectStream, Snapshot } from "../../../ports/store.ts";
import { type BackupHeader, encodeName, FrameWriter } from "./backup-format.ts";
import { isUndecided, kindOf, storedKinds, txnIn } from "./stored-kinds.ts";

/** Records read at once. Reading blocks other work: 2 ms with the largest inline states. */
const recordsPerPage = 50;

/** Replaces the store's content and drops all caches of it; supplied by the store's owner. */
export type RestoreStore = (
  source: AsyncIterable<Uint8Array>,
  call: LockdCall,
) => Promise<RestoreResult>;

interface BackupDependencies extends Pick<EnginePorts, "store" | "clock"> {
  readonly scans: ScanScheduler;
  readonly defaultNamespace: string;
  readonly backendHash: string;
  readonly version?: string | undefined;
  readonly restore?: RestoreStore | undefined;
  /** True if another island may decide a transaction of this store. @throws store errors */
  readonly hasOtherIslands: () => Promise<boolean>;
}

export class EngineBackups implements Backups {
  readonly #deps: BackupDependencies;

  constructor(deps: BackupDependencies) {
    this.#deps = deps;
  }

  async save({ namespaces = [] }: BackupRequest): Promise<BodyOutStream> {
    const { store, clock, defaultNamespace, version, backendHash } = this.#deps;
    const chosen = [...new Set(namespaces.map((one) => normalizeNamespace(one, defaultNamespace)))];
    const { mark, needs } = (await readStoredMark(store)) ?? {};
    if (mark?.isWhole === false) throw unfinished(store.label, mark);
    const snapshot = await callStore(() => store.snapshot());
    try {
      for (const namespace of chosen) await refuseEmpty(snapshot, namespace);
      const keyId = store.encryption?.keys.active.id;
      const cipher = keyId === undefined ? undefined : store.encryption?.backupCipher(keyId);
      const source = store.log === undefined ? withoutReadAhead(snapshot) : withReadAhead(snapshot);
      const stored = await callStore(() => store.get(revokedName));
      const revoked = unlessDamaged(() => serialsIn(stored?.bytes));
      const damaged = "damage" in revoked ? [revokedName] : [];
      const listed = chosen.length > 0 ? undefined : await callStore(() => store.get(clientsName));
      const clients = unlessDamaged(() => clientsIn(listed?.bytes));
      if ("damage" in clients) damaged.push(clientsName);
      const createdAtMs = clock.wallMs();
      // A step during the backup is already part of its age at the restore.
      const atSnapshot = { wallMs: () => createdAtMs, steps: clock.steps ?? [] };
      const pacer = this.#deps.scans.newPacer();
      const input = { snapshot, source, damaged, clock: atSnapshot, pacer };
      const bytes = writeBackup(input, new FrameWriter(cipher, needs !== undefined), {
        createdAtMs,
        ...(version === undefined ? {} : { lockd: version }),
        ...(keyId === undefined ? { encoding: "plain" } : { encoding: "encrypted", keyId }),
        ...(chosen.length === 0 ? {} : { namespaces: chosen }),
        island: backendHash,
        otherIslands: await this.#deps.hasOtherIslands(),
        keepsWindows: true,
        ...(needs === undefined ? {} : { needs }),
        tokenFloor: mark?.tokenFloor ?? 0,
        ...("value" in revoked && revoked.value.length > 0 && { revoked: revoked.value }),
        ...("value" in clients && clients.value.length > 0 && { clients: clients.value }),
      });
      return {
        async *[Symbol.asyncIterator]() {
          try {
            yield* bytes;
          } finally {
            await snapshot.close();
          }
        },
        close: () => snapshot.close(),
      };
    } catch (error) {
      await snapshot.close();
      throw error;
    }
  }

  restore(
    _request: Record<never, never>,
    body: BodyIn,
    call: LockdCall = {},
  ): Promise<RestoreResult> {
    const { restore } = this.#deps;
    if (restore === undefined) {
      return Promise.reject(failure("not_found", "this store cannot be restored into from here"));
    }
    return restore(body instanceof Uint8Array ? oneChunk(body) : body, call);
  }
}

function withoutReadAhead(snapshot: Snapshot): BackupSource {
  return { records: (all) => all, getStream: (name) => snapshot.getStream(name) };
}

interface BackupInput {
  readonly pacer: Pacer;
  readonly clock: SteppedClock;
  readonly snapshot: Snapshot;
  readonly source: BackupSource;
  readonly damaged: string[];
}

/** @throws not_found for a namespace that has nothing, store errors */
async function* writeBackup(
  { snapshot, source, damaged, clock, pacer }: BackupInput,
  frames: FrameWriter,
  header: BackupHeader,
): AsyncGenerator<Uint8Array> {
  const undecided: string[] = [];
  const counts = { keys: 0, messages: 0, deadLetters: 0, bodies: 0, bodyBytes: 0 };
  frames.add("H", Buffer.from(JSON.stringify(header)));
  for await (const object of source.records(chosen(snapshot, header.namespaces, pacer))) {
    const { name } = object;
    const kind = kindOf(name);
    const read = unlessDamaged(() => ({
      bodies: kind?.bodies(object) ?? [],
      bytes: kind?.saved(object, clock) ?? object.bytes,
    }));
    if ("damage" in read) {
      damaged.push(name);
      continue;
    }
    const txn = txnIn(object);
    if (txn !== undefined && isUndecided(txn, header)) undecided.push(txn.txnId);
    if (name.startsWith(messagePrefix)) counts.messages += 1;
    else if (name.startsWith(deadLetterPrefix)) counts.deadLetters += 1;
    else if (name.startsWith(recordPrefix) && stateOwnerOf(name) === undefined) counts.keys += 1;
    frames.add("R", encodeName(name), read.value.bytes);
    if (frames.isFull) yield frames.take();
    for (const bodyName of read.value.bodies) {
      try {
        const size = yield* writeBody(source, frames, bodyName);
        if (size === undefined) {
          damaged.push(bodyName);
          continue;
        }
        counts.bodies += 1;
        counts.bodyBytes += size;
      } catch (error) {
        if (!isDamage(error)) throw error;
        damaged.push(bodyName);
      }
    }
  }
  frames.end({ ...counts, damaged, undecided });
  yield frames.take();
}

/** @returns the body's size, undefined when it is absent @throws store errors */
async function* writeBody(
  source: BackupSource,
  frames: FrameWriter,
  name: string,
): AsyncGenerator<Uint8Array, number | undefined> {
  const found = await callStore(() => source.getStream(name));
  if (found === undefined) return undefined;
  const length = Buffer.alloc(8);
  length.writeBigUInt64LE(BigInt(found.size));
  frames.add("B", encodeName(name), length);
  try {
    for await (const chunk of found.body) {
      frames.add("C", chunk);
      if (frames.isFull) yield frames.take();
    }
  } catch (error) {
    frames.add("X");
    throw error;
  }
  return found.size;
}

async function* chosen(
  snapshot: Snapshot,
  namespaces: readonly string[] | undefined,
  pacer: Pacer,
): AsyncGenerator<NamedObject> {
  for (const { prefix } of storedKinds) {
    const isGlobal = prefix === txnPrefix || prefix === markerPrefix;
    // Scan namespaces one by one and filter: one's name may be a prefix of another's.
    const parts = isGlobal
      ? undefined
      : namespaces?.map((one) => ({ from: prefix + one, of: [one] }));
    for (const { from, of } of parts ?? [{ from: prefix, of: namespaces }]) {
      for await (const page of scanPages(snapshot, from, { limit: recordsPerPage }, pacer)) {
        for (const object of page) if (isWanted(object, of)) yield object;
      }
    }
  }
}

function isWanted(object: NamedObject, namespaces: readonly string[] | undefined): boolean {
  if (namespaces === undefined) return true;
  const { name, bytes } = object;
  const isTxn = name.startsWith(txnPrefix);
  if (!isTxn && !name.startsWith(markerPrefix)) {
    return namespaces.includes(name.split("/", 2)[1] ?? "");
  }
  const read = orUndefined(() => (isTxn ? decodeTxn : decodeMarker)(name, bytes).participants);
  // An unreadable one is wanted, so that the backup names it as damaged.
  return read?.some(({ namespace }) => namespaces.includes(namespace)) ?? true;
}

/** A misspelled namespace must not make an empty backup. @throws not_found, store errors */
async function refuseEmpty(snapshot: Snapshot, namespace: string): Promise<void> {
  for (const prefix of [recordPrefix, messagePrefix, deadLetterPrefix, keepPrefix, outcomePrefix]) {
    const page = { limit: 1 };
    const { objects } = await callStore(() => snapshot.scan(`${prefix}${namespace}/`, page));
    if (objects.length > 0) return;
  }
  const { objects } = await callStore(() => snapshot.scan(configName(namespace), { limit: 1 }));
  if (objects[0]?.name === configName(namespace)) return;
  throw failure("not_found", `there is no namespace ${namespace} here`);
}

/** Limits of the read-ahead. A larger body is read only when it is written to the backup. */
const recordsMax = 500;
const bodiesMax = 16;
const bodyBytesMax = 1024 * 1024;

interface BackupSource extends Pick<Snapshot, "getStream"> {
  /** Yields the same records. Request the bodies of each before taking the next. */
  records(all: AsyncIterable<NamedObject>): AsyncIterable<NamedObject>;
}

function withReadAhead(inner: Snapshot): BackupSource {
  const fetched = new Map<string, Promise<Buffer | undefined>>();
  const toFetch: string[] = [];

  async function fetchSmall(name: string): Promise<Buffer | undefined> {
    const found = await inner.getStream(name);
    try {
      if (found === undefined || found.size > bodyBytesMax) return undefined;
      return Buffer.concat(await Array.fromAsync(found.body, (chunk) => Buffer.from(chunk)));
    } finally {
      await found?.body.close();
    }
  }

  function fetchMore(): void {
    for (const name of toFetch.splice(0, bodiesMax - fetched.size)) {
      // Ignore a failure here: the regular read of the body will repeat and report it.
      fetched.set(
        name,
        fetchSmall(name).catch(() => undefined),
      );
    }
  }

  return {
    async *records(source: AsyncIterable<NamedObject>): AsyncGenerator<NamedObject> {
      const waiting: NamedObject[] = [];
      for await (const record of source) {
        const read = unlessDamaged(() => kindOf(record.name)?.bodies(record) ?? []);
        if ("value" in read) toFetch.push(...read.value);
        fetchMore();
        waiting.push(record);
        while (waiting.length > recordsMax || (toFetch.length > 0 && waiting.length > 0)) {
          yield* waiting.splice(0, 1);
        }
      }
      yield* waiting;
    },
    async getStream(name: string): Promise<ObjectStream | undefined> {
      const bytes = await fetched.get(name);
      fetched.delete(name);
      fetchMore();
      if (bytes === undefined) return inner.getStream(name);
      const chunks = () => oneChunk(bytes)[Symbol.asyncIterator]();
      return {
        size: bytes.length,
        body: { [Symbol.asyncIterator]: chunks, close: async () => {} },
      };
    },
  };
}
