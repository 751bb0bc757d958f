/** A store in exclusive mode with dependencies of the test's choice. */

import { mkdtempSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import path from "node:path";
import { getSystemErrorName } from "node:util";
import type { ApplyResult, Store, WriteBatch } from "../../../../src/ports/store.ts";
import { ContentFiles } from "../../../../src/storage/disk/content-files.ts";
import type { SegmentCheckpointer } from "../../../../src/storage/disk/journal/checkpointer.ts";
import { openExclusiveStore } from "../../../../src/storage/disk/journal/exclusive-store.ts";
import type { JournalDependencies } from "../../../../src/storage/disk/journal/journal-writer.ts";
import {
  checkpointSegment,
  recoverJournal,
} from "../../../../src/storage/disk/journal/recovery.ts";
import { SqliteRows } from "../../../../src/storage/disk/sqlite-rows.ts";

export const any = { kind: "any" } as const;
export const absent = { kind: "absent" } as const;

/** Runs in reverse order of what was added, once. */
export class CleanUps {
  readonly #all: (() => void | Promise<void>)[] = [];

  add(cleanUp: () => void | Promise<void>): void {
    this.#all.push(cleanUp);
  }

  async run(): Promise<void> {
    for (const cleanUp of this.#all.splice(0).reverse()) await cleanUp();
  }

  directory(name: string): string {
    const directory = mkdtempSync(path.join(tmpdir(), `lockd-${name}-`));
    this.add(() => rmSync(directory, { recursive: true, force: true }));
    return directory;
  }

  rows(directory: string): SqliteRows {
    const rows = SqliteRows.open({ path: path.join(directory, "lockd.db") });
    this.add(() => rows.close());
    return rows;
  }
}

export interface OpenedJournal {
  readonly store: Store;
  readonly rows: SqliteRows;
  readonly directory: string;
  /** Whether the store left an empty journal; undefined before it is closed. */
  closedClean(): boolean | undefined;
}

/**
 * Recovers and opens; checkpoints segments in this thread unless the test brings a checkpointer.
 */
export async function openJournal(
  parts: JournalDependencies & { readonly content?: ContentFiles },
): Promise<OpenedJournal> {
  const { directory, rows } = parts;
  await recoverJournal({ directory, rows });
  let clean: boolean | undefined;
  const store = await openExclusiveStore({
    checkpointer: checkpointerInThread(rows),
    content: new ContentFiles(directory),
    ...parts,
    onClosed: (isClean) => {
      clean = isClean;
    },
  });
  return { store, rows, directory, closedClean: () => clean };
}

function checkpointerInThread(rows: SqliteRows): SegmentCheckpointer {
  return {
    checkpoint: async (file) => checkpointSegment(file, rows),
    stop: async () => undefined,
  };
}

export function putStep(name: string, text: string, when: WriteBatch[number]["when"] = any) {
  return { kind: "put", name, bytes: Buffer.from(text), when } as const;
}

export function put(store: Store, name: string, text: string): Promise<ApplyResult> {
  return store.apply([putStep(name, text)]);
}

export async function textOf(
  store: { get(name: string): unknown },
  name: string,
): Promise<string | undefined> {
  const found = (await store.get(name)) as { readonly bytes: Uint8Array } | undefined;
  return found === undefined ? undefined : Buffer.from(found.bytes).toString();
}

/** What became of a write: the kind of its result or of its failure. */
export function outcomeOf(result: Promise<ApplyResult>): Promise<string> {
  return result.then(
    ({ kind }) => kind,
    (error: { readonly kind?: string }) => error.kind ?? String(error),
  );
}

/** An error with the code that Node.js would give it, which is not always the system's name. */
export function errnoOf(name: keyof typeof constants.errno): NodeJS.ErrnoException {
  const errno = -constants.errno[name];
  const code = getSystemErrorName(errno);
  return Object.assign(new Error(`${code} injected`), { code, errno });
}
