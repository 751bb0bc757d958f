/**
 * The characters that can drive a terminal, break a line or reorder it: C0 and C1 controls, DEL,
 * the line and paragraph separators, and the bidirectional controls.
 */
export const controlCharacters =
  /[^ -~\u00a0-\uffff]|[\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g;

const shortEscapes: Readonly<Record<string, string>> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

/**
 * Writes control characters as JSON escapes. Everything that lockd prints or logs as text passes
 * through here. Compact JSON stays valid and keeps its value, so a writer need not know the format.
 * @param allowed control characters that belong to the layout
 * @example escapeControls("a\n\u001b[2J") // a\n\u001b[2J, with the backslashes
 */
export function escapeControls(text: string, allowed = ""): string {
  return text.replace(controlCharacters, (control) => {
    if (allowed.includes(control)) return control;
    return shortEscapes[control] ?? `\\u${control.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}
