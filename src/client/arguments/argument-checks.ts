/** Validates the arguments of library calls before anything is sent. */

import { failure, LockdConfigError } from "../../api/errors.ts";
import { normalizeKey, normalizeNamespace, normalizeQueue, shown } from "../../api/names.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { suggestOptions } from "./option-suggestions.ts";

interface KindCheck {
  readonly expected: string;
  /** May throw the same error that a server would return. */
  readonly is: (value: unknown) => boolean;
}

/** Validates a key or queue. A blank one passes, because it may stand for a default. */
function nameCheck(check: (text: string) => unknown): KindCheck {
  const is = (value: unknown): boolean => {
    if (typeof value === "string" && value.trim() !== "") check(value);
    return typeof value === "string";
  };
  return { expected: "a string", is };
}

const isNumber = (value: unknown): boolean => typeof value === "number" && !Number.isNaN(value);

/** The first segment may be the call's namespace, which does not count towards a key's length. */
function checkKey(text: string): string {
  const rest = (): string =>
    normalizeKey(text.replace(/^[a-z0-9_-][a-z0-9._-]{0,127}\/(?!\/)/, ""));
  return orUndefined(rest) ?? normalizeKey(text);
}

/** The protocol reads a blank namespace as the default, but a program has lost its tenant's name. */
function isNamespace(value: unknown): boolean {
  if (typeof value !== "string") return false;
  if (normalizeNamespace(value, "") !== "") return true;
  throw failure("invalid_namespace", "the namespace is empty; leave it out to use the default");
}

const kindChecks = {
  any: { expected: "anything", is: () => true },
  text: { expected: "a string", is: (value) => typeof value === "string" },
  number: { expected: "a number", is: isNumber },
  ms: { expected: "a number of milliseconds", is: isNumber },
  flag: { expected: "true or false", is: (value) => typeof value === "boolean" },
  function: { expected: "a function", is: (value) => typeof value === "function" },
  object: { expected: "an object", is: (value) => typeof value === "object" },
  list: { expected: "an array", is: Array.isArray },
  signal: { expected: "an AbortSignal", is: (value) => isObject(value) && "aborted" in value },
  wait: {
    expected: 'a number of milliseconds, "forever" or "none"',
    is: (value) => isNumber(value) || value === "forever" || value === "none",
  },
  body: { expected: "a string, bytes or a stream (JSON.stringify makes a string)", is: isBody },
  payload: {
    expected: "a string, bytes, a stream, an array or a plain object (not an instance of a class)",
    is: (value) => isBody(value) || isJsonPayload(value),
  },
  dedupeKey: {
    expected: "a string or false",
    is: (key) => key === false || typeof key === "string",
  },
  decimal: { expected: "a whole number", is: isDecimal },
  texts: { expected: "a string or an array of strings", is: isTexts },
  attributes: {
    expected: "a plain object (Object.fromEntries makes one of a Map)",
    is: survivesJson,
  },
  logger: {
    expected: "an object with the method warn",
    is: (value) => typeof Object(value).warn === "function",
  },
  key: nameCheck(checkKey),
  queue: nameCheck(normalizeQueue),
  namespace: { expected: "a string", is: isNamespace },
} satisfies Record<string, KindCheck>;

export type Kind = keyof typeof kindChecks | Options;

/** The expected kind of each field of an options object. */
export interface Options {
  readonly [name: string]: Kind;
}

/** The parameters of a method in their order; the name of an optional one ends with `?`. */
export type Signature = readonly (readonly [name: string, kind: Kind])[];

type Fields = Readonly<Record<string, unknown>>;

/** @throws LockdConfigError, invalid_key, invalid_queue, invalid_namespace */
export function checkArguments(method: string, parameters: Signature, args: unknown[]): void {
  let at = 0;
  for (const [name, kind] of parameters) {
    const value = args[at];
    at += 1;
    // A falsy value omits an optional argument, as in `isUrgent && { priority }`.
    if (!value && name.endsWith("?") && !(value === "" && kind === "namespace")) continue;
    if (typeof kind === "string" ? kindChecks[kind].is(value) : isOptions(value)) {
      if (typeof kind !== "string") checkOptions(method, kind, value as Fields, parameters);
      continue;
    }
    // Drops the index, as in `keys.map(lockd.load)`.
    if (at === 2 && typeof value === "number" && Array.isArray(args[2])) {
      args.length = 1;
      return;
    }
    throw mismatch(usageOf(method, parameters), name.replace("?", ""), kind, value);
  }
  // Overloaded methods have no parameters here, and check their own.
  if (at > 0 && isObject(args[at])) {
    throw invalidOption(`${usageOf(method, parameters)} takes no further options`);
  }
}

function usageOf(method: string, parameters: Signature): string {
  return `${method}(${parameters.map(([name]) => name).join(", ")})`;
}

