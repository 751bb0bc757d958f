/** A stored error, for people to read. It may be any JSON: a nack stores what it is given. */
import { isJsonObject, plainJson } from "./json-text.ts";

/** Values that are nested deeper are printed as JSON. A dead letter's causes are at depth 3. */
const depthMax = 6;

/**
 * Everything in a stored error, with a line for each field and for each line of a text. Control
 * characters are not escaped.
 * @example errorLines({ causes: ["a", "b"] }) // ["causes:", "  a", "  b"]
 */
export function errorLines(lastError: unknown): string[] {
  return lastError === undefined ? [] : linesOf(plainJson(lastError), 0);
}

function linesOf(value: unknown, depth: number): string[] {
  if (typeof value === "string") return value.trimEnd().split(/\r?\n/);
  if (typeof value !== "object" || value === null) return [String(value)];
  if (depth === depthMax || Object.keys(value).length === 0) return [jsonOf(value)];
  if (Array.isArray(value)) return value.flatMap((item) => linesOf(item, depth + 1));
  return Object.entries(value).flatMap(([name, field]) => {
    const lines = linesOf(field, depth + 1);
    if (lines.length === 1) return [`${name}: ${lines[0]}`];
    return [`${name}:`, ...lines.map((line) => `  ${line}`)];
  });
}

function jsonOf(value: object): string {
  try {
    return JSON.stringify(value);
  } catch {
    return "(nested too deeply)";
  }
}

/** In a stored stack, this line precedes the frames that stand in for the error's own. */
export const consumerStartTitle = "In the handler of the consumer that was started:";

export interface ErrorPlace {
  /** `file:line` */
  readonly place: string;
  /** True if the error names no such place, and this is where its consumer was started. */
  readonly isConsumerStart: boolean;
}

/**
 * The first frame of a stored error's stack in the user's own code, or else in a package other than
 * lockd. Undefined without such a frame.
 */
export function errorPlace(lastError: unknown): ErrorPlace | undefined {
  const stored = plainJson(lastError);
  const error = isJsonObject(stored) ? (stored.previous ?? stored) : undefined;
  if (!isJsonObject(error) || typeof error.stack !== "string") return undefined;
  const outside = error.stack.split(consumerStartTitle).flatMap((part, at) =>
    part.split("\n").flatMap((line) => {
      const place = placeOf(line);
      return place === undefined || isInLockd(place) ? [] : { place, isConsumerStart: at > 0 };
    }),
  );
  return outside.find(({ place }) => !/[/\\]node_modules[/\\]/.test(place)) ?? outside[0];
}

/** `file:line` of a line of a stack, unless it has none or is in Node.js itself. */
export function placeOf(frame: string): string | undefined {
  const call = /^\s+at (?:async )?(.*):\d+\)?$/.exec(frame)?.[1];
  const place = frame.endsWith(")") ? call?.slice(call.indexOf(" (") + 2) : call;
  if (place === undefined || /^(?:node:|eval at )/.test(place)) return undefined;
  return place.startsWith("file://") ? pathOf(place) : place;
}

function pathOf(url: string): string {
  const path = url.replace(/^file:\/\/(?:\/(?=[a-z]:))?/i, "");
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}

/** A linked or checked-out lockd is not in `node_modules`, but is likely the one that runs here. */
function isInLockd(place: string): boolean {
  const ownFolder = /^.*\/(?:dist|src)\//.exec(pathOf(import.meta.url))?.[0];
  if (ownFolder !== undefined && place.startsWith(ownFolder)) return true;
  return /[/\\]node_modules[/\\]lockd[/\\]/.test(place);
}
