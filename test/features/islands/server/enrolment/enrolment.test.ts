/** Enrolment as the commands use it. */
import { once } from "node:events";
import { existsSync, mkdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { createServer as createHttpsServer } from "node:https";
import { createServer } from "node:tls";
import { expect, test } from "vitest";
import { namesInUse } from "../../../../../src/features/islands/client/invite.ts";
import { newKey } from "../../../../../src/features/islands/security/enrolled-bundles.ts";
import { issueEnrolled } from "../../../../../src/features/islands/security/issue-enrolled.ts";
import { publicKeyText } from "../../../../../src/features/islands/security/token.ts";
import { IslandFile } from "../../../../../src/features/islands/storage/island-file.ts";
import { readCa, readClient, readServer } from "../../../../../src/security/bundle-file.ts";
import { altNamesOf, serialOf } from "../../../../../src/security/certificate.ts";
import { claimsFrom } from "../../../../../src/security/claims.ts";
import { bundleProblems } from "../../../../../src/security/inspect-bundle.ts";
import { keyBlock } from "../../../../../src/security/issue.ts";
import { formatPem, parsePem } from "../../../../../src/security/pem.ts";
import { isStorageBlock } from "../../../../../src/security/storage-keys.ts";
import { bootstrapNode } from "../../../../../src/server/node/bootstrap.ts";
import { logLines } from "../../../../server/protection/log-lines.ts";
import { dayMs, freshKey, invitingIsland, type Machine, machine } from "./fixture.ts";

const serialsOn = ({ at }: Machine) =>
  ["server.pem", "tc-client.pem"].map((file) => serialOf(readClient(at(file)).leaf));

/** The private keys and storage keys in any file of the machine. */
const secretsOn = ({ files, text }: Machine) =>
  files()
    .flatMap((file) => parsePem(text(file), file))
    .filter(({ label }) => label.endsWith("KEY"))
    .map(({ bytes }) => bytes.toString("hex"));

test("an island gets certificates, is listed first, and shares no secret", async (context) => {
  const { eu, us, server } = await invitingIsland(context);
  const caBefore = eu.text("ca.pem");
  const token = await eu.invite("island", "us", { witness: "disk:///witness" });
  const inviter = { inviterName: "eu", inviterEndpoint: eu.self };
  expect(await us.join(token)).toMatchObject({
    name: "us",
    witness: "disk:///witness",
    ...inviter,
  });
  const listed = expect.objectContaining({ name: "us", endpoint: us.self, serials: serialsOn(us) });
  for (const { servers } of [eu.list(), us.list()]) expect(servers).toContainEqual(listed);
  expect(await namesInUse(us.directory)).toEqual(["eu", "us"]);
  expect(altNamesOf(readServer(us.at("server.pem")).leaf).ips).toEqual(["127.0.0.1"]);
  expect(bundleProblems(us.at("server.pem"), "server", { nowMs: Date.now() })).toEqual([]);
  expect(statSync(us.at("server.pem")).mode & 0o777).toBe(0o600);
  const tc = eu.http2(us.presenting("tc-client.pem"));
  expect((await tc.ask("/v1/tc/rm/list", "", { ":method": "GET" })).status).toBe(200);

  // Two keys and a storage key each, and the CA's key, each in one place.
  expect(new Set([...secretsOn(eu), ...secretsOn(us)]).size).toBe(7);
  expect([secretsOn(eu).length, secretsOn(us).length]).toEqual([4, 3]);
  expect([eu.text("ca.pem"), readCa(eu.at("ca.pem")).storageKeys]).toEqual([caBefore, undefined]);
  const written = [eu, us].flatMap(({ files, text }) => files().map(text));
  expect(JSON.stringify([written, server.logs])).not.toContain(token.text.slice(-30, -8));
});

test("a client of a bootstrapped server gets the invitation's rights", async (context) => {
  const host = await machine(context, "host");
  const pc = await machine(context, "pc");
  const bundles = { ca: host.at("ca.pem"), server: host.at("server.pem") };
  const clients = { client: host.at("client.pem"), tcClient: host.at("tc-client.pem") };
  const files = { ...bundles, ...clients, denylist: host.at("deny"), config: host.at("config") };
  const { telemetry } = logLines();
  const store = async () => undefined;
  const hosts = async () => [];
  await bootstrapNode({ files, configText: () => "", store, hosts, nowMs: Date.now(), telemetry });
  await host.serve({ self: "", "island-name": "" });
  const claims = claimsFrom([["orders", "r"]]);
  const enrolment = await pc.connect(await host.invite("client", "worker-1", { claims }));
  expect(enrolment).toMatchObject({ name: "worker-1", rights: "orders=r", servers: [] });
  const client = host.http2(pc.presenting("client.pem"));
  const status = async (path: string) => (await client.ask(path, "", { ":method": "GET" })).status;
  expect(await status("/v1/x/status?key=k&namespace=orders")).toBe(200);
  expect(await status("/v1/x/status?key=k&namespace=default")).toBe(403);
  expect(await status("/v1/tc/rm/list")).toBe(403);
  const refused = await client.ask("/v1/x/status?key=k", "", { ":method": "GET" });
  expect(JSON.stringify(refused.json)).toMatch(/on a server's machine.*machine that has ca\.pem/);

  const soon = { nowMs: Date.now() + 350 * dayMs };
  expect(bundleProblems(pc.at("client.pem"), "client", soon)[0]?.fix).toBe(
    "lockd tc invite --client worker-1 -n orders=r where ca.pem is, then lockd connect TOKEN here",
  );
  await pc.connect(await host.invite("client", "worker-1", { isCoordinator: true }));
  expect(altNamesOf(readClient(pc.at("client.pem")).leaf).uris).toContain(
    "spiffe://lockd/tc/worker-1",
  );
  await expect(pc.join(await host.invite("island", "us"))).rejects.toThrow("has no island name");
});

test("of two machines that race with one token, one gets in", async (context) => {
  const { eu, us } = await invitingIsland(context);
  const token = await eu.invite("island", "us");
  const other = await machine(context, "us");
  const joins = [us, other].map((one) => one.join(token).then(Boolean, ({ code }) => code));
  const results = await Promise.all(joins);
  expect([...results].sort()).toEqual(["invitation_used", true]);
  expect((results[0] === true ? other : us).files()).toEqual([]);
  expect(eu.list().servers).toHaveLength(2);
});

test("of two tokens for one name, the first that is used counts", async (context) => {
  const { eu, us } = await invitingIsland(context);
  const tokens = [await eu.invite("island", "us"), await eu.invite("island", "us")];
  const machines = [us, await machine(context, "us")];
  const joins = await Promise.allSettled(tokens.map((token, at) => machines[at]?.join(token)));
  expect(joins.flatMap((one) => (one.status === "rejected" ? one.reason.detail : []))).toEqual([
    "the invitation is outdated: there is an island us already",
  ]);
  expect(eu.list().servers).toHaveLength(2);
  await expect(eu.invite("island", "us")).rejects.toThrow("lockd tc leave us");
});

test("stale tokens are named as such, deleted, and block no address", async (context) => {
  const { eu, us, server } = await invitingIsland(context);
  const withdrawn = await eu.invite("client", "a");
  rmSync(eu.at(`invitations/${publicKeyText(withdrawn.key)}.json`));
  for (let tries = 0; tries < 6; tries += 1) {
    await expect(us.connect(withdrawn)).rejects.toMatchObject({ code: "invitation_invalid" });
  }
  expect(server.logs.filter(({ event }) => /connguard/.test(String(event)))).toEqual([]);
  const old = await eu.invite("client", "b", { nowMs: Date.now() - dayMs });
  await expect(us.connect(old)).rejects.toThrow("the token expired at");
  const lapsed = await eu.invite("client", "c");
  expect(eu.files().filter((file) => file.startsWith("invitations"))).toHaveLength(1);
  eu.clock.aheadMs = dayMs;
  await expect(us.connect(lapsed)).rejects.toThrow("it has expired, or was withdrawn");
  await eu.clock.check();
  expect(existsSync(eu.at("invitations"))).toBe(false);
  await expect(us.connect(lapsed)).rejects.toMatchObject({ code: "invitation_invalid" });
  await server.stop();
  await expect(us.connect(lapsed)).rejects.toMatchObject({ code: "transport" });
});

test("a newcomer sends nothing except to a server of its CA", async (context) => {
  const { eu, us } = await invitingIsland(context);
  const stranger = await machine(context, "eu");
  await stranger.init();
  const token = await eu.invite("island", "us");
  // This certificate names the right CA as its issuer, but another key has signed it.
  const ca = { ...readCa(eu.at("ca.pem")), key: newKey() };
  const key = newKey();
  const holder = { role: "server", name: "eu", hosts: [] } as const;
  const { certificate } = await issueEnrolled(
    ca,
    holder,
    [publicKeyText(key), freshKey()],
    Date.now(),
  );
  const misissued = { key: formatPem([keyBlock(key)]), cert: `${certificate}${ca.certificate}` };
  for (const [presents, problem] of [
    [stranger.presenting("server.pem"), "from another CA"],
    [misissued, "from another CA"],
    [eu.presenting("tc-client.pem"), "not a server's"],
  ] as const) {
    const mock = createServer(presents as object).listen(0, "127.0.0.1");
    let received = 0;
    mock.on("secureConnection", (socket) =>
      socket.on("error", () => {}).on("data", (chunk) => (received += chunk.length)),
    );
    await once(mock, "listening");
    const address = `127.0.0.1:${(mock.address() as { port: number }).port}`;
    await expect(us.join({ ...token, address })).rejects.toThrow(problem);
    await once(mock.close(), "close");
    expect([received, us.files()]).toEqual([0, []]);
  }
  await expect(stranger.join(token)).rejects.toThrow("belongs to another CA than the token");
});

test("a newcomer refuses an island's name that is a path", async (context) => {
  const eu = await machine(context, "eu");
  const pc = await machine(context, "pc");
  await eu.init();
  const ca = String(readCa(eu.at("ca.pem")).certificate);
  const body = { name: "pc", rights: "", ca, certificate: ca, inviter_name: "x/../../y" };
  const mock = createHttpsServer(eu.presenting("server.pem") as object, (_request, response) => {
    response.setHeader("content-type", "application/json");
    response.end(JSON.stringify({ ...body, inviter_endpoint: eu.self, servers: [], revoked: [] }));
  }).listen(Number(new URL(eu.self).port), "127.0.0.1");
  context.onTestFinished(() => void mock.close());
  await expect(pc.connect(await eu.invite("client", "pc"))).rejects.toThrow("an invalid name");
});

test("a refusal leaves the token usable, and a wrong address can be corrected", async (context) => {
  const { eu, us } = await invitingIsland(context);
  const token = await eu.invite("island", "us");
  await expect(us.connect(token)).rejects.toThrow("lockd tc join");
  await expect(us.join(await eu.invite("client", "pc"))).rejects.toThrow("lockd connect");
  await expect(eu.join(token, { self: us.self })).rejects.toThrow("belongs to another island");
  await expect(us.join(token, { self: eu.self })).rejects.toThrow("is the address of eu");
  await us.join(token, { self: "https://127.0.0.1:1" });
  const first = serialsOn(us);
  const { storageKeys } = readServer(us.at("server.pem"));
  await us.join(token);
  expect(eu.list().servers.filter(({ name }) => name === "us")).toMatchObject([
    { endpoint: us.self, serials: [...first, ...serialsOn(us)] },
  ]);
  expect(readServer(us.at("server.pem")).storageKeys).toEqual(storageKeys);
  const admitted = { backendHash: "ab" };
  await new IslandFile(eu.directory).change((list) => ({
    ...list,
    servers: list.servers.map((one) => (one.name === "us" ? { ...one, ...admitted } : one)),
  }));
  await expect(us.join(token, { self: "https://127.0.0.1:2" })).rejects.toThrow("has been used");
});

test("a standby gets its island's storage key, and its own node id", async (context) => {
  const { eu, us: standby } = await invitingIsland(context);
  await expect(eu.invite("standby", "ap")).rejects.toThrow("there is no island ap");
  const token = await eu.invite("standby", "eu");
  const owner = readServer(eu.at("server.pem"));
  await expect(standby.join(token)).rejects.toThrow("export-storage-key");
  const wrong = await machine(context, "ap");
  await wrong.init();
  for (const { blocks } of [readServer(wrong.at("server.pem")), owner]) {
    await standby.join(token, { storageBlocks: blocks.filter(isStorageBlock) });
  }
  const { storageKeys, leaf } = readServer(standby.at("server.pem"));
  expect(storageKeys?.active).toEqual(owner.storageKeys?.active);
  expect(altNamesOf(leaf).uris[0]).not.toBe(altNamesOf(owner.leaf).uris[0]);
  expect(eu.list().servers.map(({ name }) => name)).toEqual(["eu", "eu"]);
});

test("a server that cannot list a newcomer gives it nothing until it can", async (context) => {
  const { eu, us } = await invitingIsland(context);
  const token = await eu.invite("island", "us");
  const list = eu.text("islands.json");
  rmSync(eu.at("islands.json"));
  mkdirSync(eu.at("islands.json"));
  await expect(us.join(token)).rejects.toMatchObject({ code: "enrolment_refused" });
  expect(existsSync(us.at("server.pem"))).toBe(false);
  rmSync(eu.at("islands.json"), { recursive: true });
  writeFileSync(eu.at("islands.json"), list);
  await us.join(token);
  expect(eu.list().servers.flatMap(({ serials }) => serials)).toContain(serialsOn(us)[0]);
});

test.for(["../x", "a/b", "", "a\nb", "witness", "x".repeat(65)])(
  "the name %j is refused before anything is written",
  async (name, context) => {
    const eu = await machine(context, "eu");
    await eu.init();
    await expect(eu.invite("island", name)).rejects.toMatchObject({ code: "usage" });
    if (name !== "witness") await expect(eu.invite("client", name)).rejects.toThrow("name must be");
    expect(existsSync(eu.at("invitations"))).toBe(false);
  },
);
