/** What the watchdog is given to renew the lease of a command that outlives `lockd run`. */
import { expect, test } from "vitest";
import { orphanRenewalsOf } from "../../../src/runner/fencing/watchdog.ts";

test("renewals get the variables that lead to a bucket, and no others", () => {
  const connecting = {
    LOCKD_STORE: "aws://bucket/lockd",
    AWS_ACCESS_KEY_ID: "id",
    AWS_SECRET_ACCESS_KEY: "secret",
    AWS_WEB_IDENTITY_TOKEN_FILE: "/run/token",
    AZURE_STORAGE_ACCOUNT: "account",
    LOCKD_AZURE_SAS_TOKEN_FILE: "/run/sas",
    IDENTITY_ENDPOINT: "http://127.0.0.1:1/token",
    HTTPS_PROXY: "http://127.0.0.1:3128",
    no_proxy: "localhost",
    NODE_EXTRA_CA_CERTS: "/etc/ca.pem",
    HOME: "/home/ci",
  };
  const others = { LOCKD_RUN_LEASES: "lease", DATABASE_PASSWORD: "other", MY_AWS_KEY: "other" };
  expect(orphanRenewalsOf([], 30, { ...connecting, ...others }).env).toEqual(connecting);
});
