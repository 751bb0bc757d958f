/** `auth inspect` and `auth verify`. */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { beforeEach, describe, expect, test } from "vitest";
import { readCa } from "../../../src/security/bundle-file.ts";
import { claimsFrom } from "../../../src/security/claims.ts";
import { writeClient } from "../../../src/security/issue-bundle.ts";
import { TestCa } from "../../support/certificates.ts";
import {
  at,
  blocksOf,
  inspect,
  issue,
  rewrite,
  run,
  textAt,
  useAuthPlace,
} from "./auth-sandbox.ts";

useAuthPlace();

const dayMs = 24 * 3_600_000;

test.each(["auth:inspect", "auth:verify"])("%s without bundles says so", async (id) => {
  expect(await run(id, "server")).toEqual({
    code: 0,
    stdout: "No server bundles found.\n",
    stderr: "",
  });
  expect((await run(id, "client")).stdout).toBe("No client bundles found.\n");
});

test("names in a certificate cannot move the terminal's cursor", async () => {
  const ca = await TestCa.make("ca\u001b[2J");
  const { pem } = await ca.leaf({ commonName: "a\u009b2J\nb", uris: ["lockd://ns/\u001b[2J"] });
  mkdirSync(at(""));
  writeFileSync(at("client.pem"), pem);
  for (const [id = "", ...words] of [
    ["auth:inspect"],
    ["auth:verify"],
    ["tc:trust:add", "--ca", at("client.pem")],
    ["tc:trust:list"],
  ]) {
    const { stdout, stderr } = await run(id, ...words);
    expect(stdout + stderr).toMatch(/^[\n\x20-\x7e]+$/);
  }
});

describe("with bundles", () => {
  beforeEach(async () => {
    for (const kind of ["ca", "server", "client", "tcclient"]) await issue(kind);
  });

  test("inspect shows every bundle, a damaged one too, and no secret", async () => {
    writeFileSync(at("client02.pem"), "nothing");
    const { code, stdout } = await run("auth:inspect");
    const { serial, storage_key } = await inspect("server.pem");
    expect(code).toBe(0);
    for (const part of [serial, storage_key, "Rights:   default=rw", "(tc-client)", "not a PEM"]) {
      expect(stdout).toContain(part);
    }
    const all = stdout + (await run("auth:inspect", "--output", "json")).stdout;
    for (const { bytes } of blocksOf("ca.pem").slice(1, 3)) {
      for (const form of ["hex", "base64"] as const)
        expect(all).not.toContain(bytes.toString(form));
    }
    expect((await run("auth:inspect", "--in", at("client02.pem"))).code).toBe(2);
  });

  test("inspect shows a bare certificate, and what it lacks", async () => {
    rewrite("client.pem", (blocks) => blocks.slice(1, 2));
    const { stdout } = await run("auth:inspect", "client", "--in", at("client.pem"));
    expect(stdout).toMatch(/Subject: +CN=lockd-client\n.*Problem: +it has no CA certificate/s);
  });

  test("good bundles are verified", async () => {
    const { serial, cas } = await inspect("server.pem");
    const serials = `CA serial ${cas[0]?.serial}, server serial ${serial}`;
    const stdout = `Server bundle ${at("server.pem")} verified OK (${serials})\n`;
    expect(await run("auth:verify", "server")).toEqual({ code: 0, stdout, stderr: "" });
    expect(JSON.parse((await run("auth:verify", "--json")).stdout)).toMatchObject({
      passed: true,
      bundles: ["ca", "server", "client", "client"].map((kind) => ({ kind, ok: true })),
    });
  });

  async function failure(...words: string[]): Promise<string> {
    const { code, stderr } = await run("auth:verify", ...words);
    expect(code).toBe(11);
    return stderr;
  }

  test("an expired client fails, and the fix that is printed renews it as it was", async () => {
    const claims = claimsFrom([
      ["ALL", "r"],
      ["orders", "w"],
    ]);
    const options = {
      commonName: "work,er",
      claims,
      nowMs: Date.now() - 2 * dayMs,
      validForMs: dayMs,
    };
    await writeClient(at("client.pem"), readCa(at("ca.pem")), options);
    const before = await inspect("client.pem");
    const stderr = await failure("client");
    expect(stderr).toContain(`${at("client.pem")}: the certificate CN=work\\,er expired at`);
    const words = /fix: lockd auth new (.*)/.exec(stderr)?.[1]?.split(" ") ?? [];
    expect((await issue(words[0] ?? "", ...words.slice(1))).uris).toEqual(before.uris);
    expect((await run("auth:verify")).code).toBe(0);
  });

  test("an expiry in the last quarter of a short life is only a warning", async () => {
    // Its life began an hour ago.
    await issue("client", "--force", "--valid-for", "15m");
    const { code, stderr } = await run("auth:verify", "client");
    expect([code, stderr]).toEqual([0, expect.stringContaining("expires within 1 day")]);
    await issue("client", "--force", "--valid-for", "1h");
    expect((await run("auth:verify", "client")).stderr).toBe("");
  });

  test("a client that is revoked in the bundle or in the denylist file fails", async () => {
    await run("auth:revoke", (await inspect("client.pem")).serial);
    writeFileSync(at("denied"), `0${(await inspect("tc-client.pem")).serial.toUpperCase()}\n`);
    writeFileSync(at("config.yaml"), `denylist-path: ${at("denied")}\n`);
    expect((await failure("client")).match(/is revoked/g)).toHaveLength(2);
  });

  test("a client of another CA fails until the server trusts that CA", async () => {
    writeFileSync(at("guest.pem"), (await (await TestCa.make("lockd-ca")).client()).pem);
    expect(await failure("--bundle", at("guest.pem"))).toContain("another CA");
    await run("tc:trust:add", "--ca", at("guest.pem"));
    expect((await run("auth:verify", "--in", at("guest.pem"))).code).toBe(0);
  });

  test("a bundle of the wrong kind, without its key, or with a foreign CA fails", async () => {
    expect(await failure("server", "--in", at("client.pem"))).toContain("serverAuth");
    await issue("ca", "--out", at("other.pem"));
    rewrite("client.pem", (blocks) => [...blocksOf("other.pem").slice(0, 1), ...blocks.slice(1)]);
    expect(await failure("client")).toContain("no CA in it has signed");
    rewrite("server.pem", (blocks) => blocks.toSpliced(2, 1));
    expect(await failure("server")).toContain("no private key");
  });

  test("a client is checked by itself where there is no server bundle", async () => {
    rmSync(at("server.pem"));
    const { code, stderr } = await run("auth:verify", "client");
    expect([code, stderr]).toEqual([0, expect.stringContaining("revocation is not checked")]);
    expect((await run("auth:verify", "client", "--server-in", at("server.pem"))).code).toBe(2);
  });

  test("blocks in any order, with text between them, CRLF and UTF-16 are verified", async () => {
    rewrite("server.pem", (blocks) => blocks.toReversed());
    const text = textAt("server.pem").replaceAll("-----BEGIN", "a remark\n-----BEGIN");
    writeFileSync(at("server.pem"), `\ufeff${text.replaceAll("\n", "\r\n")}`, "utf16le");
    expect(await run("auth:verify")).toMatchObject({ code: 0, stderr: "" });
  });
});
