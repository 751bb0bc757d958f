import { failure } from "../../../../api/errors.ts";
import { stringEnd } from "../../../../api/json-text.ts";
import { canonicalNumber } from "./decimal.ts";

/** The limit on numbers that are kept digit by digit: each is slow, and may grow to a kilobyte. */
const preciseNumbersMax = 10_000;

/** Matches numbers that a double might not hold exactly. */
const preciseNumber = /\d[eE]|\d[\d.]{15}/;

/**
 * Like JSON.parse, but a number that would lose precision as a double becomes a string of its
 * canonical decimal, which means the same in a selector.
 * @throws SyntaxError; invalid_selector for too many such numbers
 */
export function parseKeepingDigits(text: string): unknown {
  const plain: unknown = JSON.parse(text);
  const tokens = /"|-?\d[\d.eE+-]*/g;
  let quoted = "";
  let from = 0;
  let count = 0;
  for (let found = tokens.exec(text); found !== null; found = tokens.exec(text)) {
    const { 0: literal, index } = found;
    if (literal === '"') tokens.lastIndex = stringEnd(text, index);
    if (!preciseNumber.test(literal)) continue;
    const printed = String(Number(literal));
    if (printed === literal) continue;
    count += 1;
    if (count > preciseNumbersMax) {
      const what = "numbers with an exponent or with more digits than a double holds";
      throw failure("invalid_selector", `a selector has at most ${preciseNumbersMax} ${what}`);
    }
    const exact = canonicalNumber(literal);
    if (exact === undefined || exact === canonicalNumber(printed)) continue;
    quoted += `${text.slice(from, index)}"${exact}"`;
    from = tokens.lastIndex;
  }
  return from === 0 ? plain : JSON.parse(quoted + text.slice(from));
}
