import { failure } from "../../api/errors.ts";
import { orUndefined } from "../../api/or-undefined.ts";

type Pair = readonly [name: string, value: string];

const trueWords = ["1", "true", "on", "yes"];

/** Limit of parameters: room for a selector of the most clauses. */
const parametersMax = 40_000;

/** Limit of parameters that cannot be decoded; each costs an exception. */
const malformedParametersMax = 100;

/** The query of a request target: form decoding, first value wins. */
export class Query {
  readonly #text: string;
  #pairs: readonly Pair[] | undefined;

  constructor(text: string) {
    this.#text = text;
  }

  /** All decoded pairs in their order; malformed ones are left out. @throws malformed_request */
  get pairs(): readonly Pair[] {
    this.#pairs ??= pairsIn(this.#text);
    return this.#pairs;
  }

  get(name: string): string | undefined {
    for (const pair of this.pairs) if (pair[0] === name) return pair[1];
    return undefined;
  }

  /** `1 true on yes` in any case; everything else is false. */
  flag(name: string): boolean {
    return trueWords.includes(this.get(name)?.toLowerCase() ?? "");
  }
}

/** The text, or undefined if it is empty or only white space. */
export function nonBlank(text: string | undefined): string | undefined {
  return text?.trim() === "" ? undefined : text;
}

function pairsIn(text: string): Pair[] {
  const pairs: Pair[] = [];
  let malformed = 0;
  for (let from = 0, end = 0, count = 1; from < text.length; from = end + 1, count += 1) {
    if (count > parametersMax || malformed > malformedParametersMax) {
      const most = `${parametersMax} parameters, or ${malformedParametersMax} malformed ones`;
      throw failure("malformed_request", `the URL has more than ${most}`);
    }
    end = indexOrEnd(text, "&", from);
    const pair = text.slice(from, end);
    const at = indexOrEnd(pair, "=", 0);
    const name = decode(pair.slice(0, at));
    const value = decode(pair.slice(at + 1));
    if (name === undefined || value === undefined) malformed += 1;
    else if (name !== "") pairs.push([name, value]);
  }
  return pairs;
}

function indexOrEnd(text: string, sought: string, from: number): number {
  const at = text.indexOf(sought, from);
  return at === -1 ? text.length : at;
}

function decode(text: string): string | undefined {
  if (!text.includes("%") && !text.includes("+")) return text;
  return orUndefined(() => decodeURIComponent(text.replaceAll("+", " ")));
}
