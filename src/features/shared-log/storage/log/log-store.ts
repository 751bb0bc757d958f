/** The store port over a shared log, for its owner or for a command. */
import { within } from "../../../../ports/clock.ts";
import type { PersistentStore } from "../../../../ports/persistent-store.ts";
import type { WrittenNames } from "../../../../ports/recent-writes.ts";
import type { SharedLog } from "../../../../ports/shared-log.ts";
import {
  type ApplyResult,
  type ObjectPage,
  type ObjectStream,
  type PageOptions,
  type Snapshot,
  type StoreCapabilities,
  StoreFailure,
  type StreamPage,
  type WriteBatch,
} from "../../../../ports/store.ts";
import { RecordStore, type Records } from "../../../../storage/common/record-store.ts";
import { internalPrefix, LogBodies } from "./log-bodies.ts";
import type { LogFrame, LogPosition } from "./log-frame.ts";
import { LogMaintenance } from "./log-maintenance.ts";
import { LogNotifications } from "./log-notifications.ts";
import type { LogWriter } from "./log-writer.ts";
import type { RecordsSnapshot, Replica } from "./replica.ts";

/** How long each of the two waits of `finish` for a checkpoint or garbage collection may take. */
const maintenanceWaitMs = 10_000;

export class LogStore extends RecordStore implements PersistentStore {
  readonly capabilities: StoreCapabilities;
  readonly log: SharedLog;
  oldestFrame: number | undefined;
  readonly #writer: LogWriter;
  readonly #replica: Replica;
  readonly #records: Records;
  readonly #bodies: LogBodies;
  readonly #maintenance: LogMaintenance;
  readonly #notifications: LogNotifications | undefined;
  readonly #onClosed: () => Promise<void>;
  #encryptionMetadata: string | undefined;

  /** @param options `beforeClaim` is the position before an owner's claim */
  constructor(
    writer: LogWriter,
    options: { readonly beforeClaim?: LogPosition; readonly onClosed: () => Promise<void> },
  ) {
    const { handle } = writer;
    super(handle.label);
    this.capabilities = {
      exclusive: writer.isOwner,
      watch: false,
      cheapConflicts: !writer.isOwner,
    };
    const { time: lastWriteMs } = options.beforeClaim ?? handle.position;
    const channels = writer.isOwner ? undefined : handle.node.requests.ports.channels;
    this.#notifications = channels && new LogNotifications(writer, channels);
    this.log = {
      notifications: this.#notifications,
      cache: handle.node.replica.cache,
      clock: handle.node.requests.clock,
      catchUp: () => writer.catchUp(),
      deferCatchUp: () => writer.deferCatchUp?.() ?? false,
      turn: () => writer.turn?.(),
      beginRenewal: () => writer.beginRenewal?.(),
      confirm: () => handle.confirm(),
      lastOwnFrame: () => handle.failover.lastOwnFrame,
      afterLoss: (recover) => handle.failover.afterLoss(lastWriteMs, recover),
      renew: () => writer.flush(),
      ended: handle.ended,
      abandon: () => void handle.end(new StoreFailure("closed", `${handle.label} was closed`)),
      status: () => handle.status(),
    };
    this.#writer = writer;
    this.#replica = handle.node.replica;
    this.#records = userRecords(this.#replica);
    this.#bodies = new LogBodies(writer);
    this.#maintenance = new LogMaintenance(handle, this.#bodies);
    this.#onClosed = options.onClosed;
    this.#encryptionMetadata = handle.position.keyNote;
    handle.onForeignFrame = (frame) => this.#onForeignFrame(frame);
    writer.onAppended = (before) => this.#maintenance.afterAppend(before);
    if (options.beforeClaim !== undefined) this.#maintenance.afterAppend(options.beforeClaim);
  }

  get encryptionMetadata(): string | undefined {
    return this.#encryptionMetadata;
  }

  async replaceMetadata(encryptionMetadata: string): Promise<void> {
    this.refuseWhenClosed();
    await this.#writer.flush({ encryptionMetadata });
    this.#encryptionMetadata = encryptionMetadata;
  }

  /** Deletes now what has outlived the retention time. @throws StoreFailure */
  async eraseOldData(): Promise<void> {
    await this.#maintenance.idle();
    this.oldestFrame = await this.#maintenance.collectGarbage();
  }

  async apply(batch: WriteBatch): Promise<ApplyResult> {
    this.refuseWhenClosed();
    return this.#writer.apply(batch);
  }

