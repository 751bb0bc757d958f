/** The store port over a shared log, for its owner or for a command. */
import { within } from "../../engine/ports/clock.ts";
import type { SharedLog } from "../../engine/ports/shared-log.ts";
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
} from "../../engine/ports/store.ts";
import { RecordStore, type Records } from "../common/record-store.ts";
import type { LastingStore } from "../lasting-store.ts";
import { LogBodies, ownPrefix } from "./log-bodies.ts";
import type { LogFrame, LogMark } from "./log-frame.ts";
import { LogUpkeep } from "./log-maintenance.ts";
import type { LogWriter } from "./log-writer.ts";
import type { Replica, StillRecords } from "./replica.ts";

/** How long closing waits for a checkpoint or clean-up, each time. */
const upkeepWaitMs = 10_000;

export class LogStore extends RecordStore implements LastingStore {
  readonly capabilities: StoreCapabilities;
  readonly log: SharedLog;
  oldestFrame: number | undefined;
  readonly #writer: LogWriter;
  readonly #replica: Replica;
  readonly #records: Records;
  readonly #bodies: LogBodies;
  readonly #upkeep: LogUpkeep;
  readonly #onClosed: () => Promise<void>;
  #keyNote: string | undefined;

  /** @param parts `beforeClaim` is the mark before an owner's claim */
  constructor(
    writer: LogWriter,
    parts: { readonly beforeClaim?: LogMark; readonly onClosed: () => Promise<void> },
  ) {
    const { line } = writer;
    super(line.label);
    this.capabilities = { exclusive: writer.isOwner, watch: false };
    this.log = {
      cache: line.node.replica.cache,
      clock: line.node.requests.clock,
      catchUp: () => writer.catchUp(),
      renew: () => writer.flush(),
      ended: line.ended,
      status: () => line.status(),
    };
    this.#writer = writer;
    this.#replica = line.node.replica;
    this.#records = withoutOwn(this.#replica);
    this.#bodies = new LogBodies(writer);
    this.#upkeep = new LogUpkeep(line, this.#bodies);
    this.#onClosed = parts.onClosed;
    this.#keyNote = line.mark.keyNote;
    line.onOthers = (frame) => this.#heard(frame);
    writer.onAppended = (before) => this.#upkeep.appended(before);
    if (parts.beforeClaim !== undefined) this.#upkeep.appended(parts.beforeClaim);
  }

  get keyNote(): string | undefined {
    return this.#keyNote;
  }

  async replaceKeyNote(keyNote: string): Promise<void> {
    this.refuseWhenClosed();
    await this.#writer.flush({ keyNote });
    this.#keyNote = keyNote;
  }

  /** Deletes now what has outlived the keep time. @throws StoreFailure */
  async eraseOldData(): Promise<void> {
    await this.#upkeep.done();
    this.oldestFrame = await this.#upkeep.cleanUp();
  }

  async apply(plan: WriteBatch): Promise<ApplyResult> {
    this.refuseWhenClosed();
    return this.#writer.apply(plan);
  }

  getStream(name: string, signal?: AbortSignal): Promise<ObjectStream | undefined> {
    return this.#withBodies(() => this.#bodies.read(name), signal);
  }

  /** The body is durable at once; other nodes find it from this node's next frame on. */
  putStream(
    name: string,
    source: AsyncIterable<Uint8Array>,
    signal?: AbortSignal,
  ): Promise<{ readonly size: number }> {
    return this.#withBodies(() => this.#bodies.write(name, source, signal), signal);
  }

  deleteStream(name: string): Promise<void> {
    return this.#withBodies(() => this.#bodies.delete(name));
  }

  listStreams(prefix: string, options: PageOptions): Promise<StreamPage> {
    return this.#withBodies(() => this.#bodies.list(prefix, options));
  }

  async snapshot(): Promise<Snapshot> {
    await this.#withBodies(() => this.#bodies.settle());
    const letGo = this.#bodies.hold();
    let still: StillRecords | undefined = await this.#replica.still().catch((error: unknown) => {
      letGo();
      throw error;
    });
    const records = (): StillRecords => {
      if (still === undefined) throw new StoreFailure("closed", "the snapshot was closed");
      return still;
    };
    return {
      scan: async (prefix, options) => scanned(records(), prefix, options),
      getStream: async (name) => this.#bodies.read(name, records()),
      async close() {
        still?.close();
        still = undefined;
        letGo();
      },
    };
  }

  protected async finish(): Promise<void> {
    const { line } = this.#writer;
    const { clock, ports } = line.node.requests;
    const upkeep = (): Promise<void> => within(clock, upkeepWaitMs, this.#upkeep.done());
    // A command's clean-up leaves riders for its last frame; an owner hands over without delay.
    if (!this.#writer.isOwner) await upkeep();
    await this.#writer.idle();
    try {
      if (!line.ended.aborted) await this.#writer.leave();
    } catch (error) {
      // Nothing acknowledged is lost. Others wait for an owner's lease time.
      const event = this.#writer.isOwner ? "ha.lease.release_failed" : "log.last_frame.failed";
      ports.telemetry.warn("storage.backend.core", event, { error: String(error) });
    }
    await upkeep();
    line.end(new StoreFailure("closed", `${this.label} was closed`));
    await Promise.all([this.#upkeep.done(), this.#writer.idle()]);
    await this.#onClosed();
  }

  protected read<T>(look: (records: Records) => T): T | Promise<T> {
    const behind = this.#writer.current();
    if (behind === undefined) return look(this.#records);
    return behind.then(() => {
      // Once the line has ended, the replica may belong to another.
      this.#writer.line.ended.throwIfAborted();
      return look(this.#records);
    });
  }

  /** The log's own records say where bodies are, so using those is a read too. */
  async #withBodies<T>(use: () => T | Promise<T>, signal?: AbortSignal): Promise<T> {
    this.refuseWhenClosed(signal);
    return this.read(use);
  }

  #heard(frame: LogFrame): void {
    if (frame.keyNote !== undefined) {
      const change = this.#keyNote === undefined ? "was encrypted" : "got other storage keys";
      const detail = `${this.label} ${change} after this process opened it`;
      this.#writer.line.end(new StoreFailure("rekeyed", detail));
    }
    this.#bodies.heard(frame);
  }
}

/** The records of the store's users. */
function withoutOwn(replica: Replica): Records {
  return {
    get: (name) => replica.get(name),
    getMany: (names) => replica.getMany(names),
    changesSince: (cursor, limit) => replica.changesSince(cursor, limit),
    scan: (prefix, options) => scanned(replica, prefix, options),
    list(prefix, options) {
      const page = replica.list(prefix, options);
      if (prefix !== "") return page;
      const names = page.names.filter((name) => !name.startsWith(ownPrefix));
      return { names, more: page.more && hasMore(replica, page.names.at(-1)) };
    },
  };
}

/** A page without the log's own records, which come last. */
function scanned(records: Pick<Replica, "scan">, prefix: string, options: PageOptions): ObjectPage {
  const page = records.scan(prefix, options);
  if (prefix !== "") return page;
  const objects = page.objects.filter(({ name }) => !name.startsWith(ownPrefix));
  return { objects, more: page.more && hasMore(records, page.objects.at(-1)?.name) };
}

function hasMore(records: Pick<Replica, "scan">, after: string | undefined): boolean {
  return records.scan("", { after, limit: 1 }).objects[0]?.name.startsWith(ownPrefix) === false;
}
