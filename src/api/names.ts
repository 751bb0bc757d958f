/**
 * Names and identifiers. A normalised name has its own type, so unchecked ones cannot be stored.
 */
import { failure } from "./errors.ts";
import type { KeyAddress } from "./keys.ts";

/** A namespace after trimming, defaulting, lower-casing and checking. */
export type Namespace = string & { readonly __brand: "namespace" };

/** A key after trimming, lower-casing and checking. */
export type Key = string & { readonly __brand: "key" };

const namespaceBytesMax = 128;
export const keyBytesMax = 128;
const queueBytesMax = 128;
/** `q/<queue>/state/<message id>` with the longest queue name, and room to spare. */
const queueStateKeyBytesMax = 256;

const allowed = /^[a-z0-9._-]*$/;

/** Segments of allowed characters, none of them one or two dots, joined by single slashes. */
const normalKey = /^(?!\.{1,2}(?:\/|$))[a-z0-9._-]+(?:\/(?!\.{1,2}(?:\/|$))[a-z0-9._-]+)*$/;

/**
 * The normalised namespace; `fallback` when none is given.
 * @throws invalid_namespace
 */
export function normalizeNamespace(raw: string | undefined, fallback: string): Namespace {
  const trimmed = raw === undefined ? "" : raw.trim();
  if (trimmed === "") return fallback as Namespace;
  const text = trimmed.toLowerCase();
  if (text.startsWith(".")) {
    throw failure("invalid_namespace", `namespace "${shown(text)}" is reserved (leading dot)`);
  }
  if (text.length > namespaceBytesMax || !allowed.test(text)) {
    throw failure(
      "invalid_namespace",
      `namespace "${shown(text)}" must be 1 to 128 of a-z 0-9 . _ -`,
    );
  }
  return text as Namespace;
}

/** Makes untrusted text short and printable for an error message. */
export function shown(text: string): string {
  const printable = text.slice(0, 81).replace(/[^\x20-\x7e]/g, "?");
  return printable.length > 80 ? `${printable.slice(0, 77)}...` : printable;
}

/** The normalised name of a queue. @throws invalid_queue */
export function normalizeQueue(raw: string): string {
  const name = raw.trim().toLowerCase();
  const isAllowedName =
    name.length <= queueBytesMax && allowed.test(name) && !/^\.{0,2}$/.test(name);
  if (isAllowedName) return name;
  throw failure("invalid_queue", `queue "${shown(raw)}" must be 1 to 128 of a-z 0-9 . _ -`);
}

/** The normalised key. @throws invalid_key */
export function normalizeKey(raw: string): Key {
  // Most keys are in their final form already.
  if (raw.length <= keyBytesMax && normalKey.test(raw)) return raw as Key;
  const trimmed = raw.trim();
  const path = trimmed.startsWith("/") ? trimmed.slice(1) : trimmed;
  const segments = path.split("/").map((segment) => segment.trim().toLowerCase());
  const key = segments.join("/") as Key;
  if (!normalKey.test(key)) {
    throw failure(
      "invalid_key",
      `key "${shown(raw)}" must be segments of a-z 0-9 . _ - joined by single slashes`,
    );
  }
  // The state key of a message contains a queue name and an id, which have their own limits.
  const bytesMax = isQueueStateKey(key) ? queueStateKeyBytesMax : keyBytesMax;
  if (path.length > bytesMax || key.length > bytesMax) {
    throw failure("invalid_key", `key "${shown(raw)}" is longer than ${bytesMax} bytes`);
  }
  return key;
}

/**
 * Acquire's view of a key: trimmed, and without a leading `<namespace>/`. This is the
 * text acquire echoes; {@link normalizeKey} of it names the record.
 */
export function acquiredKeyText(raw: string, namespace: Namespace): string {
  const trimmed = raw.trim();
  const prefix = `${namespace}/`;
  return trimmed.startsWith(prefix) ? trimmed.slice(prefix.length) : trimmed;
}

const xidPattern = /^[0-9a-v]{19}[0g]$/;

/** True for the text form of an xid. */
export function isXidText(text: string): boolean {
  return text.length === 20 && xidPattern.test(text);
}

const queueStateKey = /^q\/[^/]+\/state\/[^/]+$/;

/** True for the state key of a queue message; its lease is renewed only with the message's. */
export function isQueueStateKey(key: Key): boolean {
  return key.startsWith("q/") && queueStateKey.test(key);
}

/** Canonical form of a key, for comparing and sorting; the separator sorts before any name. */
export function keyName({ namespace, key }: KeyAddress): string {
  return `${normalizeNamespace(namespace, "default")}\n${normalizeKey(key ?? "")}`;
}

export function sameKey(one: KeyAddress, other: KeyAddress): boolean {
  return keyName(one) === keyName(other);
}

/**
 * The keys of a message and of its state. Their format is part of the protocol: clients name the
 * first as a transaction participant and address the second like any other key.
 */
interface MessageName {
  readonly queue: string;
  readonly messageId: string;
}

/** The key under which a message takes part in a transaction. */
export function messageKeyOf({ queue, messageId }: MessageName): string {
  return `q/${queue}/msg/${messageId}`;
}

/** The key of a message's workflow state. */
export function stateKeyOf({ queue, messageId }: MessageName): string {
  return `q/${queue}/state/${messageId}`;
}
