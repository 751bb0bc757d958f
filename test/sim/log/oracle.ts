/**
 * Checks the results that callers get against the true history. Each batch begins with a put of its
 * own id, and a body holds its own name, so the oracle needs no help from the nodes to recognise
 * them.
 */
import type {
  ApplyResult,
  StoredObject,
  VersionTag,
  WriteBatch,
} from "../../../src/ports/store.ts";
import type { JournalEntry } from "../../../src/storage/common/entry-frame.ts";
import type { Bucket, BucketObject } from "./bucket.ts";
import type { LogTruth, TrueFrame, Violate } from "./log-truth.ts";

/** Only the last one names bodies. */
export const keys = ["a", "b", "c", "file"] as const;

/** The keys after one batch. Its index in the list of all versions is its number. */
type Version = ReadonlyMap<string, { readonly tag: string; readonly text: string }>;

export interface Attempt {
  readonly id: string;
  readonly batch: WriteBatch;
  /** Made on a store which says that nobody else writes. */
  readonly isExclusive: boolean;
  /** The version that it made. */
  landed?: number;
  isRefused?: boolean;
}

export function textOf(bytes: Uint8Array | undefined): string {
  return Buffer.from(bytes ?? []).toString();
}

/** A value is `<batch>` or `<batch> <body>`. */
export function bodyIn(text: string | undefined): string | undefined {
  return text?.split(" ")[1];
}

export class Oracle {
  /** The newest version that any caller has observed. */
  observed = 0;
  /** Called when a caller is the first to observe a version. */
  onObserved: (() => void) | undefined;
  readonly counts = { acknowledged: 0, reads: 0 };
  readonly #versions: Version[] = [new Map()];
  readonly #attempts = new Map<string, Attempt>();
  readonly #bucket: Bucket;
  readonly #truth: LogTruth;
  readonly #violate: Violate;

