/** What commands advise a client of islands after a mistake. */
import { expect, test, vi } from "vitest";
import { failure } from "../../../../src/api/errors.ts";
import { commandFor } from "../../../../src/cli/help-page.ts";
import { failureReport } from "../../../../src/cli/output/failure-report.ts";
import { usableNamespace } from "../../../../src/features/islands/cli/setup/connect-client.ts";
import { issue, run, useAuthPlace } from "../../../cli/auth/auth-sandbox.ts";

useAuthPlace();

test("only a lease that is used for another key suggests --also", () => {
  vi.stubEnv("LOCKD_CLIENT_KEY", "anna");
  vi.stubEnv("LOCKD_CLIENT_LEASE", "l1");
  const advice = (key: string) =>
    failureReport(failure("lease_required", `default/${key} is not held under lease l1`)).text;
  expect(advice("bert")).toContain("--also");
  expect(advice("anna")).toContain("stop the work");
});

test("an invitation without the CA points to the machine or directory that has it", async () => {
  expect((await run("tc:invite", "ap")).stderr).toContain("run this on the machine that has it");
  expect((await run("tc:invite", "--client", "bob")).stderr).toContain("LOCKD_CONFIG_DIR=DIR");
  await issue("ca");
  expect((await run("tc:invite", "ap")).stderr).toContain("run lockd tc init NAME first");
});

test("join and connect are suggested under their real names", () => {
  expect(commandFor(["join", "token"], ["tc join"])).toBe("tc join");
  expect(commandFor(["tc", "connect"], ["tc join", "connect"])).toBe("connect");
});

test.each([
  ["orders=rw,mail=r", undefined, "orders"],
  ["orders=rw,mail=r", "mail", "mail"],
  ["default=rw,orders=rw", undefined, undefined],
  ["ALL=r", undefined, undefined],
  ["default=rw", "orders", undefined],
])("a client with %s, whose context had %s, gets the namespace %s", (rights, chosen, expected) => {
  expect(usableNamespace(rights, chosen)).toBe(expected);
});
