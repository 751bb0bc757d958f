/**
 * Dead letters: messages that failed too often or were delivered too often. They can be listed,
 * read, redriven (put back into the queue) or purged.
 *
 * A dead letter is the last record of its message under another name. Its payload and its state
 * stay where they are.
 */

import { failure } from "../../api/errors.ts";
import type * as api from "../../api/queues.ts";
import type { EnginePorts } from "../ports/engine-ports.ts";
import { listLimitMax, type NamedObject, type ObjectStream } from "../ports/store.ts";
import { also, type Decision, remove, type View, type Write } from "../records/decision.ts";
import { type Discard, writeOrDiscard } from "../records/garbage.ts";
import { callStore, unlessDamaged } from "../store-failure.ts";
import { bodyAgeCheck } from "../sweep/orphans.ts";
import { toSeconds } from "../time/seconds.ts";
import {
  deadLetterPrefix,
  type Message,
  type MessageIds,
  type MessageLocator,
  nameOf,
  payloadObjects,
  payloadPrefix,
  type QueueId,
  type StoredMessage,
} from "./message.ts";
import { decodeMessage } from "./message-codec.ts";
import { inspectedFields } from "./peek.ts";
import type { QueueRecords } from "./queue-records.ts";
import { checkMessageId, checkQueue, rowLimit } from "./requests.ts";

interface DeadLetterDependencies extends Pick<EnginePorts, "store" | "clock"> {
  readonly defaultNamespace: string;
  readonly records: QueueRecords;
  readonly ids: MessageIds;
  readonly discard: Discard;
}

interface Letter extends StoredMessage {
  readonly at: MessageLocator;
}

export async function listLetters(
  deps: DeadLetterDependencies,
  request: api.DeadLetterListRequest,
): Promise<api.DeadLetterList> {
  const { letters, damaged, cursor } = await pageOf(deps, request);
  return { letters: letters.map(describeLetter), damaged, cursor };
}

export async function showLetter(
  deps: DeadLetterDependencies,
  request: api.DeadLetterAddress,
): Promise<api.DeadLetterContent> {
  const found = await readLetter(deps, request);
  const letter = describeLetter(found);
  const { location } = found.message.payload;
  if (location.kind === "inline") return { letter, payload: location.bytes };
  return { letter, payload: (await openPayload(deps, found, location.name)).body };
}

export function redriveLetters(
  deps: DeadLetterDependencies,
  request: api.DeadLetterSelection,
): Promise<api.DeadLetterChange> {
  return changeLetters(deps, request, (letter) =>
    letter.message.group === undefined ? redrive(deps, letter) : redriveInGroup(deps, letter),
  );
}

export function purgeLetters(
  deps: DeadLetterDependencies,
  request: api.DeadLetterSelection,
): Promise<api.DeadLetterChange> {
  return changeLetters(deps, request, (letter) => purge(deps, letter));
}

/** With `all`, damaged letters are left untouched and listed in the result. */
async function changeLetters(
  deps: DeadLetterDependencies,
  request: api.DeadLetterSelection,
  change: (letter: Letter) => Promise<boolean>,
): Promise<api.DeadLetterChange> {
  if (request.all !== true) {
    const isChanged = await change(await readLetter(deps, request));
    return { changed: isChanged ? 1 : 0, damaged: [], more: false };
  }
  const page = { ...request, limit: request.limit ?? listLimitMax };
  const { letters, damaged, cursor } = await pageOf(deps, page);
  const done = await Promise.all(letters.map(change));
  return { changed: done.filter(Boolean).length, damaged, more: cursor !== undefined, cursor };
}

/**
 * Requeues the message and deletes the letter in one write batch. False if another call was faster.
 */
function redrive(deps: DeadLetterDependencies, letter: Letter): Promise<boolean> {
  const { records } = deps;
  return takeLetter(deps, letter, (view) => {
    const next = resetCounters(letter.message, view.nowMs);
    return records.toWrites(view, records.readIn(view, letter.at), {
      kind: "put",
      next,
      result: true,
    });
  });
}

/** Appends the message to its group under a new id: its successor may refer to the old one. */
async function redriveInGroup(deps: DeadLetterDependencies, letter: Letter): Promise<boolean> {
  const { records, discard, ids } = deps;
  const { message } = letter;
  const at: MessageLocator = { ...letter.at, messageId: ids.next() };
  const payload = await copyPayload(deps, letter, at);
  const copy = payload.location.kind === "object" ? payload.location.name : undefined;
  const checkAge = bodyAgeCheck(deps.clock, copy);
  const take = (): Promise<boolean> =>
    takeLetter(deps, letter, (view) => {
      checkAge();
      const next = { ...resetCounters(message, view.nowMs), payload, stateEtag: undefined };
      const decision = records.enqueue(view, at, next);
      if (decision.kind !== "write") return nothingToDo;
      return { ...also(decision, stateErasure(deps, view, letter)), result: true };
    });
  const isBack = await writeOrDiscard(deps, copy, take, (result) => result);
  if (isBack) discard(payloadObjects(message));
  return isBack;
}

