/**
 * Carries out one change of records, from the first read to a definite result.
 *
 * When the store reports the outcome of a write batch as unknown, the records are read back:
 *
 * - One of them carries the write's id: the whole batch was applied.
 * - One still has the version that the batch was based on: the batch is not applied yet, and of two
 *   batches with that precondition only one can be. So it is safe to try again.
 * - Others have written since: the batch can no longer be applied, but it may have been. The change
 *   runs again with `isOvertaken`; if it now refuses, the outcome is reported as unknown.
 * - A record to be created is absent: it may have been created and deleted, or may yet appear.
 *   After a few reads the outcome is reported as unknown. Nothing is ever written twice.
 */
import { failure } from "../../api/errors.ts";
import type { EnginePorts } from "../ports/engine-ports.ts";
import {
  type ApplyResult,
  type BatchStep,
  batchBytesMax,
  batchStepsMax,
  type Precondition,
  recordBytesMax,
  StoreFailure,
  unknownOutcomeText,
  type VersionTag,
} from "../ports/store.ts";
import { engineErrorOf } from "../store-failure.ts";
import { BatchTooLarge, type Decide, type Decision, type View, type Write } from "./decision.ts";
import {
  type Cell,
  looksMax,
  type Ref,
  readRecord,
  readRecords,
  type Stored,
  untilNextLook,
} from "./record-kind.ts";

export type RecordPorts = Pick<EnginePorts, "store" | "clock" | "random">;

/** Attempts against other writers before the change gives up. */
const attemptsMax = 64;

interface Attempt<Answer> {
  readonly writeId: string;
  readonly decision: Exclude<Decision<Answer>, { kind: "keep" }>;
  readonly steps: readonly BatchStep[];
  readonly cells: readonly Cell<unknown>[];
}

interface Ended<Answer> {
  readonly answer: Answer;
}

/** What reading back showed about an attempt of unknown outcome: the four cases above. */
type Fate = "counts" | "may count yet" | "overtaken" | "unseen";

/** Thrown to interrupt a change function that needs a record that is locked or not loaded yet. */
const notYet = Symbol("not yet");

export class Change<Answer> implements View {
  nowMs = 0;
  isOvertaken = false;
  readonly #ports: RecordPorts;
  /** Records that this change has locked until it ends. */
  readonly #held: Cell<unknown>[] = [];
  /** A record that this change needs and another change has locked. */
  #busy: Cell<unknown> | undefined;
  #writeId: string | undefined;
  /** Attempts of unknown outcome. */
  #open: Attempt<Answer>[] | undefined;
  /** Why the outcome of the last of them is unknown. */
  #whyOpen: unknown;
  /** The attempts of unknown outcome that may still be applied. */
  #late: readonly Attempt<Answer>[] = [];

  constructor(ports: RecordPorts) {
    this.#ports = ports;
  }

  get writeId(): string {
    this.#writeId ??= this.#ports.random.xid();
    return this.#writeId;
  }

