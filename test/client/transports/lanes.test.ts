import { expect, test } from "vitest";
import { keyCalls } from "../../../src/api/operations/keys.ts";
import {
  Admission,
  CallWindow,
  lanePlaces,
} from "../../../src/client/transports/http/admission.ts";
import { OutgoingCall } from "../../../src/client/transports/http/outgoing-call.ts";
import { Lanes } from "../../../src/client/transports/lanes.ts";
import { ManualClock } from "../../support/manual-clock.ts";

test("the new places of a lane that has grown go to the calls that wait", async () => {
  let places = 1;
  const lanes = new Lanes(new ManualClock(), () => places);
  expect(lanes.tryEnter("acquire")).toBe(true);
  const waits = [1, 2, 3].map(() => lanes.wait("acquire", undefined, Infinity));
  places = 2;
  expect(lanes.tryEnter("acquire")).toBe(false);
  lanes.leave("acquire");
  lanes.dismiss();
  expect(await Promise.all(waits)).toEqual([true, true, false]);
});

const request = { key: "k", owner: "a", blockSeconds: -1 };
const calls = {
  read: new OutgoingCall(keyCalls.describe, { key: "k" }, {}),
  acquire: new OutgoingCall(keyCalls.acquire, request, {}),
  "acquire in a transaction": new OutgoingCall(keyCalls.acquire, { ...request, txnId: "t" }, {}),
  waiter: new OutgoingCall(
    keyCalls.acquire,
    { ...request, blockSeconds: 60 },
    { withWait: () => request },
  ),
};

test.each([
  ["acquire", 100, "read"],
  ["acquire in a transaction", 100, "read"],
  ["acquire", 0, "waiter"],
] as const)("the lane of an %s yields %i places to a hundred %ss", (kind, yielded, other) => {
  const window = new CallWindow(new ManualClock());
  for (let open = 0; open < 100; open += 1) window.begin(new Admission(window, calls[other]));
  let places = 0;
  while (new Admission(window, calls[kind]).tryEnter()) places += 1;
  expect(places).toBe(lanePlaces.all - yielded);
});
