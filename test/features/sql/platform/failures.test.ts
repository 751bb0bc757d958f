/** Errors of ORMs that postgres-drivers.test.ts does not provoke. */
import { expect, test } from "vitest";
import { isConnectionLost, sqlState } from "../../../../src/features/sql/platform/failures.ts";

test.each([
  ["Knex", "select 1 - Connection terminated unexpectedly"],
  ["TypeORM", "Query runner already released. Cannot run queries anymore."],
])("a connection that breaks under %s counts as lost", (_, message) => {
  expect(isConnectionLost(new Error(message))).toBe(true);
});

test("a failed commit of Prisma 8 has the state of its cause", () => {
  const cause = { severity: "ERROR", code: "40001" };
  const error = { severity: "error", code: "RUNTIME.TRANSACTION_COMMIT_FAILED", cause };
  expect(sqlState(error)).toBe("40001");
});

test("whatever a handler throws can be examined", () => {
  const angry = Object.defineProperty(new Error("a"), "cause", { get: () => JSON.parse("{") });
  for (const error of [Symbol("s"), { message: null }, { message: 5 }, angry]) {
    expect(isConnectionLost(error)).toBe(false);
  }
});
