/** Redrawing the table of `lockd top` in place. */
import { expect, test } from "vitest";
import { tableScreen } from "../../../../src/features/watch/cli/top.ts";

/** The text of a screen without its escape sequences. */
const visibleText = (screen: string): string => screen.replaceAll(/\u001b\[(\?7[lh]|[HJK])/g, "");

test("every line is cleared to its end, and so is the screen below", () => {
  const screen = tableScreen("one\ntwo\n", 24);
  expect(screen).toBe("\u001b[H\u001b[?7lone\u001b[K\ntwo\u001b[K\n\u001b[J\u001b[?7h");
});

test("lines that do not fit are counted, and the last row is left to the cursor", () => {
  expect(visibleText(tableScreen("1\n2\n3\n4\n", 5))).toBe("1\n2\n3\n4\n");
  expect(visibleText(tableScreen("1\n2\n3\n4\n5\n", 5))).toBe(
    "1\n2\n3\n... 2 more lines in a taller window\n",
  );
  expect(visibleText(tableScreen("1\n2\n", 1))).toBe("... 2 more lines in a taller window\n");
});
