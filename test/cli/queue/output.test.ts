/** What the queue commands print. */
import { describe, expect, test } from "vitest";
import { apiErrorOf, failure, LockdTransportError } from "../../../src/api/errors.ts";
import { reasonText } from "../../../src/api/last-error.ts";
import type { DeadLetter, Delivery } from "../../../src/api/queues.ts";
import { columns } from "../../../src/cli/output/plain-text.ts";
import { letterTable } from "../../../src/cli/queue/dead-letters.ts";
import { deliveryJson, deliveryLines, settledLines } from "../../../src/cli/queue/queue-output.ts";
import { mayRetry } from "../../../src/client/queue/reconnect.ts";

const delivery: Delivery = {
  namespace: "shop",
  queue: "jobs",
  messageId: "m",
  correlationId: "c",
  attempts: 1,
  maxAttempts: 5,
  failureAttempts: 0,
  attributes: {},
  notVisibleUntilUnix: 30,
  visibilityTimeoutSeconds: 30,
  payloadContentType: "text/plain",
  payloadBytes: 2,
  payload: new Uint8Array(2),
  leaseId: "l",
  leaseExpiresAtUnix: 30,
  fencingToken: 7,
  txnId: "t",
  metaEtag: "e",
  state: undefined,
};
const state = { etag: "s", leaseId: "sl", leaseExpiresAtUnix: 30, fencingToken: 3, txnId: "t" };

describe("a delivery", () => {
  test("exports in a fixed order; without a state, earlier state variables are unset", () => {
    expect(deliveryLines(delivery, "/tmp/it's").split("\n")).toEqual([
      'export LOCKD_QUEUE_NAMESPACE="shop"',
      'export LOCKD_QUEUE_NAME="jobs"',
      'export LOCKD_QUEUE_MESSAGE_ID="m"',
      'export LOCKD_QUEUE_LEASE="l"',
      'export LOCKD_QUEUE_FENCING_TOKEN="7"',
      'export LOCKD_QUEUE_META_ETAG="e"',
      "export LOCKD_QUEUE_PAYLOAD_PATH='/tmp/it'\\''s'",
      'export LOCKD_QUEUE_TXN_ID="t"',
      "unset LOCKD_QUEUE_STATE_LEASE",
      "unset LOCKD_QUEUE_STATE_FENCING_TOKEN",
      "unset LOCKD_QUEUE_STATE_ETAG",
      "",
    ]);
  });

  test("exports its state too; ack unsets everything", () => {
    const lines = deliveryLines({ ...delivery, state }, "/p");
    expect(lines).toContain('export LOCKD_QUEUE_STATE_FENCING_TOKEN="3"');
    expect(lines).not.toContain("unset");
    const exported = [...lines.matchAll(/export ([A-Z_]+)=/g)].map(([, name]) => `unset ${name}`);
    expect(settledLines().split("\n")).toEqual(expect.arrayContaining(exported));
  });

  test("as JSON has a fixed set of fields, the state fields only with a state", () => {
    const json = JSON.parse(JSON.stringify(deliveryJson(delivery, "/p")));
    expect(Object.keys(json)).toEqual([
      "namespace",
      "queue",
      "message_id",
      "attempts",
      "failure_attempts",
      "max_attempts",
      "visibility_timeout_secs",
      "not_visible_until_unix",
      "lease_id",
      "lease_expires_at_unix",
      "fencing_token",
      "meta_etag",
      "cursor",
      "payload_path",
      "payload_content_type",
      "payload_bytes",
      "txn_id",
      "correlation_id",
    ]);
    expect(deliveryJson({ ...delivery, state }, "/p")).toMatchObject({
      state_lease_id: "sl",
      state_fencing_token: 3,
      state_etag: "s",
      state_lease_expires_at_unix: 30,
    });
  });
});

test("the reason of a dead letter is extracted from its last error", () => {
  const previous = { detail: "exit status 3" };
  expect(reasonText({ reason: "max_attempts", previous })).toBe("max_attempts: exit status 3");
  expect(reasonText({ reason: "max_deliveries" })).toBe("max_deliveries");
  expect(reasonText({ message: "boom\n  at x" })).toBe("boom at x");
  expect(reasonText({ odd: 1 })).toBe('{"odd":1}');
  expect(reasonText(undefined)).toBe("-");
});

test("the table of dead letters has room for a cause", () => {
  const previous = { message: "fetch failed", causes: ["connect ECONNREFUSED 10.20.30.40:8443"] };
  const lastError = { reason: "max_attempts_exceeded", previous };
  const letter: DeadLetter = { ...delivery, enqueuedAtUnix: 1, diedAtUnix: 2, lastError };
  expect(letterTable([letter])).toContain("fetch failed: connect ECONNREFUSED 10.20.30.40:8443\n");
});

test("columns are as wide as their widest cell", () => {
  expect(
    columns([
      ["A", "LONG"],
      ["bbb", "x"],
    ]),
  ).toBe("A    LONG\nbbb  x\n");
});

describe("retrying after a failure", () => {
  test("an unavailable or busy server is a transient failure; a refusal is not", () => {
    expect(mayRetry(new LockdTransportError("transport", "reset"))).toBe(true);
    expect(mayRetry(failure("queue_busy", ""))).toBe(true);
    expect(mayRetry(failure("throttled", ""))).toBe(true);
    const forbidden = apiErrorOf("namespace_forbidden", "", { status: 403 });
    expect(mayRetry(forbidden)).toBe(false);
    for (const code of ["invalid_queue", "queue_disabled"] as const) {
      expect(mayRetry(failure(code, ""))).toBe(false);
    }
    expect(mayRetry(new Error("a bug"))).toBe(false);
  });
});
