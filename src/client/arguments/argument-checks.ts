/** Validates the arguments of library calls before anything is sent. */

import { failure, LockdConfigError } from "../../api/errors.ts";
import { normalizeKey, normalizeNamespace, normalizeQueue, shown } from "../../api/names.ts";
import { entryFor } from "../../api/nearest.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { commonNames, stem, suggestOptions } from "./option-suggestions.ts";
import { adviceForCall } from "./other-queue-libraries.ts";

interface KindCheck {
  readonly expected: string;
  /** May throw the same error that a server would return. */
  readonly is: (value: unknown) => boolean;
  /** True if this wrong option gets only a warning. By default, if JavaScript would coerce it. */
  readonly onlyWarns?: (value: unknown) => boolean;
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
  dedupeKey: { expected: "a string or false", is: isDedupeKey, onlyWarns: isDroppedByJson },
  decimal: { expected: "a whole number", is: isDecimal },
  texts: { expected: "a string or an array of strings", is: isTexts, onlyWarns: () => false },
  attributes: {
    expected: "a plain object (Object.fromEntries makes one of a Map)",
    is: survivesJson,
    // With a Map or a promise the job arrives, although without its attributes.
    onlyWarns: (value) =>
      value instanceof Promise ||
      isDroppedByJson(value) ||
      (isObject(value) && Symbol.iterator in value),
  },
  // A program may have run for long with a wrong logger, because lockd rarely logs.
  logger: {
    expected: "an object with the methods debug and warn",
    is: canWarn,
    onlyWarns: () => true,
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

/** The call that options were given to. */
interface CallContext {
  /** Turns warnings into errors. Set for calls that would fail anyway. */
  readonly isStrict?: boolean;
  readonly parameters?: Signature;
  readonly args?: unknown[];
}

/** @throws LockdConfigError, invalid_key, invalid_queue, invalid_namespace */
export function checkArguments(method: string, parameters: Signature, args: unknown[]): void {
  let at = 0;
  for (const [name, kind] of parameters) {
    const value = args[at];
    at += 1;
    // A falsy value omits an optional argument, as in `isUrgent && { priority }`.
    if (!value && name.endsWith("?") && !(value === "" && kind === "namespace")) continue;
    if (typeof kind === "string" ? kindChecks[kind].is(value) : isObject(value)) {
      if (typeof kind === "string") continue;
      checkOptions(method, kind, value as Fields, { parameters, args });
      const followsText = parameters[at - 2]?.[1] === "payload" && typeof args[at - 2] === "string";
      if (followsText) warnOfDataAsOptions(method, kind, value as Fields);
      continue;
    }
    // Drops the index, as in `keys.map(lockd.load)`.
    if (at === 2 && typeof value === "number" && Array.isArray(args[2])) {
      args.length = 1;
      return;
    }
    const usage = `${method}(${parameters.map(([parameter]) => parameter).join(", ")})`;
    throw mismatch(usage, name.replace("?", ""), kind, value);
  }
}

/**
 * Checks the types of known options. Programs spread their own settings into ours, so an unknown
 * option is an error only if it resembles a known one that is missing. If the program may well mean
 * what it wrote, it gets a warning instead.
 */
export function checkOptions(
  method: string,
  options: Options,
  values: Fields,
  call: CallContext = {},
): void {
  if (values instanceof AbortSignal) return;
  for (const name of Object.keys(values)) {
    const value = values[name];
    if (value === undefined || value === null) continue;
    const kind = Object.hasOwn(options, name) ? options[name] : undefined;
    if (kind === undefined) {
      // The library adds this option to its own calls, and a search for a misspelling is slow.
      if (name !== "leaseLeftMs") checkUnknownOption(method, name, { options, values }, call);
    } else if (typeof kind === "string" ? !kindChecks[kind].is(value) : !isObject(value)) {
      throwOrWarn(mismatch(method, name, kind, value), call, getsOnlyWarning(kind, value));
    } else if (typeof kind !== "string") {
      checkOptions(`${method}: ${name}`, kind, value as Fields, { isStrict: !!call.isStrict });
    }
  }
}

/** BullMQ takes a job's name and then its data, which would be dropped here as unknown options. */
function warnOfDataAsOptions(method: string, options: Options, values: Fields): void {
  const names = Object.keys(values);
  if (names.length === 0 || names.some((name) => Object.hasOwn(options, name))) return;
  const { byName = {} } = adviceForCall(Object.keys(options)) ?? {};
  // Such a name has had its own warning.
  if (names.some((name) => entryFor(stem(name), byName) ?? spellingAdvice(name, options, {})))
    return;
  const text = `${method}: the object after the payload has no option of lockd, and is not sent`;
  throwOrWarn(invalidOption(`${text}; if it is the job's data, make it the payload`), {}, true);
}

/** Refuses only what 0.3.0 has refused, so that no advice or new option breaks a program. */
function checkUnknownOption(
  method: string,
  name: string,
  { options, values }: { readonly options: Options; readonly values: Fields },
  call: CallContext,
): void {
  const known = Object.keys(options);
  if (suggestOptions(name, known).some((suggestion) => values[suggestion] !== undefined)) {
    if (misplacedOptionAdvice(name, call) === undefined) return;
  }
  const { added = [], byName = {}, otherwise } = adviceForCall(known) ?? {};
  const released = Object.entries(options).filter(([option]) => !added.includes(option));
  const refusal =
    misplacedOptionAdvice(name, call) ?? spellingAdvice(name, Object.fromEntries(released), values);
  const advice =
    (name === "rollbackOnDispose" ? "set this property on the lease itself" : undefined) ??
    entryFor(stem(name), byName) ??
    refusal ??
    spellingAdvice(name, options, values) ??
    otherwise;
  if (advice === undefined) return;
  const error = invalidOption(`${method}: unknown option "${shown(name)}"; ${advice}`);
  if (refusal === undefined) throwOrWarn(error, {}, true);
  else throwOrWarn(error, call, commonNames.has(name));
}

function getsOnlyWarning(kind: Kind, value: unknown): boolean {
  const check: KindCheck | undefined = typeof kind === "string" ? kindChecks[kind] : undefined;
  return check?.onlyWarns?.(value) ?? isCoercible(kind, value);
}

/**
 * True for values that JavaScript would coerce: `false` for absent, `1` for true, `"10"` for 10.
 */
function isCoercible(kind: Kind, value: unknown): boolean {
  if (kind === "flag") return typeof value !== "string" || value === "";
  if (value === false) return true;
  return (kind === "ms" || kind === "number") && typeof value === "string" && /^\d+$/.test(value);
}

const warned = new Set<string>();
const warningsMax = 100;

function throwOrWarn(error: Error, { isStrict = false }: CallContext, isTolerable: boolean): void {
  if (isStrict || !isTolerable) throw error;
  if (warned.has(error.message) || warned.size >= warningsMax) return;
  warned.add(error.message);
  process.emitWarning(error.message, "LockdWarning");
}

function misplacedOptionAdvice(
  name: string,
  { parameters = [], args = [] }: CallContext,
): string | undefined {
  const at = parameters.findIndex(([, kind]) => isObject(kind) && Object.hasOwn(kind, name));
  const isMissing = at !== -1 && (args[at] as Fields | undefined)?.[name] === undefined;
  return isMissing ? `it belongs in the ${at === 0 ? "first" : "last"} argument` : undefined;
}

function spellingAdvice(name: string, options: Options, values: Fields): string | undefined {
  const names = suggestOptions(name, Object.keys(options));
  if (names.length > 0) {
    if (names.some((suggestion) => values[suggestion] !== undefined)) return undefined;
    const unit = names[0]?.endsWith("Ms") ? " (milliseconds)" : "";
    return `did you mean ${names.join(" or ")}${unit}?`;
  }
  const { subscribe } = options;
  const inner =
    isObject(subscribe) && spellingAdvice(name, subscribe as Options, Object(values.subscribe));
  return inner ? inner.replace("?", ", inside of subscribe?") : undefined;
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
  return isObject(value) ? "an object" : String(value);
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

/** True for a function, NaN or an invalid date, which a request would leave out. */
export function isDroppedByJson(value: unknown): boolean {
  return orUndefined(() => JSON.stringify([value])) === "[null]";
}

/** An object passes if JSON makes a string of it, as of a Date or a database's object id. */
function isDedupeKey(value: unknown): boolean {
  if (typeof value === "string" || value === false) return true;
  return isObject(value) && (orUndefined(() => JSON.stringify(value)) ?? "").startsWith('"');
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

/**
 * False for attributes that would be dropped on their way, or could not be sent. The engine refuses
 * the other values that are no object.
 */
function survivesJson(value: unknown): boolean {
  if (!isObject(value)) {
    const isScalar = typeof value === "string" || typeof value === "boolean";
    return isScalar || Number.isFinite(value) || Array.isArray(value);
  }
  if (typeof value.toJSON === "function") return isObject(value.toJSON());
  if (!(Symbol.iterator in value) || Object.keys(value).length > 0) return true;
  // JSON has none of the entries of a Map, or of Headers.
  const [entry] = value as Iterable<unknown>;
  return entry === undefined;
}

export function canWarn(logger: unknown): boolean {
  return typeof Object(logger).warn === "function";
}

/** True for an array or a plain object, also one from another realm, as under Jest. */
export function isJsonPayload(value: unknown): boolean {
  if (!isObject(value)) return Array.isArray(value);
  const prototype: unknown = Object.getPrototypeOf(value);
  return (prototype === null || Object.getPrototypeOf(prototype) === null) && !isBody(value);
}
