/**
 * The log's code as the simulator runs it: the product itself, or a copy with a seeded bug. Most of
 * its rules are in private methods, so a copy is made from the source text.
 */
import path from "node:path";
import { CommandWriter } from "../../../src/storage/log/command-writer.ts";
import { LogRequests } from "../../../src/storage/log/log-requests.ts";
import { LogStandby, unwrapOutcomeUnknown } from "../../../src/storage/log/log-standby.ts";
import { LogStore } from "../../../src/storage/log/log-store.ts";
import { openHandle } from "../../../src/storage/log/open-handle.ts";
import { MemoryReplica } from "../../../src/storage/log/replica.ts";
import { type Patch, patchedCopy, type Sources } from "../patched-source.ts";

export const product = {
  ...{ CommandWriter, LogRequests, LogStandby, LogStore, MemoryReplica },
  ...{ unwrapOutcomeUnknown, openHandle },
};

export type LogCode = typeof product;

const roots = ["command-writer", "log-requests", "log-standby", "replica", "log-store"];

const sources: Sources = {
  folder: path.join(import.meta.dirname, "../../../src/storage/log"),
  roots: [...roots, "open-handle"],
  isCopied: (file) => !file.includes("/"),
};

/** @throws when the product no longer has the text of a patch */
export async function patched(patches: readonly Patch[]): Promise<LogCode> {
  return (await patchedCopy(sources, patches)) as LogCode;
}