  writtenSince(prefix: string, cursor: number | undefined): Promise<WrittenNames> {
    return this.readIfOpen(() => this.#writer.handle.recent.since(prefix, cursor));
  }

  /** Internal records say where bodies are, so each use of a body is also a read of the log. */
  getStream(name: string, signal?: AbortSignal): Promise<ObjectStream | undefined> {
    return this.readIfOpen(() => this.#bodies.read(name), signal);
  }

  /** The body is durable at once; other nodes find it from this node's next frame on. */
  putStream(
    name: string,
    source: AsyncIterable<Uint8Array>,
    signal?: AbortSignal,
  ): Promise<{ readonly size: number }> {
    return this.readIfOpen(() => this.#bodies.write(name, source, signal), signal);
  }

  deleteStream(name: string): Promise<void> {
    return this.readIfOpen(() => this.#bodies.delete(name));
  }

  listStreams(prefix: string, options: PageOptions): Promise<StreamPage> {
    return this.readIfOpen(() => this.#bodies.list(prefix, options));
  }

  async snapshot(): Promise<Snapshot> {
    await this.readIfOpen(() => this.#bodies.flush());
    const release = this.#bodies.addReader();
    let snapshot: RecordsSnapshot | undefined = await this.#replica
      .snapshot()
      .catch((error: unknown) => {
        release();
        throw error;
      });
    const records = (): RecordsSnapshot => {
      if (snapshot === undefined) throw new StoreFailure("closed", "the snapshot was closed");
      return snapshot;
    };
    return {
      scan: async (prefix, options) => scanUserRecords(records(), prefix, options),
      getStream: async (name) => this.#bodies.read(name, records()),
      async close() {
        snapshot?.close();
        snapshot = undefined;
        release();
      },
    };
  }

  protected async finish(): Promise<void> {
    const { handle } = this.#writer;
    const { clock, ports } = handle.node.requests;
    const awaitMaintenance = (): Promise<void> =>
      within(clock, maintenanceWaitMs, this.#maintenance.idle());
    // A command waits, since its last frame carries the deferred writes of garbage collection. An
    // owner hands over without delay.
    if (!this.#writer.isOwner) await awaitMaintenance();
    await this.#writer.idle();
    try {
      if (!handle.ended.aborted) await this.#writer.finish();
    } catch (error) {
      // Nothing acknowledged is lost. Without an owner's release, others wait until its lease ends.
      const event = this.#writer.isOwner ? "ha.lease.release_failed" : "log.last_frame.failed";
      ports.telemetry.warn("storage.backend.core", event, { error: String(error) });
    }
    await Promise.all([awaitMaintenance(), this.#notifications?.flush()]);
    this.log.abandon();
    await Promise.all([this.#maintenance.idle(), this.#writer.idle()]);
    await this.#onClosed();
  }

  protected read<T>(use: (records: Records) => T): T | Promise<T> {
    const catchingUp = this.#writer.beforeRead();
    if (catchingUp === undefined) return use(this.#records);
    return catchingUp.then(() => {
      // Once the handle has ended, a newer handle may be using the replica.
      this.#writer.handle.ended.throwIfAborted();
      return use(this.#records);
    });
  }

  #onForeignFrame(frame: LogFrame): void {
    if (frame.keyNote !== undefined) {
      const change =
        this.#encryptionMetadata === undefined ? "was encrypted" : "got other storage keys";
      const detail = `${this.label} ${change} after this process opened it`;
      this.#writer.handle.end(new StoreFailure("rekeyed", detail));
    }
    this.#bodies.onForeignFrame(frame);
  }
}

/** The replica without the log's internal records. */
function userRecords(replica: Replica): Records {
  return {
    get: (name) => replica.get(name),
    getMany: (names) => replica.getMany(names),
    changesSince: (cursor, limit) => replica.changesSince(cursor, limit),
    scan: (prefix, options) => scanUserRecords(replica, prefix, options),
    list(prefix, options) {
      const page = replica.list(prefix, options);
      if (prefix !== "") return page;
      const names = page.names.filter((name) => !name.startsWith(internalPrefix));
      return { names, more: page.more && hasMore(replica, page.names.at(-1)) };
    },
  };
}

/** A page without the log's internal records, which sort last. */
function scanUserRecords(
  records: Pick<Replica, "scan">,
  prefix: string,
  options: PageOptions,
): ObjectPage {
  const page = records.scan(prefix, options);
  if (prefix !== "") return page;
  const objects = page.objects.filter(({ name }) => !name.startsWith(internalPrefix));
  return { objects, more: page.more && hasMore(records, page.objects.at(-1)?.name) };
}

function hasMore(records: Pick<Replica, "scan">, after: string | undefined): boolean {
  return (
    records.scan("", { after, limit: 1 }).objects[0]?.name.startsWith(internalPrefix) === false
  );
}
