/** Serves calls to the index of an encrypted store. */
import { totalmem } from "node:os";
import type { MessagePort } from "node:worker_threads";
import { type LogFields, type Telemetry, telemetryOf } from "../../engine/ports/telemetry.ts";
import type { StorageKeys } from "../../security/storage-keys.ts";
import { answerRequests } from "../asked-thread.ts";
import { ContentFiles } from "../disk/content-files.ts";
import { EncryptedBodies } from "../encryption/encrypted-bodies.ts";
import type { OpenState } from "./document-terms.ts";
import { IndexSnapshots } from "./index-snapshots.ts";
import { freeBatch, type RequestTo } from "./index-thread.ts";
import { type IndexLimits, SealedIndex } from "./sealed-index.ts";

/** Share of the machine's or container's memory that an index may take. */
const memoryShare = 1 / 4;

/** Lookups wait about 0.1 s while a part of this size is copied for a snapshot. */
const partBytesDefault = 128 * 1024 * 1024;

export interface IndexSealing {
  readonly keys: StorageKeys;
  readonly limits: Partial<IndexLimits> | undefined;
}

type LogLine = readonly [level: keyof Telemetry, sys: string, event: string, fields?: LogFields];

/** Every answer brings along where the index stands, and what it has logged since the last one. */
export interface SealedAnswer<Value> {
  readonly value: Value;
  readonly position: ReturnType<SealedIndex["position"]>;
  readonly log: readonly LogLine[];
}

export type SealedService = {
  [M in keyof SealedIndex]: (
    ...given: Parameters<SealedIndex[M]>
  ) => SealedAnswer<Awaited<ReturnType<SealedIndex[M]>>>;
};

/** These do not wait for a load or a batch to end. */
const overtaking: ReadonlySet<keyof SealedIndex> = new Set(["find", "status", "save", "interrupt"]);

export function serveSealed(
  port: MessagePort,
  directory: string,
  sealing: IndexSealing,
  asked?: OpenState,
): void {
  const memory = Math.min(process.constrainedMemory() || totalmem(), totalmem());
  const bytesMax = Math.floor(memory * memoryShare);
  const limits = { bytesMax, partBytes: partBytesDefault, ...sealing.limits };
  const content = new ContentFiles(directory);
  const files = { getStream: (name: string) => content.read(name) };
  const bodies = new EncryptedBodies(sealing.keys);
  const log: LogLine[] = [];
  const index = new SealedIndex({
    snapshots: new IndexSnapshots({ ...sealing, directory, bytesMax: limits.bytesMax }),
    openState: asked ?? ((name) => bodies.read(files, name)),
    limits,
    telemetry: telemetryOf((level) => (sys, event, fields = {}) => {
      log.push([level, sys, event, fields]);
    }),
  });
  const perform = async (request: RequestTo<SealedIndex>): Promise<SealedAnswer<unknown>> => {
    const call = index[request.method] as (...given: readonly unknown[]) => unknown;
    try {
      const value = await call.apply(index, request.given);
      return { value, position: index.position(), log: log.splice(0) };
    } finally {
      if (request.method === "apply") freeBatch(request.given[0]);
    }
  };
  answerRequests(port, `the index of ${directory}`, perform, ({ method }) =>
    overtaking.has(method),
  );
}
