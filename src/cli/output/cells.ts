/** Text in terminal cells: cleaned of control characters, cut and padded to a width. */

/**
 * Control, bidirectional and invisible formatting characters: in a key, an owner or a state they
 * could rewrite the screen.
 */
const unprintable = new RegExp(
  "[\\u0000-\\u001f\\u007f-\\u009f\\u00ad\\u061c\\u200b-\\u200f\\u2028-\\u202e" +
    "\\u2060-\\u206f\\ufeff\\ufff9-\\ufffb]",
  "gu",
);

/**
 * Emoji modifiers and variation selectors. Terminals disagree on the width of an emoji that has
 * them, which would misalign the following columns.
 */
const emojiModifiers = /[\ufe00-\ufe0f\u20e3\u{1f3fb}-\u{1f3ff}]/gu;

/** Several emoji drawn as one, such as a family. */
const joinedEmoji = /(\p{Extended_Pictographic})(?:\u200d\p{Extended_Pictographic})+/gu;

/** Regional indicators: some terminals draw a pair of them as a flag. */
const flagLetter = /[\u{1f1e6}-\u{1f1ff}]/gu;
const firstFlagLetter = 0x1f1e6;

/** Two cells wide: East Asian wide and fullwidth forms, and emoji. */
const wide = new RegExp(
  "[\\u1100-\\u115f\\u2e80-\\u303e\\u3041-\\u4dbf\\u4e00-\\ua4cf\\uac00-\\ud7a3\\uf900-\\ufaff" +
    "\\ufe30-\\ufe6f\\uff00-\\uff60\\uffe0-\\uffe6\\u{20000}-\\u{3fffd}\\p{Emoji_Presentation}]",
  "u",
);

/** Combining marks, which have no width. */
const combining = /\p{Mn}|\p{Me}/u;

const printableAscii = /^[\x20-\x7e]*$/;

/** Makes text safe to print and equally wide on all terminals, marking unprintable characters. */
export function clean(text: string): string {
  if (printableAscii.test(text)) return text;
  return text
    .toWellFormed()
    .replace(emojiModifiers, "")
    .replace(joinedEmoji, "$1")
    .replace(flagLetter, (letter) =>
      String.fromCharCode(65 + (letter.codePointAt(0) ?? 0) - firstFlagLetter),
    )
    .replace(unprintable, "�");
}

function widthOf(character: string): number {
  if (combining.test(character)) return 0;
  return wide.test(character) ? 2 : 1;
}

/** Width of cleaned text in terminal cells. */
export function cellWidth(text: string): number {
  if (printableAscii.test(text)) return text.length;
  let width = 0;
  for (const character of text) width += widthOf(character);
  return width;
}

/** The longest prefix that fits. */
function head(text: string, width: number): string {
  if (printableAscii.test(text)) return text.slice(0, width);
  let used = 0;
  let out = "";
  for (const character of text) {
    used += widthOf(character);
    if (used > width) break;
    out += character;
  }
  return out;
}

/** The longest suffix that fits. */
function tail(text: string, width: number): string {
  let used = 0;
  let out = "";
  for (const character of [...text].reverse()) {
    used += widthOf(character);
    if (used > width) break;
    out = character + out;
  }
  return out;
}

export type Cut = "end" | "middle";

/** Cleans text and truncates it to `width`, marking the omission with an ellipsis. */
export function cut(raw: string, width: number, where: Cut = "end"): string {
  const text = clean(raw);
  if (width <= 0) return "";
  if (cellWidth(text) <= width) return text;
  if (where === "end" || width < 9) return `${head(text, width - 1)}…`;
  const front = Math.ceil((width - 1) / 2);
  return `${head(text, front)}…${tail(text, width - 1 - front)}`;
}

/** Cleans text and wraps it to `width`, at spaces where possible. */
export function wrapText(raw: string, width: number): readonly string[] {
  const text = clean(raw);
  const lines: string[] = [];
  let from = 0;
  for (;;) {
    // Measure only a bounded slice per line, however long the text is.
    const fitting = head(text.slice(from, from + 2 * width), width);
    if (from + fitting.length >= text.length) return [...lines, fitting];
    const blank = fitting.lastIndexOf(" ");
    const length = blank > width / 2 ? blank + 1 : Math.max(1, fitting.length);
    lines.push(text.slice(from, from + length));
    from += length;
  }
}

export interface FitOptions {
  readonly align?: "left" | "right" | undefined;
  readonly cut?: Cut | undefined;
}

/** Truncates or pads to exactly `width` cells. */
export function fitText(raw: string, width: number, options: FitOptions = {}): string {
  const text = cut(raw, width, options.cut);
  const space = " ".repeat(Math.max(0, width - cellWidth(text)));
  return options.align === "right" ? space + text : text + space;
}
