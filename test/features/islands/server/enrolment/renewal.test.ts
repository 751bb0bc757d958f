import { renameSync, rmSync } from "node:fs";
import { expect, test } from "vitest";
import { serialsOfIssued } from "../../../../../src/features/islands/security/issue-enrolled.ts";
import { IslandFile } from "../../../../../src/features/islands/storage/island-file.ts";
import { readClient, readServer } from "../../../../../src/security/bundle-file.ts";
import { altNamesOf, serialOf } from "../../../../../src/security/certificate.ts";
import { callerHeader } from "../../../../../src/server/gate.ts";
import {
  dayMs,
  enrolPath,
  invitingIsland,
  type Machine,
  machine,
  serverRequest,
} from "./fixture.ts";

const leavesOn = ({ at }: Machine) =>
  ["server.pem", "tc-client.pem"].map((file) => readClient(at(file)).leaf);

/** What a renewal must not change. */
const identityOn = (one: Machine) => ({
  leaves: leavesOn(one).map((leaf) => [leaf.subject, leaf.keyUsage, altNamesOf(leaf)]),
  storageKeys: readServer(one.at("server.pem")).storageKeys,
});

test("servers renew after two thirds, at whichever island has the CA", async (context) => {
  const eu = await machine(context, "eu");
  const us = await machine(context, "us");
  // The certificates are issued in the past, because OpenSSL reads the real clock.
  eu.clock.aheadMs = -250 * dayMs;
  us.clock.aheadMs = -10 * dayMs;
  await eu.init(eu.clock.wallMs());
  const first = await eu.serve();
  await us.join(await eu.invite("island", "us", { nowMs: Date.now() }));
  const second = await us.serve();
  const before = [eu, us].map((one) => ({ leaves: leavesOn(one), identity: identityOn(one) }));
  expect(second.said("certificate.renewal.failed")).toEqual([]);

  const ca = eu.text("ca.pem");
  renameSync(eu.at("ca.pem"), eu.at("ca.backup"));
  eu.clock.aheadMs = us.clock.aheadMs = 0;
  await eu.clock.check();
  expect(first.said("certificate.renewal.failed")[0]?.error).toContain("has no ca.pem");
  renameSync(eu.at("ca.backup"), us.at("ca.pem"));
  for (const one of [eu, us, eu, us]) await one.clock.check();

  for (const [index, [one, server]] of [[eu, first] as const, [us, second] as const].entries()) {
    expect(server.said("certificate.renewed")).toHaveLength(1);
    expect(identityOn(one)).toEqual(before[index]?.identity);
    const [leaves, old = []] = [leavesOn(one), before[index]?.leaves];
    expect(leaves.map(({ validToDate }) => +validToDate > Date.now() + 364 * dayMs)).toEqual([
      true,
      true,
    ]);
    expect(old.some(({ publicKey }) => leaves[0]?.publicKey.equals(publicKey))).toBe(false);
    for (const { servers } of [one.list(), us.list()]) {
      const listed = servers.find(({ endpoint }) => endpoint === one.self)?.serials;
      expect(listed).toEqual(expect.arrayContaining(leaves.map(serialOf)));
    }
    const client = one.http2(eu.presenting("tc-client.pem"));
    expect((await client.ask("/healthz")).status).toBe(200);
    expect(client.socket.getPeerX509Certificate()?.raw).toEqual(leaves[0]?.raw);
  }
  expect(us.text("ca.pem")).toBe(ca);
});

test("only a listed server renews, for itself, and not once it is revoked", async (context) => {
  const { eu, us } = await invitingIsland(context);
  await us.join(await eu.invite("island", "us"));
  await us.connect(await eu.invite("client", "pc"));
  const renew = async (file: string, headers = {}) => {
    const request = { ...serverRequest("https://other:1"), expected_name: "eu" };
    return (await eu.http2(us.presenting(file)).ask(enrolPath, request, headers)).json;
  };
  expect((await renew("client.pem")).detail).toContain("send only public_key");
  expect((await renew("tc-client.pem")).detail).toContain("not in the list of enrolled clients");
  const asEu = { [callerHeader]: leavesOn(eu)[0]?.raw.toString("base64") };
  expect((await renew("server.pem", asEu)).error).toBe("enrolment_refused");
  expect(await renew("server.pem")).toMatchObject({ name: "us" });
  expect(eu.list().servers.map(({ endpoint }) => endpoint)).toEqual([eu.self, us.self].sort());

  const list = new IslandFile(eu.directory);
  await list.change(() => ({ servers: [], revoked: [] }));
  expect((await renew("server.pem")).detail).toContain("is not in this cluster");
  const open = eu.http2(us.presenting("server.pem"));
  await open.ask("/healthz");
  await list.change((old) => ({ ...old, revoked: leavesOn(us).map(serialOf) }));
  // The server may also notice the revocation first, and close the connection.
  const { text } = await open.ask(enrolPath, serverRequest(us.self));
  expect(text).toMatch(/^$|the certificate is revoked/);
});

test("renewed certificates stay listed when the token then moves its server", async (context) => {
  const { eu, us } = await invitingIsland(context);
  const token = await eu.invite("island", "us");
  await us.join(token, { self: "https://127.0.0.1:1" });
  const { json } = await eu
    .http2(us.presenting("server.pem"))
    .ask(enrolPath, serverRequest(us.self));
  const certificate = String(json.certificate);
  const tcCertificate = String(json.tc_certificate);
  await us.join(token);
  expect(eu.list().servers.find(({ endpoint }) => endpoint === us.self)?.serials).toEqual(
    expect.arrayContaining(serialsOfIssued({ certificate, tcCertificate })),
  );
});

test("an island that has left says how to get new certificates", async (context) => {
  const us = await machine(context, "us");
  await us.init(Date.now() - 250 * dayMs);
  rmSync(us.at("ca.pem"));
  await new IslandFile(us.directory).change(() => ({ servers: [], revoked: [], left: true }));
  const [failed] = (await us.serve()).said("certificate.renewal.failed");
  expect(failed?.error).toMatch(/has left its cluster.*lockd auth new ca/);
});
