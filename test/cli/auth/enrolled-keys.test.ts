/** `auth new` on the bundle of an island, whose storage key is its own. */
import { expect, test } from "vitest";
import { readServer } from "../../../src/security/bundle-file.ts";
import { at, issue, run, textAt, useAuthPlace } from "./auth-sandbox.ts";

useAuthPlace();

const init = () => run("tc:init", "eu", "--no-serve");
const rotate = (kind: string, ...words: string[]) =>
  run(`auth:new:${kind}`, "--rotate-storage-key", ...words);
const refusal = (text: string) => ({ code: 2, stderr: expect.stringContaining(text) });

test("an island changes its storage key, and keeps its certificate and ca.pem", async () => {
  await init();
  const [before, ca] = [readServer(at("server.pem")), textAt("ca.pem")];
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

test("replacing an island's bundle says that its renewal ends", async () => {
  await init();
  expect((await run("auth:new:server", "--force")).stderr).toContain("no longer renews");
});
