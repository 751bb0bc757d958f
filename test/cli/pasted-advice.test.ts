/** Advice that repeats the user's words means the same to a shell. */
import { mkdirSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { at, issue, run, useAuthPlace } from "./auth/auth-sandbox.ts";

useAuthPlace();

test.each([
  ["run", ["k", "build && upload"], "k -- sh -c 'build && upload'"],
  ["work", ["q", "a|b"], "q -- sh -c 'a|b'"],
  ["run", ["my key", "echo", "it's; $x", ""], "'my key' -- echo 'it'\\''s; $x' ''"],
  ["run", ["k", "a\nb"], "k -- COMMAND"],
  ["run", ["k", "psql", "postgres://u:secret@127.0.0.1/d"], "k -- COMMAND"],
])("%s %j without -- advises %s", async (id, words, advice) => {
  expect((await run(id, ...words)).stderr).toContain(`for example lockd ${id} ${advice}\n`);
});

test("a program with a space in its path needs no shell", async () => {
  mkdirSync(at(""));
  writeFileSync(at("my job"), "");
  expect((await run("run", "k", at("my job"))).stderr).toContain(`k -- '${at("my job")}'\n`);
});

test("a key that ends in an island's name is quoted", async () => {
  mkdirSync(at(""));
  writeFileSync(at("config.yaml"), "client: { islands: { us: { server: '127.0.0.1:1' } } }");
  expect((await run("status", "r&d@us")).stderr).toContain("write 'r&d' --island us");
});

test("the name in a replaced certificate is quoted", async () => {
  await issue("ca");
  const out = ["--out", at("client.pem"), "--force"];
  await issue("client", "--cn", "Ada L", ...out);
  expect((await run("auth:new:client", "--cn", "b", ...out)).stderr).toContain("--cn 'Ada L'");
});
