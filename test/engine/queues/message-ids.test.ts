import { expect, test } from "vitest";
import { isMessageId, MessageIds, timeOfMessageId } from "../../../src/engine/queues/message.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { testEngine } from "../../support/test-engine.ts";

test("ids increase when the counter is used up, and after an id from a faster clock", () => {
  const { clock } = testEngine();
  const ids = new MessageIds({ clock, random: systemRandom() });
  const made = Array.from({ length: 4_200 }, () => ids.next());
  expect(made.map(timeOfMessageId).at(-1)).toBe(clock.wallMs() + 1);
  const ahead = "01ffffff-ffff-7fff-bfff-ffffffffffff";
  made.push(ids.next(made[0]), ahead, ids.next(ahead), ids.next());
  expect(made).toEqual([...new Set(made)].sort());
  expect(made.every(isMessageId)).toBe(true);
  expect(new MessageIds({ clock, random: systemRandom() }).next(ahead) > ahead).toBe(true);
});

test("a clock with fractions of a millisecond gives well-formed ids", async () => {
  const { clock } = testEngine();
  await clock.advance(0.2);
  expect(isMessageId(new MessageIds({ clock, random: systemRandom() }).next())).toBe(true);
});
