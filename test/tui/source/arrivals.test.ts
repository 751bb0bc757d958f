/** Without events, each new message counts in exactly one poll. */
import { expect, onTestFinished, test } from "vitest";
import { countArrivals, messagesSince } from "../../../src/tui/source/arrivals.ts";
import { testEngine } from "../../support/test-engine.ts";

function site() {
  const { engine, clock } = testEngine();
  onTestFinished(() => engine.close());
  const sendAndPoll = async () => {
    await engine.queues.enqueue({ queue: "mail" }, Buffer.from("x"));
    const overview = await engine.observation.overview({});
    await clock.advance(2_000);
    return overview;
  };
  return { engine, sendAndPoll };
}

test("old messages are no arrivals", async () => {
  const { engine, sendAndPoll } = site();
  const [previous, current] = [await sendAndPoll(), await sendAndPoll()];
  const lists = await messagesSince(engine, previous, {});
  expect(countArrivals(lists, current).get("default/mail")).toBe(1);
});

test("a message that is dated after the overview does not count yet", async () => {
  const { engine, sendAndPoll } = site();
  const [previous, current] = [await sendAndPoll(), await sendAndPoll()];
  await sendAndPoll();
  const lists = await messagesSince(engine, previous, {});
  expect(countArrivals(lists, current).get("default/mail")).toBe(1);
});
