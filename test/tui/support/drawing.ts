/** Every test draws the dashboard through these, so that no screen can show a missing value. */
import { type Line, lineText, type RenderContext } from "../../../src/tui/view/line.ts";
import { screenLines as uncheckedLines } from "../../../src/tui/view/screen.ts";
import { screenReaderLines as uncheckedSentences } from "../../../src/tui/view/screen-reader.ts";
import type { DashboardState } from "../../../src/tui/view-model/state.ts";
import { checkedScreen } from "./checked-screen.ts";

export function screenLines(context: RenderContext): readonly Line[] {
  const lines = uncheckedLines(context);
  checkedScreen(lines.map(lineText).join("\n"));
  return lines;
}

export function screenReaderLines(state: DashboardState): readonly string[] {
  const sentences = uncheckedSentences(state);
  checkedScreen(sentences.join("\n"));
  return sentences;
}
