import { expect, test } from "vitest";
import { diagnose, isConnectionLost } from "../../src/platform/postgres/failures.ts";
import { openPool } from "../../src/platform/postgres/pool.ts";
import { parsePostgresUrl, wrongOption } from "../../src/platform/postgres/url.ts";
import { withoutSecrets, withoutToken } from "../../src/platform/text.ts";

test.for([
  "postgres://app@db/shop",
  "postgresql://db:5432/shop?user=me@corp&sslmode=require",
  "postgres:///shop?host=/run/postgresql",
  "postgres://app@/shop?host=/run/postgresql",
])("%s has no secret, and is shown as it is", (url) => {
  expect(parsePostgresUrl(url, "--postgres").pathname).toBe("/shop");
  expect([withoutToken(url), withoutSecrets(url)]).toEqual([url, url]);
});

test.for([
  ["postgres://app:secret@db/shop", "postgres://app@db/shop"],
  ["postgres://app:a@secret,b@db/shop", "postgres://app@db/shop"],
  ["postgres://db/shop?password=secret&schema=s", "postgres://db/shop?schema=s"],
  ["postgres://app:secret@/shop", "postgres:///shop?user=app"],
] as const)("%s is shown without its password", ([url, shown]) => {
  expect(withoutToken(url)).toBe(shown);
  expect(withoutSecrets(`no "${url}" here`)).not.toContain("secret");
});

test.for([
  "postgres://app:12/secret@db/shop",
  "postgres://app:12?secret@db/shop",
  "postgres://app:12#secret@db/shop",
  "postgres://app:secret%@db/shop",
  "postgres://app:secret@one:1,two:2/shop",
  "mysql://app:secret@db/shop",
  "host=db password=secret",
  "host=db password='a secret'",
])("%s is refused without being quoted", (text) => {
  expect(() => parsePostgresUrl(text, "--postgres")).toThrow(/^--postgres must be(?!.*secret)/);
  expect(withoutSecrets(text)).not.toContain("secret");
});

test("wrong parameters are an error in SQL, though a pooler uses the same state", () => {
  const wrong = { code: "08P01", severity: "ERROR", message: "bind message supplies 2 parameters" };
  const ended = { code: "08P01", severity: "FATAL", message: "query_wait_timeout" };
  expect([wrong, ended].map(isConnectionLost)).toEqual([false, true]);
  expect([wrong, ended].map((error) => diagnose(error).kind)).toEqual(["other", "unavailable"]);
});

test.for([
  ["sslmod=verify-full", /^it has no option "sslmod", only dbname, host/],
  ["sslmode=verify-full&sslmode=disable", /^it has the option sslmode twice/],
  ["password=a&secret", /^it has no option of that name(?!.*secret)/],
] as const)("the options %s are refused", ([query, text]) => {
  expect(wrongOption(new URL(`postgres://db/shop?${query}`), ["dbname"])).toMatch(text);
});

test("channel binding can be preferred, and is refused where it is required", async () => {
  const open = (query: string, env = {}) => openPool(`postgres://127.0.0.1/shop?${query}`, { env });
  expect((await open("channel_binding=prefer")).options.enableChannelBinding).toBe(true);
  expect((await open("channel_binding=disable")).options.enableChannelBinding).toBe(false);
  await expect(open("channel_binding=require")).rejects.toThrow("remove it, and set sslmode");
  await expect(open("", { PGCHANNELBINDING: "require" })).rejects.toThrow("PGCHANNELBINDING");
});

test("a driver's words count only in an error without a code", () => {
  const message = "Connection terminated unexpectedly";
  const raised = { code: "P0001", severity: "ERROR", message: `${message}: wrong password` };
  expect([new Error(message), raised].map(isConnectionLost)).toEqual([true, false]);
  const errors = [new Error("no password"), new Error("it does not support SSL"), raised];
  expect(errors.map((error) => diagnose(error).kind)).toEqual(["unusable", "unusable", "other"]);
});
