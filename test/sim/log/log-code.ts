/**
 * The log's code as the simulator runs it: the product itself, or a copy with a seeded bug. Most of
 * its rules are in private methods, so a copy is made from the source text.
 */
import { CommandWriter } from "../../../src/features/shared-log/storage/log/command-writer.ts";
import { LogRequests } from "../../../src/features/shared-log/storage/log/log-requests.ts";
import {
  LogStandby,
  unwrapOutcomeUnknown,
} from "../../../src/features/shared-log/storage/log/log-standby.ts";
import { LogStore } from "../../../src/features/shared-log/storage/log/log-store.ts";
import { openHandle } from "../../../src/features/shared-log/storage/log/open-handle.ts";
import { MemoryReplica } from "../../../src/features/shared-log/storage/log/replica.ts";
import { type Patch, patchedCopy } from "../patched-source.ts";
import { logSources } from "./mutants.ts";

export const product = {
  CommandWriter,
  LogRequests,
  LogStandby,
  LogStore,
  MemoryReplica,
  unwrapOutcomeUnknown,
  openHandle,
};

export type LogCode = typeof product;

/** @throws when the product no longer has the text of a patch */
export async function patched(patches: readonly Patch[]): Promise<LogCode> {
  return (await patchedCopy(logSources, patches)) as LogCode;
}
