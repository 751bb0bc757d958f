/** `tc ca-export` and `tc trust`. */
import { hash } from "node:crypto";
import { copyFileSync, existsSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { beforeEach, expect, test } from "vitest";
import { formatPem } from "../../../src/security/pem.ts";
import { at, blocksOf, issue, run, textAt, useAuthPlace } from "./auth-sandbox.ts";

useAuthPlace();

let certificate = "";
let fingerprint = "";
let entry = "";
beforeEach(async () => {
  await issue("ca", "--cn", "eu");
  await issue("server");
  const blocks = blocksOf("ca.pem").slice(0, 1);
  certificate = formatPem(blocks);
  fingerprint = hash("sha256", blocks[0]?.bytes ?? "").slice(0, 16);
  entry = `tc-trust.d/ca-${fingerprint}.pem`;
});

const modeOf = (name: string): number => statSync(at(name)).mode & 0o777;

test("the export is the CA's certificate and nothing else", async () => {
  expect(await run("tc:ca-export")).toEqual({ code: 0, stdout: certificate, stderr: "" });
  const { stdout } = await run("tc:ca-export", "--out", at("eu.crt"));
  expect(stdout).toBe(`wrote CA cert to ${at("eu.crt")}\n`);
  expect([textAt("eu.crt"), modeOf("eu.crt")]).toEqual([certificate, 0o644]);
});

test("a CA is trusted once, and its keys are not copied", async () => {
  const first = await run("tc:trust:add", "--ca", at("ca.pem"));
  expect(first.stdout).toBe(`trusted CA CN=eu -> ${at(entry)}\n`);
  expect(first.stderr).toContain("reads the trust directory again");
  expect([textAt(entry), modeOf(entry)]).toEqual([certificate, 0o644]);
  const stdout = `already trusted: ${at(entry)} (CN=eu)\n`;
  expect(await run("tc:trust:add", "--ca", at("server.pem"))).toEqual({
    code: 0,
    stdout,
    stderr: "",
  });
  writeFileSync(at("junk"), "junk");
  expect((await run("tc:trust:add", "--ca", at("junk"))).code).toBe(2);
});

test("the list has a line for each certificate and each useless file", async () => {
  expect((await run("tc:trust:list")).stdout).toBe("(no trusted TC CAs)\n");
  expect((await run("tc:trust:list", "--json")).stdout).toBe("[]\n");
  await run("tc:trust:add", "--ca", at("ca.pem"));
  writeFileSync(at("tc-trust.d/cut"), certificate.slice(0, 99));
  expect((await run("tc:trust:list")).stdout.split("\n")).toEqual([
    `${at(entry)}  CN=eu  (sha256:${fingerprint})`,
    `${at("tc-trust.d/cut")}  (its CERTIFICATE block is cut off)`,
    "",
  ]);
});

test("removal by fingerprint takes every copy; an unknown one is not found", async () => {
  await run("tc:trust:add", "--ca", at("ca.pem"));
  copyFileSync(at(entry), at("tc-trust.d/copy"));
  const words = ["--fingerprint", `sha256:${fingerprint.toUpperCase()}`];
  expect((await run("tc:trust:remove", ...words)).code).toBe(0);
  expect(readdirSync(at("tc-trust.d"))).toEqual([]);
  expect((await run("tc:trust:remove", ...words)).code).toBe(3);
  expect((await run("tc:trust:remove", "--fingerprint", "")).code).toBe(2);
});

test("removal by file deletes nothing outside the directory, and no storage key", async () => {
  await run("tc:trust:add", "--ca", at("ca.pem"));
  copyFileSync(at("ca.pem"), at("tc-trust.d/whole.pem"));
  const remove = async (file: string) => (await run("tc:trust:remove", "--file", file)).code;
  expect([await remove("../ca.pem"), await remove("whole.pem"), await remove(at(entry))]).toEqual([
    3, 2, 0,
  ]);
  const left = ["ca.pem", "tc-trust.d/whole.pem", entry].map((name) => existsSync(at(name)));
  expect(left).toEqual([true, true, false]);
});
