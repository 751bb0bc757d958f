/** `auth new` on the bundle of an island, whose storage key is its own. */
import { writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { familyOf, readServer } from "../../../../src/security/bundle-file.ts";
import { bundleProblems } from "../../../../src/security/inspect-bundle.ts";
import { at, inspect, issue, run, textAt, useAuthPlace } from "../../../cli/auth/auth-sandbox.ts";

useAuthPlace();

const init = () => run("tc:init", "eu", "--no-serve");
const rotate = (kind: string, ...words: string[]) =>
  run(`auth:new:${kind}`, "--rotate-storage-key", ...words);
const refusal = (text: string) => ({ code: 2, stderr: expect.stringContaining(text) });

test("an island changes its storage key, and keeps its certificate and ca.pem", async () => {
  await init();
  const before = readServer(at("server.pem"));
  const ca = textAt("ca.pem");
  expect(await rotate("ca")).toMatchObject(refusal("lockd auth new server --rotate-storage-key"));
  expect(await rotate("server", "--hosts", "eu")).toMatchObject(refusal("leave out --hosts"));
  expect(await rotate("server")).toMatchObject({ code: 0 });
  const after = readServer(at("server.pem"));
  expect(after.storageKeys?.retired).toEqual([before.storageKeys?.active]);
  expect([after.leaf.raw, textAt("ca.pem")]).toEqual([before.leaf.raw, ca]);
});

test("a server with the storage key of its CA does not change it alone", async () => {
  await issue("ca");
  await issue("server");
  expect(await rotate("server")).toMatchObject(refusal("lockd auth new ca --rotate-storage-key"));
});

test("in each change of the CA an island keeps its keys to itself, and its enrolment", async () => {
  await init();
  const before = await inspect("server.pem");
  const { storageKeys } = readServer(at("server.pem"));
  for (const name of ["second", "third"]) {
    await issue("ca", "--cn", name, "--force");
    const ca = textAt("ca.pem");
    const { subject, dns, uris, cas } = await issue("server", "--force");
    expect(before).toMatchObject({ subject, dns, uris });
    expect(cas).toMatchObject([{ subject: `CN=${name}` }]);
    expect([readServer(at("server.pem")).storageKeys, textAt("ca.pem")]).toEqual([storageKeys, ca]);
  }
  const other = await issue("server", "--out", at("other.pem"));
  expect([other.storage_key, ...(other.retired_storage_keys ?? [])]).not.toContain(
    before.storage_key,
  );
  expect((await rotate("ca")).stderr).toContain("keeps its own key");
});

test("a CA without a storage key does not get the island's", async () => {
  await init();
  const ca = textAt("ca.pem");
  expect(await issue("server", "--force", "--hosts", "eu.example")).toMatchObject({
    dns: ["eu.example"],
  });
  expect(textAt("ca.pem")).toBe(ca);
});

test("a client.pem with only a CA's certificate is not taken for a lost CA", async () => {
  await init();
  const file = at("client.pem");
  writeFileSync(file, (await run("tc:ca-export")).stdout);
  expect(bundleProblems(file, familyOf(file), { nowMs: Date.now() })).toMatchObject([
    { level: "fail", fix: expect.stringContaining("delete it") },
  ]);
});
