/**
 * The sweep of a store without a server. The processes that write the store take turns, each for
 * one short run. A record in the store says when the next run is due and where it resumes. Two runs
 * at once would be safe; the record only spares the work.
 */

import type { EnginePorts } from "../../ports/engine-ports.ts";
import type { BatchStep, Precondition, Store } from "../../ports/store.ts";
import { decodeJsonRecord, encodeJsonRecord } from "../records/envelope.ts";
import { readRestoreMark } from "../records/store-mark.ts";
import { callStore, unlessDamaged } from "../store-failure.ts";
import { type Orphan, Orphans, orphanDayMs } from "./orphans.ts";
import type { SweepBudget, Sweeper, SweepPosition } from "./sweeper.ts";

/** Under `.lockd/`, so backups leave it out. */
export const sweepRecordName = ".lockd/sweep";

const envelope = { letter: "W", noun: "sweep record" };

/** The pause after a whole pass, and after a failure. */
export const passPauseMs = 3_600_000;

/** The pause after a run that found little; also how long a run keeps others from starting. */
export const runPauseMs = 10_000;

/** One run, which a command adds to its own time. */
const runLimits = { opsMax: 1_024, runtimeMsMax: 250 };

/** Every command reads the record, so it must stay small. */
const orphansMax = 128;

export interface SweepRecord {
  readonly dueMs: number;
  readonly position?: SweepPosition | undefined;
  readonly orphans?: readonly Orphan[] | undefined;
  /** Of the last run. */
  readonly failure?: { readonly atMs: number; readonly error: string } | undefined;
}

/** A record that is missing or damaged means that a pass is due. @throws store errors */
export async function readSweepRecord(store: Pick<Store, "get">) {
  const stored = await callStore(() => store.get(sweepRecordName));
  const read =
    stored && unlessDamaged(() => decodeJsonRecord(sweepRecordName, envelope, stored.bytes));
  const record = (read !== undefined && "value" in read ? read.value : { dueMs: 0 }) as SweepRecord;
  const when: Precondition = stored ? { kind: "tag", tag: stored.tag } : { kind: "absent" };
  return { record, when };
}

/** A time further ahead than any pause was written before the clock was set back. */
export function msUntilDue(dueMs: number, nowMs: number): number {
  return dueMs - nowMs > passPauseMs ? 0 : Math.max(0, dueMs - nowMs);
}

/** For the first write of a new store, which has nothing to sweep yet. */
export function firstSweepStep(nowMs: number): BatchStep {
  return stepOf({ dueMs: nowMs + passPauseMs }, { kind: "any" });
}

function stepOf(record: SweepRecord, when: Precondition): BatchStep {
  return { kind: "put", name: sweepRecordName, bytes: encodeJsonRecord(envelope, record), when };
}

/**
 * Makes the next run if it is due and no other process does.
 * @returns the milliseconds until the run after it is due
 * @throws store errors; those of the run itself are also left in the record
 */
export async function takeSweepTurn(
  { store, clock }: Pick<EnginePorts, "store" | "clock">,
  newSweeper: (orphans: Orphans) => Sweeper,
  signal: SweepBudget["signal"],
): Promise<number> {
  const nowMs = (): number => clock.wallMs();
  const { record, when } = await readSweepRecord(store);
  const dueInMs = msUntilDue(record.dueMs, nowMs());
  if (dueInMs > 0) return dueInMs;
  // A restore writes bodies long before their records.
  if ((await readRestoreMark(store))?.isWhole === false) return passPauseMs;
  const claim = { ...record, dueMs: nowMs() + runPauseMs };
  const claimed = await callStore(() => store.apply([stepOf(claim, when)]));
  const tag = claimed.kind === "applied" ? claimed.tags[0] : undefined;
  if (tag === undefined) return runPauseMs;
  const known = record.orphans ?? [];
  const orphans = new Orphans({ nowMs, countMax: orphansMax, ageMsMin: orphanDayMs, known });
  const sweeper = newSweeper(orphans);
  sweeper.position = record.position;
  const save = async (pauseMs: number, failure?: SweepRecord["failure"]): Promise<number> => {
    const { position } = sweeper;
    const next = { dueMs: nowMs() + pauseMs, position, orphans: orphans.all, failure };
    await callStore(() => store.apply([stepOf(next, { kind: "tag", tag })]));
    return pauseMs;
  };
  const summary = await sweeper
    .sweep({ ...runLimits, signal, mode: "transparent" })
    .catch(async (error: unknown) => {
      await save(passPauseMs, { atMs: nowMs(), error: String(error) }).catch(() => {});
      throw error;
    });
  if (summary.complete) return await save(passPauseMs);
  return await save(summary.productive ? 0 : runPauseMs);
}
