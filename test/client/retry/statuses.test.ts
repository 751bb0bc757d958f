/** Which HTTP statuses each rule of the client takes for a reason to try again, or to give up. */
import { expect, test } from "vitest";
import { apiErrorOf } from "../../../src/api/errors.ts";
import { isTransient } from "../../../src/client/calls/call-options.ts";
import { isRetryable } from "../../../src/client/calls/error-tests.ts";
import { mayHaveTakenEffect } from "../../../src/client/calls/outcome.ts";
import { mayRetry } from "../../../src/client/queue/reconnect.ts";
import { isFatal } from "../../../src/client/queue/retry-pauses.ts";
import { isGatewayFailure } from "../../../src/client/retry/failures.ts";
import { isRefusal } from "../../../src/client/txn/own-txn.ts";

const statuses = [400, 401, 403, 404, 409, 413, 429, 500, 501, 502, 503, 504];
const serverErrors = [500, 501, 502, 503, 504];

test.each([
  [isTransient.name, isTransient, [429, ...serverErrors]],
  [isRetryable.name, isRetryable, [429, ...serverErrors]],
  [mayRetry.name, mayRetry, [429, 500, 502, 503, 504]],
  [mayHaveTakenEffect.name, mayHaveTakenEffect, serverErrors],
  [isFatal.name, isFatal, [400, 401, 403]],
  [isRefusal.name, isRefusal, [400, 401, 403]],
])("%s, for a code of a later release", (_name, holds, expected) => {
  const errorOf = (status: number) => apiErrorOf("new_code", "text", { status });
  expect(statuses.filter((status) => holds(errorOf(status)))).toEqual(expected);
});

test("no response of a proxy is fatal, and its failures leave the outcome open", () => {
  const errors = statuses.map((status) => apiErrorOf(`http_${status}`, "text", { status }));
  expect(errors.filter(isFatal)).toEqual([]);
  expect(errors.filter(isGatewayFailure).map(({ status }) => status)).toEqual([500, 502, 503, 504]);
});
