/**
 * Reads a log for `verify store`: without the local cache, without a write, and while it has an
 * owner.
 */

import { messageOf } from "../../../../platform/system-errors.ts";
import type { PersistentStore } from "../../../../ports/persistent-store.ts";
import { StoreFailure } from "../../../../ports/store.ts";
import type { StoreCheck } from "../../../../storage/store-checks.ts";
import { type CheckWarning, StoreUnfitError } from "../../../../storage/store-checks.ts";
import type { LogHandle, LogNode } from "../log/log-handle.ts";
import type { LogRequests } from "../log/log-requests.ts";
import { LogStore } from "../log/log-store.ts";
import { LogWriter } from "../log/log-writer.ts";
import { openHandle } from "../log/open-handle.ts";

/** The tail of the log as the check found it. The JSON report has these fields as they are. */
export interface LogInfo {
  /** 0 if no store was created yet. */
  readonly frame: number;
  readonly checkpoint: number;
  readonly owner?: {
    readonly node: string;
    readonly endpoints: readonly string[];
    /** False once it has been silent for longer than its lease. */
    readonly alive: boolean;
  };
}

export class StoredLog {
  readonly #node: LogNode;
  #handle: LogHandle | undefined;

  constructor(node: LogNode) {
    this.#node = node;
  }

  /** The check `StoredData`. A log that is too large for the time is not a damaged one. */
  async check(signal: AbortSignal): Promise<string | CheckWarning> {
    signal.throwIfAborted();
    try {
      this.#handle = await openHandle(this.#node, { signal });
    } catch (error) {
      if (signal.aborted) {
        const fix = "run lockd backup, which reads every record and has no time limit";
        return { warning: "there was no time to read the whole log", fix };
      }
      if (!(error instanceof StoreFailure) || error.kind !== "corrupt") throw error;
      const fix =
        "stop everything that uses the store, then put that object back, " +
        "or restore a backup into a new store, which has other locks, and move every user there";
      throw new StoreUnfitError(messageOf(error), fix);
    }
    const { frame = 0, checkpoint, owner } = this.info() ?? {};
    if (frame === 0) return "nothing is stored yet";
    const owned = owner?.alive ? `, owned by ${owner.node}` : "";
    return `frame ${frame}, checkpoint ${checkpoint || "none"}${owned}`;
  }

  /** Undefined unless the whole log was read. */
  info(): LogInfo | undefined {
    if (this.#handle === undefined) return undefined;
    const { frame, checkpoint, owner } = this.#handle.status();
    if (owner === undefined) return { frame, checkpoint };
    const { node, endpoints } = owner;
    return { frame, checkpoint, owner: { node, endpoints, alive: !!this.#handle.liveOwner() } };
  }

  /** What was read, as a store that cannot be written. `signal` ends its reads of bodies. */
  store(signal: AbortSignal): PersistentStore | undefined {
    const handle = this.#handle;
    if (handle === undefined) return undefined;
    const end = (): void => void handle.end(new StoreFailure("closed", messageOf(signal.reason)));
    signal.addEventListener("abort", end);
    return new LogStore(new ReadOnlyWriter(handle), { onClosed: async () => {} });
  }
}

class ReadOnlyWriter extends LogWriter {
  readonly isOwner = false;

  beforeRead(): undefined {}

  catchUp(): undefined {}

  async finish(): Promise<void> {}

  protected async step(): Promise<void> {
    throw new StoreFailure("read_only", `${this.handle.label} was opened only to be checked`);
  }
}

/** What the checks of a bucket or a shared directory work with. */
export interface LogCheckContext {
  readonly requests: LogRequests;
  readonly stored: StoredLog;
  readonly leaseMs: number;
  readonly signal: AbortSignal;
}

/** Printed as it is, so it holds no secret. */
export interface LogCheckReport {
  readonly endpoint?: string;
  readonly insecure?: boolean;
  /** On Azure, the container. */
  readonly bucket?: string;
  readonly prefix?: string;
  readonly credentials?: {
    /** On Azure, the account. */
    readonly access_key: string;
    readonly has_secret: boolean;
    readonly source: string;
  };
  readonly hint?: string;
  readonly log?: LogInfo;
  readonly checks: readonly StoreCheck[];
  /** For AWS, when a check has failed. */
  readonly recommended_policy?: object;
}
