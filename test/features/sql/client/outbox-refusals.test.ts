/** Which failures of an enqueue set a row of the outbox aside, and which let it wait. */
import { expect, test, vi } from "vitest";
import { apiErrorOf } from "../../../../src/api/errors.ts";
import { Forwarder } from "../../../../src/features/sql/client/outbox/forwarder.ts";
import type {
  ClaimOutcome,
  OutboxTable,
} from "../../../../src/features/sql/client/outbox/outbox-table.ts";
import { testEngine } from "../../../support/test-engine.ts";

/** Forwards two rows of one queue to a store that fails each call with this error. */
async function forward(error: Error) {
  const { engine: lockd, clock } = testEngine();
  const single = vi.spyOn(lockd.queues, "enqueue").mockRejectedValue(error);
  vi.spyOn(lockd.queues, "enqueueMany").mockRejectedValue(error);
  const message = { store: "s", namespace: "n", queue: "q", options: "{}", payload: Buffer.of(1) };
  const rows = ["1", "2"].map((id) => ({ ...message, id, position: id, ageMs: 0 }));
  let outcome: ClaimOutcome | undefined;
  const table: Pick<OutboxTable, "claim" | "finish"> = {
    claim: async () => ({ rows, hasMore: false, ended: [] }),
    async finish(_forwarder, finished) {
      outcome = finished;
    },
  };
  const deps = { lockd, place: undefined, clock, logger: { warn() {} } };
  await new Forwarder(deps, table as OutboxTable).forwardAll();
  const refused = outcome?.refused.length;
  const returned = outcome?.returned.length;
  return { refused, returned, singleCalls: single.mock.calls.length };
}

test.each([400, 413])("status %i sets each row aside", async (status) => {
  const outcome = await forward(apiErrorOf("some_code", "text", { status }));
  expect(outcome).toEqual({ refused: 2, returned: 0, singleCalls: 2 });
});

test.each([401, 403, 404, 408, 409])("status %i lets the rows wait", async (status) => {
  const outcome = await forward(apiErrorOf("some_code", "text", { status }));
  expect(outcome).toEqual({ refused: 0, returned: 2, singleCalls: 1 });
});

test.each([429, 500, 503, 507])("after status %i no row is sent by itself", async (status) => {
  const outcome = await forward(apiErrorOf("some_code", "text", { status }));
  expect(outcome).toEqual({ refused: 0, returned: 2, singleCalls: 0 });
});
