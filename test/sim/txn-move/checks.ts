/**
 * Checks messages moved in transactions: each one enqueued once exists once, in some queue; a
 * transaction's response matches what became of its messages; and no message is delivered unless
 * its transaction was asked to commit.
 */
import type { Violation } from "../violation.ts";
import type { Move } from "./client.ts";

export interface Found {
  readonly messageId: string;
  readonly mark: string;
  readonly isStaged: boolean;
}

export function checkMoves(
  seen: { readonly moves: readonly Move[]; readonly found: readonly Found[] },
  seeded: readonly string[],
  delivered: readonly string[],
): readonly Violation[] {
  const violations: Violation[] = [];
  const violate = (property: string, text: string): void => {
    violations.push({ property, key: "", text, atMs: 0 });
  };
  const { moves, found } = seen;
  const countOf = (mark: string): number => found.filter((one) => one.mark === mark).length;
  for (const mark of seeded) {
    const count = countOf(mark);
    if (count === 0) violate("M01 not lost", `${mark} is nowhere`);
    if (count > 1) violate("M02 not doubled", `${mark} is there ${count} times`);
  }
  for (const { messageId, isStaged } of found) {
    if (isStaged) violate("M03 finished", `${messageId} still waits for its transaction`);
  }
  for (const move of moves) {
    const marks = [...move.sent.values()];
    const isBundle = move.taken === undefined && marks.length > 1;
    const there = marks.filter((mark) => countOf(mark) > 0).length;
    const shown = JSON.stringify({ ...move, sent: [...move.sent] });
    const isWhole = there === marks.length;
    if (isBundle && there > 0 && !isWhole) violate("M04 atomicity", `only ${there}: ${shown}`);
    if (isBundle && move.answered !== undefined && isWhole !== (move.answered === "commit")) {
      violate("M05 answer", `${there} there: ${shown}`);
    }
    if (move.asked === "commit") continue;
    for (const messageId of move.sent.keys()) {
      const isOut =
        delivered.includes(messageId) || found.some((one) => one.messageId === messageId);
      if (isOut) violate("M06 before commit", `${messageId} came out of ${shown}`);
    }
  }
  return violations;
}