  constructor(bucket: Bucket, truth: LogTruth, violate: Violate) {
    this.#bucket = bucket;
    this.#truth = truth;
    this.#violate = violate;
    truth.onFrame = (frame) => this.#landed(frame);
    bucket.watchers.push({ created: () => {}, deleted: (object) => this.#deleted(object) });
  }

  get newest(): number {
    return this.#versions.length - 1;
  }

  /** The body that the log names now. */
  get namedBody(): string | undefined {
    return bodyIn(this.#versions.at(-1)?.get("file")?.text);
  }

  /** A key's tag in the newest observed version, as if one caller had passed it to another. */
  observedTag(key: string): VersionTag | undefined {
    return this.#versions[this.observed]?.get(key)?.tag as VersionTag | undefined;
  }

  /** @param make is given the new batch's id */
  attempt(make: (id: string) => WriteBatch, isExclusive: boolean): Attempt {
    const id = `p${this.#attempts.size}`;
    const attempt = { id, batch: make(id), isExclusive };
    this.#attempts.set(id, attempt);
    return attempt;
  }

  /** @param since the value of `observed` when the call began */
  read(found: readonly (StoredObject | undefined)[], since: number): void {
    this.counts.reads += 1;
    const fits = (version: Version): boolean =>
      keys.every((key, at) => {
        const is = version.get(key);
        const read = found[at];
        return is?.tag === read?.tag && (is?.text ?? "") === textOf(read?.bytes);
      });
    this.#checkRead(`a read of ${found.map((one) => textOf(one?.bytes) || "-")}`, since, fits);
  }

  /** @param result undefined for a failure, which promises that nothing happened */
  checkResult(attempt: Attempt, result: ApplyResult | undefined, since: number): void {
    const { id, batch, landed } = attempt;
    if (result?.kind === "unknown") return;
    if (result?.kind === "applied") {
      this.counts.acknowledged += 1;
      const version = this.#versions[landed ?? -1];
      const isThere = batch.every(({ name }, at) => version?.get(name)?.tag === result.tags[at]);
      if (!isThere) this.#violate("L04 acknowledged", `${id} is not in the log as it was told`);
      this.#observe(landed ?? 0);
      return;
    }
    attempt.isRefused = true;
    if (landed !== undefined) this.#violate("L04 acknowledged", `${id} counts, and was refused`);
    if (result === undefined) return;
    const fits = (version: Version): boolean => firstUnmet(batch, version) === result.step;
    this.#checkRead(`the conflict of ${id}`, since, fits);
  }

  /** Returns what sets the store and its history back to now. */
  copy(isLive = false): () => void {
    const putBack = this.#bucket.copy(isLive);
    const frames = [...this.#truth.frames];
    const versions = [...this.#versions];
    return () => {
      putBack();
      this.#truth.frames.splice(0, Infinity, ...frames);
      this.#versions.splice(0, Infinity, ...versions);
      this.observed = Math.min(this.observed, this.newest);
      // A frame that is lost may rightly land a second time.
      for (const attempt of isLive ? this.#attempts.values() : []) {
        if ((attempt.landed ?? 0) > this.newest) delete attempt.landed;
      }
    };
  }

  #observe(number: number): void {
    if (number <= this.observed) return;
    this.observed = number;
    this.onObserved?.();
  }

  #checkRead(what: string, since: number, fits: (version: Version) => boolean): void {
    for (let number = since; number <= this.newest; number += 1) {
      if (!fits(this.#versions[number] as Version)) continue;
      this.#observe(number);
      return;
    }
    const old = this.#versions.findLastIndex(fits);
    const text = old === -1 ? "a state that never was" : `version ${old}, after ${since} was told`;
    this.#violate("L05 reads", `${what} rests on ${text}`);
  }

  #landed(frame: TrueFrame): void {
    const entries = frame.entries.filter(({ name }) => keys.some((key) => key === name));
    while (entries.length > 0) {
      const attempt = this.#attempts.get(textOf(entries[0]?.bytes).split(" ")[0] ?? "");
      const own = entries.splice(0, attempt?.batch.length ?? 1);
      if (attempt?.batch.every(({ name }, at) => own[at]?.name === name)) {
        this.#take(attempt, own, frame);
      } else this.#violate("L02 once", `frame ${frame.number} holds a part of a plan`);
    }
  }

  #take(attempt: Attempt, entries: readonly JournalEntry[], frame: TrueFrame): void {
    const what = `${attempt.id} in frame ${frame.number}`;
    const version = new Map(this.#versions.at(-1));
    if (attempt.landed !== undefined) this.#violate("L02 once", `${what} counts again`);
    if (attempt.isRefused) this.#violate("L04 acknowledged", `${what} was refused before`);
    if (firstUnmet(attempt.batch, version) !== -1) {
      this.#violate("L03 decided", `${what} does not fit what stands before it`);
    }
    if (attempt.isExclusive && frame.owner === undefined) {
      this.#violate("L03 decided", `${what} relies on being alone, after a frame of another`);
    }
    for (const { name, bytes, seq } of entries) {
      if (bytes === undefined) version.delete(name);
      else version.set(name, { tag: String(seq), text: textOf(bytes) });
    }
    this.#versions.push(version);
    attempt.landed = this.newest;
    const body = bodyIn(textOf(entries[0]?.bytes));
    if (body === undefined) return;
    const isThere = [...this.#bucket.objects.values()].some((one) => bodyOf(one) === body);
    if (!isThere) this.#violate("L07 bodies", `${what} names ${body}, which is gone`);
  }

  #deleted(object: BucketObject): void {
    const body = bodyOf(object);
    if (body === undefined || body !== this.namedBody) return;
    this.#violate("L07 bodies", `${body} is deleted while a key names it`);
  }
}

function bodyOf({ name, bytes }: BucketObject): string | undefined {
  return name.startsWith("content/") ? textOf(bytes) : undefined;
}

/** No batch of this simulation has a name twice. */
function firstUnmet(batch: WriteBatch, version: Version): number {
  return batch.findIndex(({ name, when }) => {
    const wanted = when.kind === "tag" ? when.tag : undefined;
    return when.kind !== "any" && version.get(name)?.tag !== wanted;
  });
}