  look<T>(ref: Ref<T>): T | undefined {
    const cell = this.#hold(ref);
    if (!cell.loaded) throw notYet;
    if (cell.damage !== undefined) throw cell.damage;
    return ref.kind.byClock(cell.value, this.#ports.clock);
  }

  lookAll<T>(refs: readonly Ref<T>[]): readonly (T | undefined)[] {
    for (const ref of refs) this.#hold(ref);
    return refs.map((ref) => this.look(ref));
  }

  async run(decide: Decide<Answer>): Promise<Answer> {
    try {
      for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
        const next = this.#decided(decide) ?? (await this.#preparedAndDecided(decide));
        const ended = "steps" in next ? await this.#carriedOut(next) : next;
        if (ended !== undefined) return ended.answer;
      }
      const detail = `${this.#names()}: other writers won ${attemptsMax} times in a row`;
      throw failure("cas_mismatch", detail);
    } catch (error) {
      // This error does not rule out that an earlier attempt of unknown outcome was applied.
      const open = this.#open?.filter(hasAnswer) ?? [];
      if (open.length === 0) throw engineErrorOf(error);
      for (const { decision } of open) for (const write of decision.writes ?? []) write.unsure?.();
      throw this.#unknownOutcome(error);
    } finally {
      // An attempt of unknown outcome may still change these records, so drop them from the cache.
      if (this.#open !== undefined) this.#forgetHeld();
      this.#leave();
    }
  }

  /** The batch to write, or the result; undefined if a record must be locked or loaded first. */
  #decided(decide: Decide<Answer>): Attempt<Answer> | Ended<Answer> | undefined {
    this.nowMs = this.#ports.clock.wallMs();
    this.#writeId = undefined;
    const cells: Cell<unknown>[] = [];
    try {
      const decision = decide(this);
      if (decision.kind === "keep") return decision;
      const { writes } = decision;
      if (writes === undefined || writes.length === 0) return endedBy(decision);
      const steps: BatchStep[] = [];
      for (const write of writes) {
        const { ref, unseen } = write;
        // A new record is not locked: others may find it before this write is acknowledged.
        const cell = unseen === "new" ? ref.kind.cell(ref.name) : this.#hold(ref);
        if (unseen === undefined && !cell.loaded) throw notYet;
        cells.push(cell);
        steps.push(this.#step(write, cell));
      }
      if (!isWithinBounds(steps)) throw new BatchTooLarge(this.#names());
      return { writeId: this.writeId, decision, steps, cells };
    } catch (error) {
      forgetNew(cells);
      if (error !== notYet) throw error;
      return undefined;
    }
  }

  async #preparedAndDecided(decide: Decide<Answer>): Promise<Attempt<Answer> | Ended<Answer>> {
    for (;;) {
      if (this.#busy === undefined) await this.#load();
      else await this.#wait(this.#busy);
      const decided = this.#decided(decide);
      if (decided !== undefined) return decided;
    }
  }

  /** The result if this attempt or an earlier one was applied; undefined to try again. */
  async #carriedOut(attempt: Attempt<Answer>): Promise<Ended<Answer> | undefined> {
    let result: ApplyResult | undefined;
    try {
      if (!this.#late.every((one) => excludes(attempt, one))) throw this.#unknownOutcome(undefined);
      // If this throws, nothing was written, so the cached records stay valid.
      result = await this.#ports.store.apply(attempt.steps);
    } finally {
      if (result?.kind !== "applied") forgetNew(attempt.cells);
    }
    if (result.kind === "applied") {
      remember(attempt, result.tags, this.#ports.store.capabilities.exclusive);
      return this.#counted(attempt);
    }
    this.#forgetHeld();
    if (result.kind === "unknown") {
      this.#open = [...(this.#open ?? []), attempt];
      this.#whyOpen = result.cause;
    }
    return this.#open === undefined ? undefined : this.#findOut(this.#open);
  }

  #counted({ decision }: Attempt<Answer>): Ended<Answer> {
    for (const { done } of decision.writes ?? []) done?.();
    // Earlier attempts were based on the same versions, so they can no longer be applied.
    if (decision.kind === "write" || !this.isOvertaken) this.#open = undefined;
    return endedBy(decision);
  }

  /** Reads the records back to learn whether one of these attempts was applied. */
  async #findOut(open: readonly Attempt<Answer>[]): Promise<Ended<Answer> | undefined> {
    for (let look = 0; ; look += 1) {
      const fates: Fate[] = [];
      for (const attempt of open) {
        const fate = await this.#fateOf(attempt);
        if (fate === "counts" && hasAnswer(attempt)) return this.#counted(attempt);
        fates.push(fate);
      }
      this.isOvertaken = fates.includes("overtaken");
      this.#late = open.filter((_, at) => fates[at] === "may count yet");
      if (!fates.includes("unseen")) return undefined;
      if (look >= looksMax) throw this.#unknownOutcome(undefined);
      await untilNextLook(this.#ports, look);
      this.#forgetHeld();
    }
  }

  async #fateOf({ steps, decision, writeId }: Attempt<Answer>): Promise<Fate> {
    let fate: Fate = "overtaken";
    let isGone = true;
    for (const [at, write] of (decision.writes ?? []).entries()) {
      const { ref, next, unseen, oursUntilMs = 0 } = write;
      const now = await this.#now(ref);
      if (now.damage !== undefined) throw now.damage;
      if (next !== undefined && now.writeId === writeId) return "counts";
      // Nobody else creates this name, so if the record exists at all, this attempt made it.
      if (unseen === "new" && now.value !== undefined) return "counts";
      if (unseen === "new" && fate === "overtaken") fate = "unseen";
      if (unseen === undefined && isUntouched(ref, now, steps[at])) fate = "may count yet";
      const isOurs = this.#ports.clock.wallMs() < oursUntilMs;
      isGone &&= next === undefined && now.value === undefined && isOurs;
    }
    return isGone ? "counts" : fate;
  }

  async #now(ref: Ref<unknown>): Promise<Stored<unknown>> {
    const cell = this.#held.find(({ name }) => name === ref.name);
    if (cell === undefined) return readRecord(this.#ports, ref);
    if (!cell.loaded) cell.take(await readRecord(this.#ports, cell));
    return cell;
  }

  /** Locks the record for this change. @throws notYet if another change has locked it */
  #hold<T>({ kind, name }: Ref<T>): Cell<T> {
    const cell = kind.cell(name);
    if (this.#held.includes(cell)) return cell;
    if (cell.busy) {
      this.#busy = cell;
      throw notYet;
    }
    cell.busy = true;
    this.#held.push(cell);
    return cell;
  }

  /** Releases all locks and retakes them in name order, so that two changes cannot deadlock. */
  async #wait(busy: Cell<unknown>): Promise<void> {
    this.#busy = undefined;
    const wanted = [...this.#held, busy].sort((one, other) => (one.name < other.name ? -1 : 1));
    this.#leave();
    for (const { kind, name } of wanted) {
      const cell = kind.cell(name);
      await cell.turn();
      this.#held.push(cell);
    }
  }

  #leave(): void {
    const { exclusive } = this.#ports.store.capabilities;
    for (const cell of this.#held) cell.kind.leave(cell, exclusive);
    this.#held.length = 0;
  }

  async #load(): Promise<void> {
    const cells = this.#held.filter(({ loaded }) => !loaded);
    const [only] = cells;
    if (only !== undefined && cells.length === 1) {
      only.take(await readRecord(this.#ports, only));
      return;
    }
    const records = await readRecords(this.#ports, cells);
    for (const [at, record] of records.entries()) cells[at]?.take(record);
  }

  #forgetHeld(): void {
    for (const cell of this.#held) cell.loaded = false;
  }

  #step({ next, unseen }: Write, cell: Cell<unknown>): BatchStep {
    const { kind, name } = cell;
    const when = unseen === undefined ? asSeen(cell) : unseen === "new" ? absent : any;
    if (next === undefined) return { kind: "delete", name, when };
    return { kind: "put", name, bytes: kind.codec.encode(next, this.writeId), when };
  }

  #names(): string {
    return this.#held.map(({ name }) => name).join(", ");
  }

  #unknownOutcome(cause: unknown): Error {
    // Name only store failures. Any other error may be a consequence of our own write.
    const ofStore = [cause, (cause as Error)?.cause].find((one) => one instanceof StoreFailure);
    const text = unknownOutcomeText(this.#ports.store.label, this.#whyOpen, ofStore);
    const detail = [this.#names(), text].filter(Boolean).join(": ");
    const details = { outcomeUnknown: true, cause: cause ?? this.#whyOpen };
    return failure("store_unavailable", detail, details);
  }
}

/** True if the record still has the version that the step was based on. */
function isUntouched({ kind }: Ref<unknown>, { tag }: Stored<unknown>, step?: BatchStep): boolean {
  if (step?.when.kind === "tag") return step.when.tag === tag;
  return step?.kind === "put" && step.when.kind === "absent" && tag === undefined && kind.isLasting;
}

/** True if at most one of the batches can be applied: both require the same version of a record. */
function excludes(one: Attempt<unknown>, other: Attempt<unknown>): boolean {
  return other.steps.some(({ name, when }, at) => {
    const same = one.steps.find((step) => step.name === name)?.when;
    if (when.kind === "tag") return same?.kind === "tag" && same.tag === when.tag;
    return when.kind === "absent" && same === when && other.cells[at]?.kind.isLasting === true;
  });
}

function isWithinBounds(steps: readonly BatchStep[]): boolean {
  let bytes = 0;
  for (const step of steps) if (step.kind === "put") bytes += step.bytes.length;
  return (
    steps.length <= batchStepsMax && bytes <= (steps.length > 1 ? batchBytesMax : recordBytesMax)
  );
}

function hasAnswer({ decision }: Attempt<unknown>): boolean {
  return decision.kind === "write";
}

function endedBy<Answer>(decision: Attempt<Answer>["decision"]): Ended<Answer> {
  if (decision.kind === "refuse") throw decision.error;
  return decision;
}

function remember(
  { cells, steps, decision, writeId }: Attempt<unknown>,
  tags: readonly (VersionTag | undefined)[],
  isExclusive: boolean,
): void {
  for (let at = 0; at < cells.length; at += 1) {
    const cell = cells[at];
    const write = decision.writes?.[at];
    const isNew = write?.unseen === "new";
    if (cell === undefined || (isNew && !cell.kind.isNews(cell))) continue;
    const step = steps[at];
    const size = step?.kind === "put" ? step.bytes.length : 0;
    cell.take({ value: write?.next, tag: tags[at], writeId, damage: undefined, size });
    if (isNew) cell.kind.leave(cell, isExclusive);
  }
}

/**
 * Drops the cache entries of records that a batch was to create but is not known to have created.
 */
function forgetNew(cells: readonly Cell<unknown>[]): void {
  for (const cell of cells) if (!cell.busy) cell.kind.leave(cell, false);
}

const absent: Precondition = { kind: "absent" };
const any: Precondition = { kind: "any" };

function asSeen({ tag }: Cell<unknown>): Precondition {
  return tag === undefined ? absent : { kind: "tag", tag };
}
