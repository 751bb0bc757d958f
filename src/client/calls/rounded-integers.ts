/**
 * Remembers the integers that JavaScript rounds in the states that a client reads. A number alone
 * does not show whether it was rounded: a program may mean 6.02e23, or its own nanoseconds.
 */

import { orUndefined } from "../../api/or-undefined.ts";
import { RecentMap } from "../../platform/bytes/recent-map.ts";

/** In compact JSON, and without its sign. */
const longInteger = /(?<=(?:^|[:,[])-?)\d{16,}(?![\d.eE])/g;

const roundedBytesMax = 1024 * 1024;

/** By the options of each client: the results of rounding without their signs, until it warns. */
export const roundedIntegers = new WeakMap<object, RecentMap<true> | "warned">();

/** @param state the result of parsing `json` */
export function noteRoundedIntegers(options: object, json: string, state: unknown): void {
  if (!hasUnsafeInteger(state)) return;
  let known = roundedIntegers.get(options);
  if (known === "warned") return;
  for (const literal of json.match(longInteger) ?? []) {
    const written = String(Number(literal));
    if (written === literal || digitsOf(written) === digitsOf(literal)) continue;
    known ??= new RecentMap(roundedBytesMax);
    known.set(written, true);
    roundedIntegers.set(options, known);
  }
}

/** Far cheaper than a search of JSON that has many digits. False if the stack is too small. */
function hasUnsafeInteger(value: unknown): boolean {
  return orUndefined(() => isUnsafe(value)) === true;
}

function isUnsafe(value: unknown): boolean {
  if (typeof value === "number") return Math.abs(value) > Number.MAX_SAFE_INTEGER;
  return typeof value === "object" && value !== null && containsUnsafe(value);
}

/** Apart from `isUnsafe`, so that the compiler inlines that and a plain value costs no call. */
function containsUnsafe(parent: object): boolean {
  if (Array.isArray(parent)) {
    for (let at = 0; at < parent.length; at += 1) if (isUnsafe(parent[at])) return true;
  } else {
    for (const name in parent) if (isUnsafe(parent[name as keyof object])) return true;
  }
  return false;
}

/** The significant digits, which are the same for 1e+21 and its 22 digits. */
function digitsOf(number: string): string {
  return number.replace(/\.|e.*|(?<!0)0+$/g, "");
}
