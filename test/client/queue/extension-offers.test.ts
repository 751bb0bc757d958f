/** An offer goes to exactly one side. */
import { expect, onTestFinished, test, vi } from "vitest";
import { ExtensionOffers } from "../../../src/client/queue/extension-offers.ts";
import { until } from "../../support/until.ts";

test("the thread takes the offers that stay, also after it has slept", async () => {
  const offers = new ExtensionOffers();
  const taken: string[] = [];
  void new ExtensionOffers(offers.memory).takeAll((text) => taken.push(text));
  expect(offers.offer("a longer one that is withdrawn")?.()).toBe(true);
  const withdraw = offers.offer("stays €");
  await until(() => expect(taken).toEqual(["stays €"]));
  expect(withdraw?.()).toBe(false);
  offers.offer("next");
  await until(() => expect(taken).toEqual(["stays €", "next"]));
});

test("an offer is refused if it is too long or no slot is free", () => {
  const offers = new ExtensionOffers();
  expect(offers.offer("€".repeat(342))).toBeUndefined();
  const [first] = Array.from({ length: 256 }, () => offers.offer("x"));
  expect(offers.offer("x")).toBeUndefined();
  first?.();
  expect(offers.offer("x")).toBeDefined();
});

test("the thread's program is needed only when an offer remains", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const offers = new ExtensionOffers();
  const ofThread = new ExtensionOffers(offers.memory);
  const marked = vi.spyOn(ofThread, "markNeeded");
  const needed = ofThread.untilNeeded();
  for (let job = 0; job < 10; job += 1) {
    const withdraw = offers.offer("short");
    vi.advanceTimersByTime(900);
    withdraw?.();
  }
  expect(marked).not.toHaveBeenCalled();
  const withdraw = offers.offer("long");
  vi.advanceTimersByTime(2_000);
  await needed;
  expect(withdraw?.()).toBe(true);
  expect(vi.getTimerCount()).toBe(0);
  // A thread that starts after the mark does not wait.
  await new ExtensionOffers(offers.memory).untilNeeded();
});
