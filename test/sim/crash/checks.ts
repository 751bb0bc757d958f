/** Checks the store after the test transaction, however often it was interrupted. */
import type { KeyRecord } from "../../../src/engine/keys/key-record.ts";
import { recordName } from "../../../src/engine/keys/key-record.ts";
import { decodeRecord } from "../../../src/engine/keys/record-codec.ts";
import { leftoversIn, type StoreContent } from "../leftovers.ts";
import type { StoreTruth } from "../store-truth.ts";
import { testKeys } from "./transaction.ts";

export interface Expectation {
  readonly when: string;
  readonly mayCommit: boolean;
  /** The client received a commit confirmation. */
  readonly mustCommit: boolean;
  /** The message's lease expired before the decision was applied, so it is redelivered. */
  readonly messageMayStay: boolean;
}

/** Whether each part of the transaction took effect. */
interface TxnEffects {
  readonly effects: ReadonlyMap<string, boolean>;
  readonly messageGone: boolean;
  readonly committed: boolean;
}

export function effectsOf(truth: StoreTruth): TxnEffects {
  const a = recordOf(truth, "a");
  const b = recordOf(truth, "b");
  const names = a?.attachments.map(({ name }) => name) ?? [];
  const effects = new Map([
    ["a's state", a?.version === 2 && a.state?.location.kind === "inline"],
    ["a's new attachment", names.includes("new")],
    ["a's old attachment gone", !names.includes("old")],
    ["b's state", b?.version === 2],
    ["b's metadata", b?.queryHidden === true],
  ]);
  const messageGone = truth.objects("m/").length === 0;
  return { effects, messageGone, committed: [...effects.values()].some((one) => one) };
}

/** Checks that the transaction is atomic and agrees with the response that the client got. */
export function atomicityViolations(
  truth: StoreTruth,
  expected: Expectation,
  before: ReadonlyMap<string, string>,
): readonly string[] {
  const found: string[] = [];
  const { effects, messageGone, committed } = effectsOf(truth);
  const summary = [...effects].map(([effect, done]) => `${effect}: ${done}`).join(", ");
  if (committed && [...effects.values()].includes(false)) found.push(`half of it: ${summary}`);
  if (committed && !expected.mayCommit) found.push("committed, and nobody asked for it");
  if (!committed && expected.mustCommit) found.push("its commit was answered, and it is not there");
  if (messageGone && !committed) found.push("its message is gone, and nothing else happened");
  if (committed && !messageGone && !expected.messageMayStay)
    found.push("its message is still there");
  for (const key of testKeys) {
    const record = recordOf(truth, key);
    if (record === undefined) found.push(`${key} is gone`);
    else found.push(...missingBytes(truth, key, record));
  }
  for (const name of before.keys()) {
    if (name.startsWith("m/") && !committed && !truth.durable.has(name)) {
      found.push(`${name} is lost`);
    }
  }
  return found.map((text) => `${expected.when}: ${text}`);
}

/** Leftovers in the store once all work has ended and every retention has passed. */
export function leftovers(truth: StoreTruth): readonly string[] {
  return [...leftoversIn(contentOf(truth))];
}

export function contentOf(truth: StoreTruth): StoreContent {
  return { objects: truth.objects(""), streams: truth.streamNames("") };
}

/** The version of every object and stream, by name. */
export function snapshotOf(truth: StoreTruth): ReadonlyMap<string, string> {
  const all = new Map<string, string>();
  for (const { name, tag } of truth.objects("")) all.set(name, tag);
  for (const name of truth.streamNames("")) all.set(name, "stream");
  return all;
}

function recordOf(truth: StoreTruth, key: string): KeyRecord | undefined {
  const name = recordName("default", key);
  const stored = truth.durable.get(name);
  return stored === undefined ? undefined : decodeRecord(name, stored.bytes).record;
}

/** Committed objects that cannot be read. */
function missingBytes(truth: StoreTruth, key: string, record: KeyRecord): readonly string[] {
  const { state, attachments } = record;
  const objects = attachments.map(({ object }) => object);
  if (state?.location.kind === "object") objects.push(state.location.name);
  return objects
    .filter((object) => !truth.streams.has(object))
    .map((object) => `${key} points at ${object}, which is gone`);
}
