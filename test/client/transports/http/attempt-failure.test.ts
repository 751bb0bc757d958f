/** Which address an error names, if a host has several and none could be reached. */
import { expect, test } from "vitest";
import { keyCalls } from "../../../../src/api/operations/keys.ts";
import { unsentFault } from "../../../../src/client/transports/attempt.ts";
import { failureOf } from "../../../../src/client/transports/http/attempt-failure.ts";
import { OutgoingCall } from "../../../../src/client/transports/http/outgoing-call.ts";

const url = "http://locks:9341";

test.each([
  [["ETIMEDOUT 192.0.2.1", "ENETUNREACH 2001:db8::1"], "ETIMEDOUT 192.0.2.1"],
  [["ECONNREFUSED 127.0.0.1", "EADDRNOTAVAIL ::1"], "ECONNREFUSED 127.0.0.1"],
  [["ECONNREFUSED ::1", "ECONNREFUSED 127.0.0.1"], "ECONNREFUSED 127.0.0.1"],
  [["ENETUNREACH 192.0.2.1", "ENETUNREACH 2001:db8::1"], "ENETUNREACH 2001:db8::1"],
])("of %j it names %s", (attempts, named) => {
  const errors = attempts.map((text) =>
    Object.assign(new Error(text), { code: text.split(" ")[0] }),
  );
  const call = new OutgoingCall(keyCalls.status, {}, {});
  const failure = failureOf(unsentFault(new AggregateError(errors)), url, call, {});
  const { message } = failure.toError({ endpoints: [url], outcomeUnknown: false });
  expect(message).toContain(`no connection (${named})`);
});
