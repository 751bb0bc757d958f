/** A program may have been bundled without the HTTP library. */
import { expect, test, vi } from "vitest";
import { httpLockdAt, serve } from "./http-fixture.ts";

vi.mock("undici", () => {
  throw new Error("no such module");
});

test("without the HTTP library every call fails, and the client can be closed", async () => {
  const server = await serve([]);
  const lockd = httpLockdAt(server.url);
  await expect(lockd.describe({ key: "k" })).rejects.toThrow();
  await expect(lockd.describe({ key: "k" })).rejects.toThrow();
  await lockd.close();
  expect(server.requests).toEqual([]);
});
