/** `lockd connect` while the CA is changed, as docs/reference/security.md describes it. */
import { appendFileSync, copyFileSync } from "node:fs";
import { expect, test } from "vitest";
import { connectClient } from "../../../../../src/features/islands/cli/setup/connect-client.ts";
import { readCa, readClient } from "../../../../../src/security/bundle-file.ts";
import { invitingIsland, machine } from "./fixture.ts";

test("a token of the new CA renews the context and its bundle", async (context) => {
  const { eu, us: pc, server } = await invitingIsland(context);
  const next = await machine(context, "eu");
  await next.init();
  const env = { LOCKD_CONFIG_DIR: pc.directory };
  const connect = async () =>
    (await connectClient(await eu.invite("client", "pc"), undefined, env, context.signal)).json;
  const first = await connect();
  const ca = readCa(next.at("ca.pem")).certificate;
  appendFileSync(pc.at("client.pem"), String(ca));
  for (const name of ["ca.pem", "server.pem", "tc-client.pem"]) {
    copyFileSync(next.at(name), eu.at(name));
  }
  server.certificates?.reload();
  expect(await connect()).toEqual(first);
  const { leaf, cas } = readClient(pc.at("client.pem"));
  expect([leaf.verify(ca.publicKey), cas.length]).toEqual([true, 2]);
  expect(pc.files().filter((name) => name.startsWith(".enrolment-"))).toHaveLength(1);
});
