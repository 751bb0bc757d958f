/** What stands between a program and each method of the library: checks, and the caller's stack. */
import { LockdError } from "../../api/errors.ts";
import { checkArguments, type Signature } from "./argument-checks.ts";

type Method = (this: unknown, ...args: unknown[]) => unknown;

/** Returns the arguments to pass on. */
type Check = (args: unknown[]) => unknown[];

/** Errors that came out of a caller's function; their stacks lead into it already. */
const passedOn = new WeakSet<object>();

/** Except these: the function returned our promise without awaiting it, and so left no frame. */
const unplaced = new WeakSet<object>();

/**
 * Replaces the methods of `target` that `signatures` names. They then refuse wrong arguments, and
 * their errors point at the caller. Those in `atOnce` return no promise.
 */
export function guard<Target extends object>(
  target: Target,
  signatures: { readonly [Name in keyof Target]?: Signature },
  atOnce: readonly string[] = [],
): Target {
  const methods = target as Record<string, Method>;
  for (const [name, parameters] of Object.entries(signatures as Record<string, Signature>)) {
    const method = methods[name];
    if (method === undefined) continue;
    const takesWork = parameters.length === 0 || parameters.some(([, kind]) => kind === "function");
    const required = parameters.filter(([each]) => !each.endsWith("?"));
    // Most calls have no options, and often nothing else to check.
    const unchecked = required.every(([, kind]) => kind === "any") ? required.length : -1;
    const checked: Check = (args) => {
      if (args.length > unchecked) checkArguments(name, parameters, args);
      return takesWork && args.some(isFunction) ? args.map(markingErrors) : args;
    };
    methods[name] = (atOnce.includes(name) ? immediate : promising)(method, checked);
  }
  return target;
}

function promising(method: Method, checked: Check): Method {
  return async function call(...args) {
    try {
      return await method.apply(this, checked(args));
    } catch (error) {
      throw atCaller(error, call);
    }
  };
}

function immediate(method: Method, checked: Check): Method {
  const withHandler = promising(method, checked);
  return function call(...args) {
    if (args.some(isFunction)) return withHandler.apply(this, args);
    try {
      const result = method.apply(this, checked(args)) as { next?: Method } | undefined;
      if (result?.next !== undefined) result.next = promising(result.next, (same) => same);
      return result;
    } catch (error) {
      throw atCaller(error, call);
    }
  };
}

function isFunction(value: unknown): value is Method {
  return typeof value === "function";
}

function markingErrors(arg: unknown): unknown {
  return isFunction(arg) ? (...args: unknown[]) => runCallersWork(arg, args) : arg;
}

async function runCallersWork(work: Method, args: unknown[]): Promise<unknown> {
  try {
    return await work(...args);
  } catch (error) {
    if (error instanceof LockdError && !unplaced.delete(error)) passedOn.add(error);
    throw error;
  }
}

/**
 * Makes the stack of one of our errors begin at the caller of `entry`, whose line Node.js then
 * prints. Where it was made, its ten frames were all ours. Only a failure pays for this: V8 finds
 * the callers that await `entry` afterwards.
 */
export function atCaller(error: unknown, entry: (...args: never[]) => unknown): unknown {
  if (!(error instanceof LockdError) || passedOn.has(error)) return error;
  const probe: { stack?: unknown } = {};
  Error.captureStackTrace(probe, entry);
  // Read from a probe: once the error's own stack was read, Node.js no longer finds its line.
  const [frame] = /\n\s+at (?!.*node:internal).*/.exec(String(probe.stack)) ?? [];
  // If nobody awaits the call, our frames are better than none.
  if (frame !== undefined) Error.captureStackTrace(error, entry);
  if (frame?.includes(runCallersWork.name)) unplaced.add(error);
  hideAbsent(error);
  if (error.cause instanceof LockdError) hideAbsent(error.cause);
  return error;
}

/** A printed error need not list what it does not have. */
function hideAbsent(error: LockdError): void {
  for (const [name, value] of Object.entries(error)) {
    if (value === undefined) Object.defineProperty(error, name, { enumerable: false });
  }
}
