import { expect, test } from "vitest";
import { diagnose, isConnectionLost } from "../../../../src/features/sql/platform/failures.ts";
import { openPool } from "../../../../src/features/sql/platform/pool.ts";
import { optionsOf, wrongOption } from "../../../../src/platform/postgres-options.ts";
import {
  connectTimeoutMsOf,
  hostsOf,
  isDurableWithoutFsync,
  parsePostgresUrl,
} from "../../../../src/platform/postgres-url.ts";
import { withoutSecrets, withoutToken } from "../../../../src/platform/text.ts";

test.for([
  "postgres://app@db/shop",
  "postgresql://db:5432/shop?user=me@corp&sslmode=require",
  "postgres:///shop?host=/run/postgresql",
  "postgres://app@/shop?host=/run/postgresql",
  "postgres://app@one:1,[::1]:2/shop",
])("%s has no secret, and is shown as it is", (url) => {
  expect(parsePostgresUrl(url, "--postgres").pathname).toBe("/shop");
  expect([withoutToken(url), withoutSecrets(url)]).toEqual([url, url]);
});

test.for([
  ["postgres://app:secret@db/shop", "postgres://app@db/shop"],
  ["postgres://app:a@secret,b@db/shop", "postgres://app@db/shop"],
  ["postgres://db/shop?password=secret&schema=s", "postgres://db/shop?schema=s"],
  ["postgres://app:secret@/shop", "postgres:///shop?user=app"],
  ["postgres://app:secret@one:1,two:2/shop", "postgres://app@one,two/shop?port=1,2"],
  ["postgres://db/shop?user=a+b%20c&password=secret", "postgres://db/shop?user=a%2Bb%20c"],
] as const)("%s is shown without its password", ([url, shown]) => {
  expect(withoutToken(url)).toBe(shown);
  expect(withoutSecrets(`no "${url}" here`)).not.toContain("secret");
});

test.for([
  "postgres://app:12/secret@db/shop",
  "postgres://app:12?secret@db/shop",
  "postgres://app:12#secret@db/shop",
  "postgres://app:secret%@db/shop",
  "postgres://app:secret@one:1,two:x/shop",
  "postgres://app:1,secret/x@db/shop",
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

test.for([
  ["postgres://db/shop?password=a+b%2B&user=c+d", { password: "a+b+", user: "c+d" }],
  ["postgres://db/shop?options=-c+a%3D1", { options: "-c a=1" }],
  ["postgres://app@:6432/shop?host=/tmp", { host: "/tmp", port: "6432", user: "app" }],
  ["postgres://a,[::1]:2,%2Ftmp:3/shop", { host: "a,::1,/tmp", port: ",2,3" }],
  ["postgres://a:1,b:2/shop?port=3", { host: "a,b", port: "3" }],
] as const)("%s is read as %j", ([url, options]) => {
  expect(optionsOf(parsePostgresUrl(url, "--postgres"), {})).toMatchObject(options);
});

test("hosts share one port, or have one each", () => {
  expect(hostsOf("a,b", "1").map(({ port }) => port)).toEqual([1, 1]);
  expect(hostsOf("a,b", ",2").map(({ port }) => port)).toEqual([5432, 2]);
  expect(() => hostsOf("a,b,c", "1,2")).toThrow("one port or one for each");
});

test.for([
  ["gssencmode=require", "PGGSSENCMODE"],
  ["service=shop", "PGSERVICE"],
  ["hostaddr=127.0.0.2", "PGHOSTADDR"],
  ["sslcertmode=require", "PGSSLCERTMODE"],
  ["sslsni=0", "PGSSLSNI"],
  ["requirepeer=postgres", "PGREQUIREPEER"],
  ["min_protocol_version=3.2", "PGMINPROTOCOLVERSION"],
  ["target_session_attrs=standby", "PGTARGETSESSIONATTRS"],
  ["require_auth=md5,!password", "PGREQUIREAUTH"],
  ["ssl_min_protocol_version=1.3", "PGSSLMINPROTOCOLVERSION"],
  ["channel_binding=required", "PGCHANNELBINDING"],
] as const)("%s is refused by name, also in %s", async ([option, variable]) => {
  const [name = "", value] = option.split("=");
  const url = "postgres:///shop?host=/nonexistent";
  const refusal = (text: string) => ({ code: "usage", message: expect.stringContaining(text) });
  await expect(openPool(`${url}&${option}`, { env: {} })).rejects.toMatchObject(refusal(name));
  const env = { [variable]: value };
  await expect(openPool(url, { env })).rejects.toMatchObject(refusal(variable));
});

test.for(["sslrootcert=system", "sslaccept=strict", "ssl=true", "sslnegotiation=direct"])(
  "%s contradicts sslmode=disable",
  async (option) => {
    const url = `postgres://127.0.0.1/shop?sslmode=disable&${option}`;
    await expect(openPool(url, { env: {} })).rejects.toThrow(`${option} needs TLS`);
  },
);

test("only durable_without_fsync=true vouches for a service", () => {
  const queries = ["durable_without_fsync=true", "durable_without_fsync=false", ""];
  const urls = queries.map((query) => `postgres://a:1,b:2/shop?${query}`);
  expect(urls.map(isDurableWithoutFsync)).toEqual([true, false, false]);
});

test("a driver's words count only in an error without a code", () => {
  const message = "Connection terminated unexpectedly";
  const raised = { code: "P0001", severity: "ERROR", message: `${message}: wrong password` };
  expect([new Error(message), raised].map(isConnectionLost)).toEqual([true, false]);
  const errors = [new Error("no password"), new Error("it does not support SSL"), raised];
  expect(errors.map((error) => diagnose(error).kind)).toEqual(["unusable", "unusable", "other"]);
});

test.each([
  ["", undefined, 0],
  ["", "30", 30_000],
  ["", "soon", 0],
  ["?connect_timeout=60", "30", 60_000],
  ["?connect_timeout=0", "30", 0],
  ["?connect_timeout=999999999", undefined, 2 ** 30],
])("%j with PGCONNECT_TIMEOUT=%s allows a connection %i ms", (query, variable, ms) => {
  expect(connectTimeoutMsOf(`postgres://db/shop${query}`, { PGCONNECT_TIMEOUT: variable })).toBe(
    ms,
  );
});
