/** Writes many rows with few statements, inside the caller's transaction. */
import {
  type ApplyResult,
  isCondition,
  lockOutName,
  type VersionTag,
  type WriteBatch,
} from "../../ports/store.ts";
import { type JournalEntry, tagAfter, tagOf } from "../common/entry-frame.ts";
import { firstFailingStep } from "../common/record-store.ts";
import { noteWrites } from "./recent-rows.ts";
import type { Statements } from "./rows-schema.ts";

/**
 * Rows that one statement reads or writes. Starting a statement costs as much as a small row.
 * Their values are spread, because better-sqlite3 binds arguments faster than an array.
 */
const statementRowsMax = 16;

/** Each batch sees the writes of those before it. Writes nothing if all of them conflict. */
export function writeBatches(
  statements: Statements,
  batches: readonly WriteBatch[],
  lastSeq: number,
): ApplyResult[] {
  const tags = storedTags(statements, batches);
  const entries: JournalEntry[] = [];
  const results = batches.map((batch): ApplyResult => {
    const step = firstFailingStep(batch, (name) => tags.get(name));
    if (step !== -1) return { kind: "conflict", step };
    const newTags = batch.map((one) => {
      if (isCondition(one)) return undefined;
      const bytes = one.kind === "put" ? one.bytes : undefined;
      const entry = { name: one.name, seq: lastSeq + entries.length + 1, bytes };
      const tag = tagAfter(entry);
      entries.push(entry);
      tags.set(one.name, tag);
      return tag;
    });
    return { kind: "applied", tags: newTags };
  });
  if (entries.length === 0) return results;
  writeRows(statements, entries, lastSeq + entries.length);
  noteWrites(statements, entries, lastSeq);
  return results;
}

/** The tags that the preconditions of these batches depend on; absent records have none. */
function storedTags(statements: Statements, batches: readonly WriteBatch[]) {
  const names: string[] = [];
  for (const batch of batches) {
    const isAbsent = knownAbsent(statements, batch);
    for (const { name, when, dependsOn } of batch) {
      if (when.kind !== "any" && !isAbsent(name)) names.push(name);
      if (dependsOn !== undefined && !names.includes(dependsOn.name)) names.push(dependsOn.name);
    }
  }
  const tags = new Map<string, VersionTag | undefined>();
  for (let from = 0; from < names.length; from += statementRowsMax) {
    const some = names.slice(from, from + statementRowsMax);
    const found = statements.seqOfMany(some.length).all(...some) as [number, number][];
    for (const [at, seq] of found) tags.set(some[at] as string, tagOf(seq));
  }
  return tags;
}

const noneKnown = (): boolean => false;

/**
 * A test for names that surely have no row. The new messages of a batch have adjacent names, so one
 * look at their range replaces a lookup of each.
 */
export function knownAbsent(statements: Statements, batch: WriteBatch): (name: string) => boolean {
  if (batch.length < statementRowsMax) return noneKnown;
  let last = "";
  for (const { name, when } of batch) if (when.kind === "absent" && name > last) last = name;
  if (last === "") return noneKnown;
  const folder = last.slice(0, last.lastIndexOf("/") + 1);
  let first = last;
  for (const { name, when } of batch) {
    if (when.kind === "absent" && name < first && name > folder) first = name;
  }
  // Against ASCII bounds, JavaScript orders names as SQLite does.
  const isAscii = /^[ -~]+$/.test(first + last);
  if (!isAscii || statements.anyBetween.get(first, last) !== undefined) return noneKnown;
  return (name) => name >= first && name <= last;
}

/** Only the last entry of each name reaches SQLite. */
export function writeRows(
  statements: Statements,
  entries: readonly JournalEntry[],
  lastSeq: number,
): void {
  // Filled in a loop: pairs for a segment full of tiny entries would not fit into a worker's heap.
  const last = new Map<string, JournalEntry>();
  for (const entry of entries) last.set(entry.name, entry);
  const values: unknown[] = [];
  const put = () => statements.putMany(values.length / 3).run(...values.splice(0));
  const deleted: string[] = [];
  const remove = () => statements.deleteMany(deleted.length).run(...deleted.splice(0));
  for (const { name, seq, bytes } of last.values()) {
    if (bytes === undefined) {
      if (deleted.push(name) === statementRowsMax) remove();
    } else if (values.push(name, seq, bytes) === 3 * statementRowsMax) put();
  }
  if (deleted.length > 0) remove();
  if (values.length > 0) put();
  if (last.has(lockOutName)) statements.lockOut.run();
  statements.setMeta.run("seq", lastSeq);
}
