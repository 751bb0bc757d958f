import { canonicalNumber } from "../decimal.ts";

/** Detects numbers that a double might not hold exactly; only then is the slow reviver needed. */
const delicateNumber = /\d[.eE]|\d{16}/;

/** TypeScript's lib types do not have the reviver's third argument yet. */
type Reviver = (name: string, value: unknown, context?: { readonly source?: string }) => unknown;

/**
 * Like JSON.parse, but a number that would lose precision as a double becomes a string of its
 * canonical decimal, which means the same in a selector.
 * @throws SyntaxError
 */
export function parseKeepingDigits(text: string): unknown {
  if (!delicateNumber.test(text)) return JSON.parse(text);
  try {
    return (JSON.parse as (text: string, reviver: Reviver) => unknown)(text, keepDigits);
  } catch (error) {
    // JSON.parse recurses to call a reviver, so deep nesting overflows the stack.
    if (error instanceof RangeError) throw new SyntaxError("nested too deeply", { cause: error });
    throw error;
  }
}

const keepDigits: Reviver = (_name, value, context) => {
  if (typeof value !== "number" || context?.source === undefined) return value;
  const exact = canonicalNumber(context.source);
  return exact === undefined || exact === canonicalNumber(String(value)) ? value : exact;
};
