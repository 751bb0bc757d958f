/** Which writes of a message make room in a subscription's window. */
import { expect, test } from "vitest";
import type { Delivery } from "../../../src/api/queues.ts";
import { DeliveryWindow, DeliveryWindows } from "../../../src/engine/queues/delivery-window.ts";
import type { Message } from "../../../src/engine/queues/message.ts";
import { checkDequeue } from "../../../src/engine/queues/requests.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function twoWindows() {
  const clock = new ManualClock();
  const all = new DeliveryWindows();
  const delivery = (messageId: string, fencingToken: number): Delivery => {
    const lease = { leaseId: `l${fencingToken}`, leaseExpiresAtMs: clock.wallMs() + 1_000 };
    return { messageId, fencingToken, ...lease } as Delivery;
  };
  const request = checkDequeue({ queue: "jobs", owner: "me" }, "default");
  const one = new DeliveryWindow(all, clock, request);
  const other = new DeliveryWindow(all, clock, request);
  return { clock, all, one, other, delivery };
}

function leased(fencingToken: number, notVisibleUntilMs = 0): Message {
  return { fencingToken, lease: { id: `l${fencingToken}` }, notVisibleUntilMs } as Message;
}

test("a settled message wakes the window that has it, and no other", async () => {
  const { clock, all, one, other, delivery } = twoWindows();
  one.add(delivery("a", 1));
  other.add(delivery("b", 1));
  const woken: string[] = [];
  void one.room(900).then(() => woken.push("one"));
  void other.room(900).then(() => woken.push("other"));
  all.changed("a", undefined);
  await clock.advance(1);
  expect([woken, one.size, other.size]).toEqual([["one"], 0, 1]);
});

test("a message that is in two windows leaves each with its own lease", () => {
  const { all, one, other, delivery } = twoWindows();
  one.add(delivery("a", 1));
  other.add(delivery("a", 2));
  all.changed("a", leased(2));
  expect([one.size, other.size]).toEqual([0, 1]);
  all.changed("a", undefined);
  expect(other.size).toBe(0);
});

test("an enqueue that is reported after its delivery makes no room", () => {
  const { all, one, delivery } = twoWindows();
  one.add(delivery("a", 1));
  all.changed("a", { fencingToken: 0 } as Message);
  expect(one.size).toBe(1);
});

test("a lease that runs out makes room, unless it was extended", async () => {
  const { clock, all, one, delivery } = twoWindows();
  one.add(delivery("a", 1));
  one.add(delivery("b", 1));
  all.changed("b", leased(1, clock.wallMs() + 5_000));
  await Promise.all([one.room(1_000), clock.advance(1_000)]);
  expect(one.deliveries.map(({ messageId }) => messageId)).toEqual(["b"]);
});
