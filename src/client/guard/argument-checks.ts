/** Refuses arguments that are surely, or most likely, a mistake, before anything is sent. */
import { LockdConfigError } from "../../api/errors.ts";
import { normalizeKey, normalizeNamespace, normalizeQueue, shown } from "../../api/names.ts";
import { everydayNames, meantNames } from "./meant-names.ts";

interface Form {
  readonly wanted: string;
  /** May throw the error that a server would answer. */
  readonly is: (value: unknown) => boolean;
}

/** A blank name is left to the call: it may stand for a default. */
function named(check: (text: string) => unknown): Form {
  const is = (value: unknown): boolean => {
    if (typeof value === "string" && value.trim() !== "") check(value);
    return typeof value === "string";
  };
  return { wanted: "a string", is };
}

const isNumber = (value: unknown): boolean => typeof value === "number" && !Number.isNaN(value);

const forms = {
  any: { wanted: "anything", is: () => true },
  text: { wanted: "a string", is: (value) => typeof value === "string" },
  number: { wanted: "a number", is: isNumber },
  ms: { wanted: "a number of milliseconds", is: isNumber },
  flag: { wanted: "true or false", is: (value) => typeof value === "boolean" },
  function: { wanted: "a function", is: (value) => typeof value === "function" },
  object: { wanted: "an object", is: (value) => typeof value === "object" },
  list: { wanted: "an array", is: Array.isArray },
  signal: { wanted: "an AbortSignal", is: (value) => isObject(value) && "aborted" in value },
  wait: {
    wanted: 'a number of milliseconds, "forever" or "none"',
    is: (value) => isNumber(value) || value === "forever" || value === "none",
  },
  body: { wanted: "a string, bytes or a stream (JSON.stringify makes a string)", is: isBody },
  key: named(normalizeKey),
  queue: named(normalizeQueue),
  namespace: named((text) => normalizeNamespace(text, "")),
} satisfies Record<string, Form>;

export type Kind = keyof typeof forms | Options;

/** The members of an object. */
export interface Options {
  readonly [name: string]: Kind;
}

/** The parameters of a method in their order; the name of an optional one ends with `?`. */
export type Signature = readonly (readonly [name: string, kind: Kind])[];

type Members = Readonly<Record<string, unknown>>;

/** The call that options were given to. */
interface Context {
  /** Refuses what is only doubtful, too: for calls that no working program makes that way. */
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
    // Not given, as in `isUrgent && { priority }`.
    if (!value && name.endsWith("?")) continue;
    if (typeof kind === "string" ? forms[kind].is(value) : isObject(value)) {
      if (typeof kind !== "string")
        checkOptions(method, kind, value as Members, { parameters, args });
      continue;
    }
    // Drops the index, as in `keys.map(lockd.load)`.
    if (at === 2 && typeof value === "number" && Array.isArray(args[2])) {
      args.length = 1;
      return;
    }
    const usage = `${method}(${parameters.map(([each]) => each).join(", ")})`;
    throw mismatch(usage, name.replace("?", ""), kind, value);
  }
}

/**
 * Checks the types of known members. An unknown one matters only if it looks meant for an option
 * that is not given, since programs spread their own settings into ours. What may be meant as it is
 * written gets a warning in place of an error.
 */
export function checkOptions(
  method: string,
  options: Options,
  given: Members,
  call: Context = {},
): void {
  if (given instanceof AbortSignal) return;
  for (const name of Object.keys(given)) {
    const value = given[name];
    if (value === undefined || value === null) continue;
    const kind = Object.hasOwn(options, name) ? options[name] : undefined;
    if (kind === undefined) {
      const advice = otherPlace(name, call) ?? meant(name, options, given);
      if (advice === undefined) continue;
      const error = mistake(`${method}: unknown option "${shown(name)}"; ${advice}`);
      complain(error, call, everydayNames.has(name));
    } else if (typeof kind === "string" ? !forms[kind].is(value) : !isObject(value)) {
      complain(mismatch(method, name, kind, value), call, mayPassFor(kind, value));
    } else if (typeof kind !== "string") {
      checkOptions(`${method}: ${name}`, kind, value as Members, { isStrict: !!call.isStrict });
    }
  }
}

/** JavaScript converts these: `false` for nothing, `1` for true, and `"10"` from a variable. */
function mayPassFor(kind: Kind, value: unknown): boolean {
  if (kind === "flag") return typeof value !== "string" || value === "";
  if (value === false) return true;
  return (kind === "ms" || kind === "number") && typeof value === "string" && /^\d+$/.test(value);
}

const warned = new Set<string>();
const warningsMax = 100;

function complain(error: Error, { isStrict = false }: Context, isDoubtful: boolean): void {
  if (isStrict || !isDoubtful) throw error;
  if (warned.has(error.message) || warned.size >= warningsMax) return;
  warned.add(error.message);
  process.emitWarning(error.message, "LockdWarning");
}

function otherPlace(name: string, { parameters = [], args = [] }: Context): string | undefined {
  const at = parameters.findIndex(([, kind]) => isObject(kind) && Object.hasOwn(kind, name));
  const isMissing = at !== -1 && (args[at] as Members | undefined)?.[name] === undefined;
  return isMissing ? `it belongs in the ${at === 0 ? "first" : "last"} argument` : undefined;
}

function meant(name: string, options: Options, given: Members): string | undefined {
  const names = meantNames(name, Object.keys(options));
  if (names.length > 0) {
    if (names.some((one) => given[one] !== undefined)) return undefined;
    const unit = names[0]?.endsWith("Ms") ? " (milliseconds)" : "";
    return `did you mean ${names.join(" or ")}${unit}?`;
  }
  const { subscribe } = options;
  const inner = isObject(subscribe) && meant(name, subscribe as Options, Object(given.subscribe));
  return inner ? inner.replace("?", ", inside of subscribe?") : undefined;
}

export function mismatch(where: string, name: string, kind: Kind, value: unknown): Error {
  const wanted = typeof kind === "string" ? forms[kind].wanted : "an object";
  return mistake(`${where}: ${name} must be ${wanted}, not ${described(value)}`);
}

export function mistake(message: string): LockdConfigError {
  return new LockdConfigError("invalid_option", message);
}

/** Shows no long text: it may be a payload, or a URL with a password. */
function described(value: unknown): string {
  if (typeof value === "string") return value.length > 12 ? "a string" : `"${shown(value)}"`;
  if (typeof value === "function") return "a function";
  if (Array.isArray(value)) return "an array";
  if (value instanceof Promise) return "a promise";
  return isObject(value) ? "an object" : String(value);
}

export function isObject(value: unknown): value is Members {
  if (typeof value !== "object" || value === null) return false;
  return !Array.isArray(value) && !(value instanceof Promise);
}

function isBody(value: unknown): boolean {
  if (typeof value === "string" || typeof value === "function" || value === null) return true;
  if (ArrayBuffer.isView(value) || value instanceof Blob) return true;
  return isObject(value) && Symbol.asyncIterator in value;
}
