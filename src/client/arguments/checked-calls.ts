/**
 * Wraps the library's methods, so that they validate their arguments, keep their options as they
 * were at the call, and their errors have the caller's stack.
 */
import { LockdError } from "../../api/errors.ts";
import { checkArguments, type Signature } from "./argument-checks.ts";
import { copyOfOptions, withoutNulls } from "./copies.ts";

type Method = (this: unknown, ...args: unknown[]) => unknown;

/** Returns the arguments to pass on. */
type Check = (args: unknown[]) => unknown[];

/** Errors that a caller's function threw. Their stacks already point into that function. */
const thrownByCaller = new WeakSet<object>();

/**
 * Errors whose stack lacks the caller's function, which returned our promise without awaiting it.
 */
const withoutCallerFrame = new WeakSet<object>();

/**
 * Wraps the methods of `target` that `signatures` names. They then refuse wrong arguments, and
 * their errors point at the caller. The methods named in `synchronous` return no promise.
 */
export function checkCalls<Target extends object>(
  target: Target,
  signatures: { readonly [Name in keyof Target]?: Signature },
  synchronous: readonly string[] = [],
): Target {
  const methods = target as Record<string, Method>;
  for (const [name, parameters] of Object.entries(signatures as Record<string, Signature>)) {
    const method = methods[name];
    if (method === undefined) continue;
    const takesWork = parameters.length === 0 || parameters.some(([, kind]) => kind === "function");
    const required = parameters.filter(([parameter]) => !parameter.endsWith("?"));
    // Most calls have no options, and often nothing else to check.
    const unchecked = required.every(([, kind]) => kind === "any") ? required.length : -1;
    const check: Check = (args) => {
      if (args.length > unchecked) {
        checkArguments(name, parameters, args);
        copyOptions(parameters, args);
      }
      return takesWork && args.some(isFunction) ? args.map(markErrorsOf) : args;
    };
    methods[name] = (synchronous.includes(name) ? wrapSync : wrapAsync)(method, check);
  }
  return target;
}

/** The methods that take data, such as a payload or a state, copy it themselves. */
function copyOptions(parameters: Signature, args: unknown[]): void {
  for (let at = 0; at < args.length; at += 1) {
    const kind = parameters[at]?.[1];
    if (kind !== "any" && kind !== "payload") args[at] = copyOfOptions(args[at]);
    if (typeof kind === "object") args[at] = withoutNulls(args[at], kind);
    if (kind === "object") args[at] = withoutNulls(args[at]);
    if (args[at] === null && parameters[at]?.[0].endsWith("?")) args[at] = undefined;
  }
}

function wrapAsync(method: Method, check: Check): Method {
  return async function call(...args) {
    try {
      return await method.apply(this, check(args));
    } catch (error) {
      throw atCaller(error, call);
    }
  };
}

function wrapSync(method: Method, check: Check): Method {
  const withHandler = wrapAsync(method, check);
  return function call(...args) {
    if (args.some(isFunction)) return withHandler.apply(this, args);
    try {
      const result = method.apply(this, check(args)) as { next?: Method } | undefined;
      if (result?.next !== undefined) result.next = wrapAsync(result.next, (same) => same);
      return result;
    } catch (error) {
      throw atCaller(error, call);
    }
  };
}

function isFunction(value: unknown): value is Method {
  return typeof value === "function";
}

function markErrorsOf(argument: unknown): unknown {
  return isFunction(argument) ? (...args: unknown[]) => runCallersWork(argument, args) : argument;
}

async function runCallersWork(work: Method, args: unknown[]): Promise<unknown> {
  try {
    return await work(...args);
  } catch (error) {
    if (error instanceof LockdError && !withoutCallerFrame.delete(error)) thrownByCaller.add(error);
    throw error;
  }
}

/**
 * Makes the stack of a LockdError begin at the caller of `entry`, so that Node.js prints the
 * caller's line. The original stack has only frames of this library. A successful call pays nothing
 * for this, because V8 finds the awaiting callers when the stack is captured.
 */
export function atCaller(error: unknown, entry: (...args: never[]) => unknown): unknown {
  if (!(error instanceof LockdError) || thrownByCaller.has(error)) return error;
  const probe: { stack?: unknown } = {};
  Error.captureStackTrace(probe, entry);
  // Once an error's own stack has been read, Node.js no longer prints its source line.
  const [frame] = /\n\s+at (?!.*node:internal).*/.exec(String(probe.stack)) ?? [];
  // If nobody awaits the call, our frames are better than none.
  if (frame !== undefined) Error.captureStackTrace(error, entry);
  if (frame?.includes(runCallersWork.name)) withoutCallerFrame.add(error);
  hideAbsent(error);
  if (error.cause instanceof LockdError) hideAbsent(error.cause);
  return error;
}

/** Keeps undefined properties out of a printed error. */
function hideAbsent(error: LockdError): void {
  for (const [name, value] of Object.entries(error)) {
    if (value === undefined) Object.defineProperty(error, name, { enumerable: false });
  }
}
