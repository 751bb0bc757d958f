/** Certificates of a CA that signs for others too: `--rights-file`, and the server's name. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, type TestContext, test } from "vitest";
import { failureReport } from "../../src/cli/output/failure-report.ts";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { createClient } from "../../src/index.ts";
import { credentialsIn } from "../../src/security/client-credentials.ts";
import { identitiesOf, identityText } from "../../src/security/identities.ts";
import { readRightsFile, rightsOf } from "../../src/security/rights-file.ts";
import { type TestBundle, TestCa } from "../support/certificates.ts";
import { Fleet } from "../support/fleet.ts";

const ca = await TestCa.make();
const id = (name: string) => `spiffe://example.org/${name}`;
const svid = (name: string) =>
  ca.server({ uris: [id(name)], hosts: [`${name}.example.org`, "127.0.0.1"] });

function site(context: TestContext) {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-rights-"));
  context.onTestFinished(() => rmSync(directory, { recursive: true }));
  const write = (name: string, content: string | Buffer) => {
    writeFileSync(path.join(directory, name), content);
    return path.join(directory, name);
  };
  const fleet = new Fleet(context);
  const start = async (name: string, settings: object = {}) =>
    fleet.start({ bundle: write(name, (await svid(name)).pem), ha: "concurrent", ...settings });
  const as = ({ pem }: TestBundle, { url }: { url: string }) => {
    const lockd = new HttpLockd({ endpoints: url, credentials: credentialsIn(pem, "test") });
    context.onTestFinished(() => lockd.close());
    return lockd;
  };
  return { write, start, as };
}

test("an SVID gets its rights from the file, and a refusal names the line", async (context) => {
  const { write, start, as } = site(context);
  const file = write("rights", `${id("worker")} orders=r\n`);
  const owner = await start("a", { "rights-file": file });
  const worker = await svid("worker");
  const ask = (namespace: string) => as(worker, owner).status({ key: "k", namespace });
  await ask("orders");
  const line = `${id("worker")} orders=r,billing=r`;
  await expect(ask("billing")).rejects.toThrow(`add the line \`${line}\` to ${file}`);
  const reloadWith = (text: string) => write("rights", text) && owner.certificates?.reload();
  reloadWith(line);
  await ask("billing");
  reloadWith("\nworker orders=r");
  expect(owner.said("mtls.reload.failed")[0]?.error).toContain("line 2: worker is no identity");
  await ask("billing");
  const stream = await as(worker, owner).observation.changes({ namespace: "orders" });
  reloadWith("none");
  await expect(Array.fromAsync(stream)).rejects.toThrow();
  await expect(ask("orders")).rejects.toMatchObject({ code: "namespace_forbidden" });
});

test("only listed servers forward, are forwarded to, and revoke", async (context) => {
  const { write, start, as } = site(context);
  const listing = (...names: string[]) => ({
    "rights-file": write(`rights-${names}`, names.map((name) => `${id(name)} server\n`).join("")),
    "tc-allow-default-ca": "true",
  });
  const owner = await start("a", listing("a", "b"));
  const client = await ca.client();
  const ask = (server: { url: string }) => as(client, server).status({ key: "k" });
  await ask(await start("b", listing("a", "b")));
  const stranger = await start("wiki");
  expect([stranger, owner].map(({ said }) => said("rights.file_missing").length)).toEqual([1, 0]);
  await expect(ask(stranger)).rejects.toThrow(`add the line \`${id("wiki")} server\``);
  const wary = await start("b", listing("b"));
  await expect(ask(wary)).rejects.toMatchObject({ code: "node_passive" });
  const wiki = as(await svid("wiki"), owner);
  await expect(wiki.revocations.list({})).rejects.toMatchObject({ code: "tc_forbidden" });
  await expect(wiki.cluster.leader({})).rejects.toThrow("is not listed as a coordinator's");
  await as(await svid("b"), owner).revocations.list({});
});

test("a client accepts only a server with the name that it demands", async (context) => {
  const { url: endpoints } = await site(context).start("a");
  const bundlePem = (await ca.client()).pem;
  const ask = async (serverName: string, at = endpoints) => {
    const client = createClient({ endpoints: at, bundlePem, serverName });
    await client.withLease("k", () => {}).finally(() => client.close());
  };
  for (const name of ["b.example.org, A.example.org", id("a"), id("*")]) await ask(name);
  await expect(ask(id("a/*"))).rejects.toThrow(`is for ${id("a")}, dns:a.example.org`);
  await expect(ask("a", endpoints.replace("https", "http"))).rejects.toThrow("needs mutual TLS");
  await expect(ask("")).rejects.toThrow("serverName");
});

test("a name never passes for another, and each can be listed", async (context) => {
  const { write } = site(context);
  const table = readRightsFile(write("rights", `cn:admin ALL=rw\n${id("admin")} server`));
  for (const commonName of ["admin\nx", "x\u2028CN=admin", "admin,O=x", "admin\u2028", "admin "]) {
    const { certificate } = await ca.leaf({ commonName, uris: [id("admin"), id("x")] });
    expect(identitiesOf(certificate)).toEqual([`cn:${commonName}`]);
    expect(rightsOf(table, certificate)).toBeUndefined();
    const text = `\ufeff# note\r\n${identityText(`cn:${commonName}`)} a=r coordinator # why\r\n`;
    const own = readRightsFile(write("own", Buffer.from(text, "utf16le")));
    expect(rightsOf(own, certificate)).toEqual({
      claims: new Map([["a", "r"]]),
      role: "coordinator",
    });
  }
});

test.for(["cn:a", "cn:a orders", "cn:a orders=x", 'cn:"a b" a=r', '"cn:a a=r', "dns:* a=r"])(
  "the line %s is refused by its number",
  (line, context) => {
    expect(() => readRightsFile(site(context).write("rights", `\n${line}`))).toThrow("line 2: ");
  },
);

test("an incomplete file gives no certificate its own rights back", async (context) => {
  const { write, start, as } = site(context);
  const first = "cn:other a=r\n";
  const narrowing = "cn:narrow orders=rw\n";
  const owner = await start("a", { "rights-file": write("rights", first + narrowing) });
  const uris = ["spiffe://lockd/sdk/narrow", "lockd://ns/ALL?perm=rw"];
  const client = await ca.leaf({ commonName: "narrow", uris });
  const ask = (namespace: string) => as(client, owner).status({ key: "k", namespace });
  const reloadWith = async (text: string, isAutomatic: boolean) => {
    write("rights", text);
    owner.certificates?.reload(isAutomatic);
    const results = await Promise.allSettled([ask("orders"), ask("billing")]);
    return results.map(({ status }) => status === "fulfilled");
  };
  expect(failureReport(await ask("billing").catch((error) => error)).text).toContain(
    "next: edit that rights file",
  );
  expect(await reloadWith("", false)).toEqual([true, false]);
  expect(await reloadWith("# identity\n", true)).toEqual([true, false]);
  expect(await reloadWith(`${first}cn:narrow orders=r`, true)).toEqual([true, false]);
  expect(owner.said("mtls.reload.failed")).toHaveLength(3);
  expect(await reloadWith(first, true)).toEqual([false, false]);
  expect(owner.said("rights.removed")).toMatchObject([{ identities: "cn:narrow" }]);
  expect(await reloadWith(first, false)).toEqual([true, true]);
  expect(await reloadWith(narrowing, true)).toEqual([true, false]);
  expect(await reloadWith("none\n", true)).toEqual([true, true]);
});

test("all is one namespace, and gets a warning whenever the file has changed", async (context) => {
  const { write, start, as } = site(context);
  const file = write("rights", `${id("worker")} all=r\n`);
  const owner = await start("a", { "rights-file": file });
  const worker = as(await svid("worker"), owner);
  await worker.status({ key: "k", namespace: "all" });
  await expect(worker.status({ key: "k" })).rejects.toThrow("for every namespace, write ALL");
  owner.certificates?.reload();
  write("rights", `${id("worker")} ALL=r\n${id("other")} All=rw\n`);
  owner.certificates?.reload();
  expect(owner.said("rights.namespace_all").map(({ detail }) => detail)).toEqual([
    expect.stringContaining("worker: all=r is for"),
    expect.stringContaining("other: all=rw is for"),
  ]);
});