/**
 * Refuses an unknown option, and a value of the wrong type.
 * @param parameters of the method, since an option may belong in another argument
 */
export function checkOptions(
  method: string,
  options: Options,
  values: Fields,
  parameters: Signature = [],
): void {
  if (values instanceof AbortSignal) return;
  for (const name of Object.keys(values)) {
    const value = values[name];
    const kind = Object.hasOwn(options, name) ? options[name] : undefined;
    if (kind === undefined) {
      // The library adds this option to its own calls.
      if (name === "leaseLeftMs") continue;
      const advice = adviceFor(name, options, parameters);
      throw invalidOption(`${method}: unknown option "${shown(name)}"; ${advice}`);
    }
    if (value === undefined || value === null) continue;
    if (typeof kind === "string" ? !kindChecks[kind].is(value) : !isOptions(value)) {
      throw mismatch(method, name, kind, value);
    }
    if (typeof kind !== "string") checkOptions(`${method}: ${name}`, kind, value as Fields);
  }
}

function adviceFor(name: string, options: Options, parameters: Signature): string {
  const at = parameters.findIndex(([, kind]) => isObject(kind) && Object.hasOwn(kind, name));
  if (at !== -1) return `it belongs in the argument ${parameters[at]?.[0].replace("?", "")}`;
  const nested = Object.entries(options).flatMap(([outer, kind]) =>
    typeof kind === "string" ? [] : Object.keys(kind).map((inner) => `${outer}.${inner}`),
  );
  const near = suggestOptions(name, [...Object.keys(options), ...nested]);
  if (near.length === 0) return `the options are ${Object.keys(options).join(", ")}`;
  return `did you mean ${near.join(" or ")}${near[0]?.endsWith("Ms") ? " (milliseconds)" : ""}?`;
}

export function mismatch(where: string, name: string, kind: Kind, value: unknown): Error {
  const expected = typeof kind === "string" ? kindChecks[kind].expected : "an object";
  const given =
    kind === "texts" && Array.isArray(value)
      ? `an array with ${describeValue(value.find((item) => typeof item !== "string"))}`
      : describeValue(value);
  return invalidOption(`${where}: ${name} must be ${expected}, not ${given}`);
}

export function invalidOption(message: string): LockdConfigError {
  return new LockdConfigError("invalid_option", message);
}

/**
 * Describes a value for an error message. Long text is left out: it may be a payload, or a URL with
 * a password.
 */
function describeValue(value: unknown): string {
  if (typeof value === "string") return value.length > 12 ? "a string" : `"${shown(value)}"`;
  if (typeof value === "function") return "a function";
  if (Array.isArray(value)) return "an array";
  if (value instanceof Promise) return "a promise";
  if (!isObject(value)) return String(value);
  return isOptions(value) ? "an object" : `an instance of ${Object(value).constructor.name}`;
}

/** These have no fields of their own, so `release(error)` would commit as `release({})` does. */
export function isOptions(value: unknown): value is Fields {
  const isBuiltIn = value instanceof Error || value instanceof Date || value instanceof Map;
  return !isBuiltIn && isObject(value);
}

export function isObject(value: unknown): value is Fields {
  if (typeof value !== "object" || value === null) return false;
  return !Array.isArray(value) && !(value instanceof Promise);
}

function isBody(value: unknown): boolean {
  if (typeof value === "string" || typeof value === "function" || value === null) return true;
  if (ArrayBuffer.isView(value) || value instanceof Blob) return true;
  return isObject(value) && Symbol.asyncIterator in value;
}

/**
 * The engine checks numbers and strings. Another value passes if it prints as digits, as the bigint
 * or the decimal of a database's driver does.
 */
function isDecimal(value: unknown): boolean {
  if (typeof value === "number" || typeof value === "string") return true;
  return /^-?\d+$/.test(orUndefined(() => String(value)) ?? "");
}

function isTexts(value: unknown): boolean {
  if (!Array.isArray(value)) return typeof value === "string";
  return value.every((text) => typeof text === "string");
}

/** False for attributes that are no object, or whose entries would be dropped on their way. */
function survivesJson(value: unknown): boolean {
  if (!isObject(value)) return false;
  if (typeof value.toJSON === "function") return isObject(value.toJSON());
  if (!(Symbol.iterator in value) || Object.keys(value).length > 0) return true;
  // JSON has none of the entries of a Map, or of Headers.
  const [entry] = value as Iterable<unknown>;
  return entry === undefined;
}

/** True for an array or a plain object, also one from another realm, as under Jest. */
export function isJsonPayload(value: unknown): boolean {
  if (!isObject(value)) return Array.isArray(value);
  const prototype: unknown = Object.getPrototypeOf(value);
  return (prototype === null || Object.getPrototypeOf(prototype) === null) && !isBody(value);
}