/** Deletes a letter with its payload and state. False if another call was faster. */
async function purge(deps: DeadLetterDependencies, letter: Letter): Promise<boolean> {
  const isOurs = await takeLetter(deps, letter, (view) => {
    return { kind: "write", writes: stateErasure(deps, view, letter), result: true };
  });
  if (isOurs) deps.discard(payloadObjects(letter.message));
  return isOurs;
}

function stateErasure(
  { records }: DeadLetterDependencies,
  view: View,
  { at, message }: Letter,
): readonly Write[] {
  return message.stateEtag === undefined ? [] : records.stateErasure(view, at);
}

const nothingToDo: Decision<boolean> = { kind: "keep", result: false };

/** Deletes the letter in one write batch with `others`, unless it has changed since it was read. */
function takeLetter(
  { records }: DeadLetterDependencies,
  { at, etag }: Letter,
  others: (view: View) => Decision<boolean>,
): Promise<boolean> {
  const ref = records.letter(at);
  return records.change((view) => {
    if (view.read(ref)?.etag === etag) return also(others(view), [remove(ref)]);
    if (!view.isOvertaken) return nothingToDo;
    // An earlier attempt of this same change may have deleted it.
    throw failure("cas_mismatch", `dead letter ${at.messageId} is gone`);
  });
}

/** A payload object is named after its message, so a new message id needs a copy. */
async function copyPayload(
  deps: DeadLetterDependencies,
  letter: Letter,
  to: MessageLocator,
): Promise<Message["payload"]> {
  const { payload } = letter.message;
  if (payload.location.kind !== "object") return payload;
  const name = nameOf(payloadPrefix, to, to.messageId);
  const { body } = await openPayload(deps, letter, payload.location.name);
  await callStore(() => deps.store.putStream(name, body.lent?.() ?? body));
  return { ...payload, location: { kind: "object", name } };
}

async function openPayload(
  { store }: DeadLetterDependencies,
  { at }: Letter,
  name: string,
): Promise<ObjectStream> {
  const opened = await callStore(() => store.getStream(name));
  if (opened !== undefined) return opened;
  throw failure("store_corrupt", `the payload of dead letter ${at.messageId} is gone`);
}

/** Resets counters and expiry. The fencing token is kept, so that old holders stay fenced out. */
function resetCounters(message: Message, nowMs: number): Message {
  return {
    ...message,
    attempts: 0,
    failureAttempts: 0,
    lastError: undefined,
    notVisibleUntilMs: nowMs,
    expiresAtMs: undefined,
    previous: undefined,
    dedupe: undefined,
    diedAtMs: undefined,
  };
}

async function readLetter(
  deps: DeadLetterDependencies,
  request: api.DeadLetterAddress,
): Promise<Letter> {
  const target = checkQueue(request, deps.defaultNamespace);
  const text = request.messageId?.trim() ?? "";
  if (text === "") throw failure("missing_fields", "missing: message_id");
  const messageId = checkMessageId(text);
  const name = nameOf(deadLetterPrefix, target, messageId);
  return callStore(async () => {
    const stored = await deps.store.get(name);
    if (stored !== undefined) return letterOf(target, name, stored.bytes);
    const detail = `${target.namespace}/${target.queue} has no dead letter ${messageId}`;
    throw failure("message_not_found", detail);
  });
}

/** One page of a queue's dead letters, oldest first; damaged ones count toward the limit. */
async function pageOf(deps: DeadLetterDependencies, request: api.DeadLetterListRequest) {
  const target = checkQueue(request, deps.defaultNamespace);
  const limit = rowLimit(request.limit);
  const prefix = nameOf(deadLetterPrefix, target);
  // Without a cursor this is the bare prefix, which sorts before every letter.
  const after = `${prefix}${request.cursor ?? ""}`;
  const { objects, more } = await callStore(() => deps.store.scan(prefix, { limit, after }));
  const letters: Letter[] = [];
  const damaged: api.DamagedLetter[] = [];
  const idOf = ({ name }: NamedObject): string => name.slice(prefix.length);
  for (const object of objects) {
    const read = unlessDamaged(() => letterOf(target, object.name, object.bytes));
    if ("value" in read) letters.push(read.value);
    else damaged.push({ messageId: idOf(object), detail: read.damage });
  }
  const last = objects.at(-1);
  return { letters, damaged, cursor: more && last !== undefined ? idOf(last) : undefined };
}

/** @throws StoreFailure "corrupt" */
function letterOf(target: QueueId, name: string, bytes: Uint8Array): Letter {
  const messageId = name.slice(nameOf(deadLetterPrefix, target).length);
  return { at: { ...target, messageId }, ...decodeMessage(name, bytes) };
}

function describeLetter({ at, message }: Letter): api.DeadLetter {
  return {
    ...inspectedFields(at.messageId, message),
    diedAtUnix: toSeconds(message.diedAtMs ?? 0),
  };
}
