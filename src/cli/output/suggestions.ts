/** Commands that a message suggests. They are built from what the user typed, and safe to paste. */
import { plainText, shellWord, withoutSecrets } from "../../platform/text.ts";

/** A longer command would hide the rest of its message. */
const lengthMax = 300;

/**
 * The words as a line for a shell. Undefined if a message would alter the line, by masking a secret
 * or escaping a control character: pasted, it would then do something else.
 */
export function shellLine(words: readonly string[]): string | undefined {
  const quoted = words.map((word) => {
    const [flag = ""] = /^--[\w-]+=/.exec(word) ?? [];
    return flag + shellWord(word.slice(flag.length));
  });
  const line = quoted.join(" ");
  return line.length <= lengthMax && plainText(withoutSecrets(line)) === line ? line : undefined;
}
