/**
 * Names and identifiers. A normalised name has its own type, so unchecked ones cannot be stored.
 */
import { controlCharacters } from "./control-characters.ts";
import { failure } from "./errors.ts";
import type { KeyAddress } from "./keys.ts";

/** A namespace after trimming, defaulting, lower-casing and checking. */
export type Namespace = string & { readonly __brand: "namespace" };

/** A key after trimming, checking and, unless its namespace is exact, folding. */
export type Key = string & { readonly __brand: "key" };

const namespaceBytesMax = 128;
export const keyBytesMax = 512;
const queueBytesMax = 128;

const allowed = /^[a-z0-9._-]*$/;

/** The usual key, which is in its final form in every namespace. */
const plainKey = /^(?!\.{1,2}(?:\/|$))[a-z0-9._-]+(?:\/(?!\.{1,2}(?:\/|$))[a-z0-9._-]+)*$/;

/**
 * What a key must not contain besides control characters. The code points are listed, because a
 * Unicode property would differ between releases of Node.js. Joiners and variation selectors are
 * allowed: scripts and emoji need them.
 */
const unprintable = new RegExp(
  [
    // Invisible characters.
    "[\\u00ad\\u115f\\u1160\\u180e\\u200b\\u2060-\\u206f]",
    "[\\u3164\\ufeff\\uffa0\\u{e0000}-\\u{e007f}]",
    // Lone surrogates and U+FFFD, into which decoding turns any invalid bytes; noncharacters.
    "[\\ud800-\\udfff\\ufdd0-\\ufdef\\ufff0-\\uffff\\u{10fffe}\\u{10ffff}]",
  ].join("|"),
  "u",
);

/** A to Z, and the Kelvin sign, which has always been accepted as a `k`. */
const capitals = /[A-Z\u212a]/g;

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

/** As `shown`, but keeps the letters of other scripts, which a key may have. */
export function shownKey(text: string): string {
  const characters = [...text.slice(0, 162)].map((one) => (unprintableIn(one) ? "?" : one));
  return (characters.length > 80 ? [...characters.slice(0, 77), "..."] : characters).join("");
}

/** The normalised name of a queue. @throws invalid_queue */
export function normalizeQueue(raw: string): string {
  const name = raw.trim().toLowerCase();
  const isAllowedName =
    name.length <= queueBytesMax && allowed.test(name) && !/^\.{0,2}$/.test(name);
  if (isAllowedName) return name;
  throw failure("invalid_queue", `queue "${shown(raw)}" must be 1 to 128 of a-z 0-9 . _ -`);
}

/** Folds the case of A to Z only, which is the same in every Unicode version and locale. */
export function foldKey(text: string): string {
  return text.replace(capitals, (capital) => capital.toLowerCase());
}

/** True if the meaning of this key or prefix depends on whether its namespace is exact. */
export function hasCapitals(text: string | undefined): boolean {
  return text !== undefined && text.search(capitals) !== -1;
}

