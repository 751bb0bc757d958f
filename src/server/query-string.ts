import { orUndefined } from "../api/or-undefined.ts";
/** The query of a request target: form decoding, first value wins. */
export class Query {
  readonly #text: string;
  #pairs: readonly (readonly [name: string, value: string])[] | undefined;

  constructor(text: string) {
    this.#text = text;
  }

  /** All decoded pairs in their order; malformed ones are left out. */
  get pairs(): readonly (readonly [name: string, value: string])[] {
    this.#pairs ??= this.#text.split("&").flatMap((pair) => {
      const [name = "", ...value] = pair.split("=");
      const decoded = [decode(name), decode(value.join("="))] as const;
      return decoded[0] && decoded[1] !== undefined ? [[decoded[0], decoded[1]]] : [];
    });
    return this.#pairs;
  }

  get(name: string): string | undefined {
    return this.pairs.find(([own]) => own === name)?.[1];
  }

  /** `1 true on yes` in any case; everything else is false. */
  flag(name: string): boolean {
    return ["1", "true", "on", "yes"].includes(this.get(name)?.toLowerCase() ?? "");
  }
}

/** The text, or undefined if it is empty or only white space. */
export function nonBlank(text: string | undefined): string | undefined {
  return text?.trim() === "" ? undefined : text;
}

function decode(text: string): string | undefined {
  if (!text.includes("%") && !text.includes("+")) return text;
  return orUndefined(() => decodeURIComponent(text.replaceAll("+", " ")));
}
