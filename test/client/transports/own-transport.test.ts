/** A transport that a program has written. */
import { expect, test } from "vitest";
import { overriding } from "../../../src/conformance/program.ts";
import { createClient, type Transport } from "../../../src/index.ts";
import { ProbedLockd } from "../../support/probed-lockd.ts";
import { testEngine } from "../../support/test-engine.ts";

test("one with all calls is used", async () => {
  const { engine, clock } = testEngine();
  await using client = createClient({ transport: new ProbedLockd(engine), clock });
  expect(await client.modify("n", (n = 0) => n + 1)).toBe(1);
});

test.each([
  [{ abandon: undefined, storeId: undefined }, "abandon, storeId"],
  [{ awaitSlot: undefined, replace: undefined }, "awaitSlot, replace"],
  [{ queues: {}, schedules: undefined }, "queues.ackMany, queues.outcome, schedules.run"],
])("one without %j is refused at once", (without, names) => {
  const whole: Transport = new ProbedLockd(testEngine().engine);
  const transport = overriding(() => whole, without as never);
  expect(() => createClient({ transport })).toThrow(
    expect.objectContaining({
      code: "invalid_option",
      message: `the transport lacks ${names}; implement every call of the type Transport`,
    }),
  );
});
