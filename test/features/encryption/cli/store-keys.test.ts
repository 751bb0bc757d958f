/** Which key `restore` and `encrypt` take, and what they say and leave behind without one. */
import { copyFileSync, existsSync, rmSync } from "node:fs";
import { beforeEach, expect, test } from "vitest";
import { storeEncryption } from "../../../../src/storage/open.ts";
import { at, inspect, issue, run, useAuthPlace } from "../../../cli/auth/auth-sandbox.ts";

useAuthPlace();
beforeEach(async () => {
  for (const kind of ["ca", "server"]) await issue(kind);
});

const url = (name: string) => `disk://${at(name)}`;

async function backUp(...words: string[]): Promise<void> {
  await run("acquire", "key", "--store", url("old"), ...words);
  expect((await run("backup", at("one.backup"), "--store", url("old"))).code).toBe(0);
}

const restore = (...words: string[]) =>
  run("restore", at("one.backup"), "--store", url("new"), ...words);

test("with only ca.pem, a restore names the missing step and makes no store", async () => {
  await backUp("--bundle", at("server.pem"));
  rmSync(at("server.pem"));
  expect((await restore()).stderr).toContain("ca.pem has it: run lockd auth new server");
  expect(existsSync(at("new"))).toBe(false);
  expect(await restore("--bundle", at("ca.pem"))).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/^note: revoke again .*\n$/),
  });
  const { storage_key: id } = await inspect("ca.pem");
  expect((await storeEncryption(url("new")))?.keyIds).toEqual([id]);
});

test("for a bundle older than the key, the error says how to get it from ca.pem", async () => {
  copyFileSync(at("server.pem"), at("old one.pem"));
  await issue("ca", "--rotate-storage-key");
  await issue("server", "--force");
  await backUp("--bundle", at("server.pem"));
  expect((await restore("--bundle", at("old one.pem"))).stderr).toContain(
    `lockd auth new server --ca-in ${at("ca.pem")} --out '${at("old one.pem")}' --force`,
  );
  expect(existsSync(at("new"))).toBe(false);
});

test("a restore that gives a plaintext store beside a server bundle says so", async () => {
  await backUp();
  expect(await restore()).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/^note: .* is plaintext.*lockd encrypt/),
  });
});

test("encrypt takes no other key than that of the bundle it is given", async () => {
  await backUp();
  await issue("client");
  const { code, stderr } = await run("encrypt", "--store", url("old"), "-b", at("client.pem"));
  expect([code, stderr]).toEqual([2, expect.stringContaining("client.pem has no storage key")]);
  expect(await storeEncryption(url("old"))).toBeUndefined();
});
