/** What a client remembers about the ids that it has joined. */
import { expect, test } from "vitest";
import { SentMessages } from "../../../src/client/calls/sent-messages.ts";

test("a joined delivery is forgotten with its transaction", () => {
  const sent = new SentMessages();
  for (const txnId of ["decided", "open"]) sent.addDelivery(txnId);
  sent.forget("decided");
  expect([sent.hasDelivery("decided"), sent.hasDelivery("open")]).toEqual([false, true]);
});
