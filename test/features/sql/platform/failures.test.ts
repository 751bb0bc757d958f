/** Errors of ORMs that postgres-drivers.test.ts does not provoke. */
import { expect, test } from "vitest";
import {
  databaseFailure,
  diagnose,
  isConnectionLost,
  isRefusedConnection,
  sqlState,
} from "../../../../src/features/sql/platform/failures.ts";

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

test.each([
  ["Max client connections reached", "unavailable"],
  ["Unable to check out process from the pool due to timeout", "unavailable"],
  ["Couldn't connect to compute node", "unavailable"],
  ["Tenant or user not found", "unusable"],
  ["(ENOTFOUND) tenant/user postgres.abc not found", "unusable"],
  ["password authentication failed for user 'app'", "unusable"],
])("a pooler's XX000 with %j is %s", (message, kind) => {
  expect(diagnose({ severity: "FATAL", code: "XX000", message }).kind).toBe(kind);
});

test.each([
  [{ severity: "FATAL", code: "53300", message: 'too many connections for role "runtime"' }, true],
  [{ code: "ECONNREFUSED", message: "connect ECONNREFUSED 127.0.0.1:5432" }, true],
  [{ message: "timeout exceeded when trying to connect" }, false],
  [{ message: "Timed out fetching a new connection from the connection pool" }, false],
  [{ message: "Unable to start a transaction in the given time" }, false],
  [{ message: "PostgreSQL has not responded within 0.2 s" }, false],
])("whether %j is a refused connection: %s", (error, isRefused) => {
  expect(isRefusedConnection(databaseFailure(error))).toBe(isRefused);
});

test("an internal error of the server itself is no outage", () => {
  const error = { severity: "ERROR", code: "XX000", message: "cache lookup failed", routine: "f" };
  expect(diagnose(error).kind).toBe("other");
});
