/** An offer goes to exactly one side. */
import { expect, test } from "vitest";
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