/** The normalised key; folded unless `isExact`. @throws invalid_key */
export function normalizeKey(raw: string, isExact = false): Key {
  if (raw.length <= keyBytesMax && plainKey.test(raw)) return raw as Key;
  const invalid = (why: string) => failure("invalid_key", `key "${shownKey(raw)}" ${why}`);
  const path = raw.trim().replace(/^\//, "");
  const tooLong = `is longer than ${keyBytesMax} bytes`;
  if (path.length > keyBytesMax) throw invalid(tooLong);
  const segments = path.split("/").map((segment) => segment.trim());
  const empty = segments.findIndex((segment) => /^\.{0,2}$/.test(segment));
  if (empty !== -1) {
    const what = segments[empty] === "" ? "empty" : `"${segments[empty]}"`;
    throw invalid(`must be segments joined by single slashes, but segment ${empty + 1} is ${what}`);
  }
  const spelled = segments.join("/");
  const folded = foldKey(spelled);
  // The name of a queue is folded in every namespace, and so are the keys that contain one.
  const key = isExact && !isQueueKey(folded) ? spelled : folded;
  const fault = unprintableIn(key);
  if (fault !== undefined) throw invalid(fault);
  if (Buffer.byteLength(key) > keyBytesMax) throw invalid(tooLong);
  return key as Key;
}

/** Names a character that no key may contain, and its place; undefined if there is none. */
export function unprintableIn(text: string): string | undefined {
  const at = [text.search(controlCharacters), text.search(unprintable)].find((one) => one !== -1);
  if (at === undefined) return undefined;
  const code = text.codePointAt(at)?.toString(16).toUpperCase().padStart(4, "0");
  return `has the unprintable U+${code} as character ${[...text.slice(0, at)].length + 1}`;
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

/** True if an acquire drops the beginning of this key. The names need not be valid. */
export function hasNamespacePrefix(
  { namespace, key = "" }: KeyAddress,
  defaultNamespace = "default",
): boolean {
  const name = namespace?.trim().toLowerCase() || defaultNamespace;
  const text = key.trimStart();
  return text[name.length] === "/" && text.startsWith(name);
}

/** The warning for a key whose acquire has dropped the namespace prefix, leaving `key`. */
export function droppedPrefixText(namespace: string, key: string): string {
  const rest = shownKey(key);
  return (
    `in namespace ${namespace}, "${namespace}/${rest}" acquires the key "${rest}", and is listed ` +
    "under that name; leave the namespace out of the key"
  );
}

/**
 * The key of a grant, spelled so that no call looks for it without the namespace prefix: behind a
 * slash, there is no such prefix.
 */
export function literalKey(address: KeyAddress): string {
  const { key = "" } = address;
  return hasNamespacePrefix(address) ? `/${key.trim()}` : key;
}

/** The key that an acquire of it takes, as {@link literalKey}. @throws invalid_namespace */
export function acquiredKey({ namespace, key = "" }: KeyAddress): string {
  const text = acquiredKeyText(key, normalizeNamespace(namespace, "default"));
  return literalKey({ namespace, key: text });
}

const xidPattern = /^[0-9a-v]{19}[0g]$/;

/** True for the text form of an xid. */
export function isXidText(text: string): boolean {
  return text.length === 20 && xidPattern.test(text);
}

/** `q/<queue>/msg/<id>` and `q/<queue>/state/<id>` belong to the queues. */
export function isQueueKey(key: string): boolean {
  return key.startsWith("q/") && /^q\/[^/]+\/(msg|state)\/[^/]+$/.test(key);
}

const queueStateKey = /^q\/[^/]+\/state\/[^/]+$/;

/** True for the state key of a queue message; its lease is renewed only with the message's. */
export function isQueueStateKey(key: Key): boolean {
  return key.startsWith("q/") && queueStateKey.test(key);
}

/** Names the key that an acquire takes; the separator sorts before any name. */
export function keyName(address: KeyAddress, isExact = false): string {
  const key = normalizeKey(acquiredKey(address), isExact);
  return `${normalizeNamespace(address.namespace, "default")}\n${key}`;
}

/**
 * Tells spellings apart, and sorts keys into the order in which all clients take them. The folded
 * name comes first, so that the order is the same whether the namespace is exact or not. A
 * namespace prefix counts. Clients that differ in this order can deadlock, so it must not change.
 */
export function lockOrderName(address: KeyAddress, suffix = ""): string {
  const namespace = normalizeNamespace(address.namespace, "default");
  const prefix = hasNamespacePrefix(address) ? `${namespace}/` : "";
  const acquired = normalizeKey(acquiredKey(address), true);
  const spelled = prefix + acquired;
  return `${namespace}\n${foldKey(spelled)}${suffix}\n${spelled}\n${acquired}`;
}

/** True if acquires of both take the same key, unless their namespace is exact. */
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
