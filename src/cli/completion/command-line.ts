/** Splits a partly typed line into words as a POSIX shell would, and quotes completions. */

/** Of a longer line only this many trailing characters are read. */
export const lineLengthMax = 65_536;

export interface TypedLine {
  /** The words before the one being typed, including the program name. */
  readonly words: readonly string[];
  /** The word being typed, without quotes. */
  readonly current: string;
  /** The quote that is open at the cursor, if any. */
  readonly quote: "" | "'" | '"';
  /** The prefix of `current` that the shell keeps when it inserts a completion. */
  readonly lead: string;
}

interface Draft {
  text: string;
  /** Length of `text` up to and including its last unquoted word-break character. */
  leadLength: number;
  started: boolean;
}

const freshDraft = (): Draft => ({ text: "", leadLength: 0, started: false });

/** @param breaks readline's word-break characters; it replaces only the text after the last one */
export function readLine(line: string, breaks: string): TypedLine {
  const words: string[] = [];
  let draft = freshDraft();
  let quote: TypedLine["quote"] = "";
  const add = (text: string): void => {
    draft.text += text;
    draft.started = true;
  };
  for (let at = 0; at < line.length; at += 1) {
    const character = line[at] ?? "";
    const next = line[at + 1] ?? "";
    if (quote === "'" && character !== "'") add(character);
    else if (quote === '"' && character === "\\" && /["\\$`]/.test(next)) {
      add(next);
      at += 1;
    } else if (quote !== "") {
      if (character === quote) quote = "";
      else add(character);
    } else if (character === "'" || character === '"') {
      quote = character;
      draft.started = true;
      draft.leadLength = draft.text.length;
    } else if (character === "\\" && next !== "") {
      add(next);
      at += 1;
    } else if (/\s/.test(character)) {
      if (draft.started) words.push(draft.text);
      draft = freshDraft();
    } else {
      add(character);
      if (breaks.includes(character)) draft.leadLength = draft.text.length;
    }
  }
  return { words, current: draft.text, quote, lead: draft.text.slice(0, draft.leadLength) };
}

/** The part of `word` after `lead`, escaped for the open quote. */
export function writtenRest(word: string, { quote, lead }: Pick<TypedLine, "quote" | "lead">) {
  const rest = word.slice(lead.length);
  if (quote === "'") return rest.replaceAll("'", "'\\''");
  if (quote === '"') return rest.replace(/["\\$`]/g, "\\$&");
  return rest.replace(/[^A-Za-z0-9_./:@%+,=-]/gu, "\\$&");
}

/**
 * True when an untrusted name is safe to insert: it cannot be mistaken for a flag, trigger history
 * expansion (`!` inside double quotes) or send control characters to the terminal.
 */
export function isOfferable(name: string, { current, quote }: TypedLine): boolean {
  if (/\p{Cc}/u.test(name) || (quote === '"' && name.includes("!"))) return false;
  return !name.startsWith("-") || current.startsWith("-");
}
