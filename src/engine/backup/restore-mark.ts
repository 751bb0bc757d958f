/**
 * The mark that a restore leaves in a store: whether it finished, and where fencing tokens start.
 * Tokens were issued after the backup too, even for keys that the backup lacks. A store that has
 * lost its newest writes gets the same mark.
 *
 * Every release reads this record when it opens a store, and again for each acquire unless it owns
 * the store. So its format is also what keeps releases that would fold the keys of an exact
 * namespace away from the store.
 */
import { failure } from "../../api/errors.ts";
import type { ServedLockd } from "../../api/lockd.ts";
import { BulkWriter } from "../ports/bulk-writer.ts";
import {
  type BatchStep,
  type Precondition,
  refuseUnreadable,
  type Store,
  StoreFailure,
} from "../ports/store.ts";
import { callStore } from "../store-failure.ts";

const markName = ".lockd/restored";
const formatVersion = 1;
/** Release 0.2.0 prints the version that it refuses, so it names the cause. */
const exactVersion = "2 (with exact namespaces)";

/** Tokens a key may have issued since the backup: at least this many, more for an old backup. */
export const tokenJumpMin = 1_000_000;
export const tokensPerSecondMax = 10_000;

export interface RestoreMark {
  /** False until all records of the backup are written. */
  readonly isWhole: boolean;
  /** Every new token of a key is above this. */
  readonly tokenFloor: number;
  /** When the backup was taken, and when it was restored; 0 if there was none. */
  readonly createdAtMs: number;
  readonly restoredAtMs: number;
}

/** Undefined for a store that was never restored. @throws store errors */
export async function readRestoreMark(store: Pick<Store, "get">): Promise<RestoreMark | undefined> {
  const stored = await callStore(async () => {
    const found = await store.get(markName);
    if (found !== undefined) refuseUnreadable(found.bytes);
    return found;
  });
  if (stored === undefined) return undefined;
  const { v, ...mark } = JSON.parse(Buffer.from(stored.bytes).toString()) as { v: unknown };
  if (v === exactVersion && !("isWhole" in mark)) return undefined;
  if (v === formatVersion || v === exactVersion) return mark as RestoreMark;
  throw new StoreFailure("corrupt", `${markName}: format ${v} is unknown to this lockd`);
}

export function markStep(mark: RestoreMark | undefined, hasExact = false): BatchStep {
  const v = hasExact ? exactVersion : formatVersion;
  const bytes = Buffer.from(JSON.stringify({ v, ...mark }));
  return { kind: "put", name: markName, bytes, when: { kind: "any" } };
}

/** Raises the floor by `jump` above itself and `highestToken`. @throws store errors */
export async function raiseTokenFloor(store: Store, highestToken: number, jump: number) {
  for (;;) {
    const stored = await store.get(markName);
    const mark = (await readRestoreMark(store)) ?? neverRestored;
    const tokenFloor = Math.max(mark.tokenFloor, highestToken) + jump;
    const hasExact = stored !== undefined && Buffer.from(stored.bytes).includes(exactVersion);
    const when: Precondition = stored ? { kind: "tag", tag: stored.tag } : { kind: "absent" };
    const result = await store.apply([{ ...markStep({ ...mark, tokenFloor }, hasExact), when }]);
    if (result.kind === "applied") return;
  }
}

const neverRestored: RestoreMark = {
  isWhole: true,
  tokenFloor: 0,
  createdAtMs: 0,
  restoredAtMs: 0,
};

/** Makes 0.2.0 refuse the store; 0.1.0 does not read the mark. @throws store errors */
export async function lockOutOlderReleases(store: Store): Promise<void> {
  const writer = new BulkWriter(store);
  await writer.add(markStep(await readRestoreMark(store), true));
  await callStore(() => writer.flush());
}

/** The error for a store that holds only part of its backup. */
export function unfinished(label: string, { restoredAtMs }: RestoreMark): Error {
  const began = new Date(restoredAtMs).toISOString();
  return failure(
    "restore_unfinished",
    `${label}: the restore that began at ${began} was not finished, so data is missing`,
  );
}

/** The fencing token above which new tokens start: 0 unless the store was restored or set back. */
export class TokenFloor {
  readonly #store: Pick<Store, "get" | "capabilities" | "log">;
  /** The cached floor; set only if no other process can change it. */
  known: number | undefined;
  /**
   * The floor for deliveries; undefined until `read` has found it. A restore raises the token of
   * each message, so only a log needs one, and its engine is replaced when the floor rises.
   */
  ofDeliveries: number | undefined;

  constructor(store: Pick<Store, "get" | "capabilities" | "log">) {
    this.#store = store;
    if (store.log === undefined) this.ofDeliveries = 0;
  }

  /** @throws store errors */
  async read(): Promise<number> {
    const floor = (await readRestoreMark(this.#store))?.tokenFloor ?? 0;
    if (this.#store.capabilities.exclusive) this.known = floor;
    this.ofDeliveries ??= floor;
    return floor;
  }
}

/** Properties that stay usable during an unfinished restore. */
const allowed: ReadonlySet<PropertyKey> = new Set([
  "backups",
  "beginDrain",
  "liveLeases",
  "close",
  // `await` reads this property of any object.
  "then",
]);

/**
 * Wraps a lockd so that, while `reason` returns an error, everything but restoring the store throws
 * that error: a partly restored backup must not be mistaken for a complete one.
 */
export function onlyRestorable<Target extends ServedLockd>(
  lockd: Target,
  reason: () => Error | undefined,
): Target {
  return new Proxy(lockd, {
    get(target, name) {
      const refusal = allowed.has(name) ? undefined : reason();
      if (refusal !== undefined) throw refusal;
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}
