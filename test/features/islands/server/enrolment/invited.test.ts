/** What a connection that has only an invitation can do. */

import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { connect } from "node:tls";
import { expect, test } from "vitest";
import { webSocketPath } from "../../../../../src/api/websocket/protocol.ts";
import { newKey } from "../../../../../src/features/islands/security/enrolled-bundles.ts";
import { publicKeyText } from "../../../../../src/features/islands/security/token.ts";
import { invitationsIn } from "../../../../../src/features/islands/server/enrolment.ts";
import { readClient, readServer } from "../../../../../src/security/bundle-file.ts";
import { callerHeader } from "../../../../../src/server/gate.ts";
import { RawConnection } from "../../../../server/raw-http.ts";
import { serverBundle, tlsFixture } from "../../../../server/tls/tls-fixture.ts";
import { Fleet } from "../../../../support/fleet.ts";
import { RawWebSocket } from "../../../../support/raw-websocket.ts";
import { tlsOptionsFor } from "../../../../support/real-server.ts";
import { everyRoute } from "../../../../support/routes.ts";
import {
  dayMs,
  enrolPath,
  freshKey,
  invited,
  invitingIsland,
  machine,
  serverRequest,
} from "./fixture.ts";

test("it reaches no other route, over any protocol, and as no other caller", async (context) => {
  const { eu } = await invitingIsland(context);
  const tls = await invited(await eu.invite("island", "us"));
  const http2 = eu.http2(tls);
  const http1 = new RawConnection(eu.self, tls);
  context.onTestFinished(() => void http1.socket.destroy());
  const others = everyRoute
    .map(({ operation: { path, method = "POST" } }) => [method, path] as const)
    .filter(([, path]) => path !== enrolPath);
  const odd = ["/", webSocketPath, `${enrolPath}/`, `${enrolPath}/../../../healthz`];
  const operator = {
    [callerHeader]: readClient(eu.at("tc-client.pem")).leaf.raw.toString("base64"),
  };
  for (const [method, path] of [...others, ...odd.map((path) => ["GET", path] as const)]) {
    for (const headers of [{}, operator]) {
      const { json } = await http2.ask(path, "", { ":method": method, ...headers });
      expect(json.detail, path).toMatch(/can only enrol$/);
    }
    http1.received = "";
    http1.say(`${method} ${path} HTTP/1.1\r\nHost: x\r\n\r\n`);
    expect(await http1.until(/\}/), path).toMatch(/^HTTP\/1.1 403 .*can only enrol/s);
  }
  expect((await http2.ask(enrolPath, "", { ":method": "GET" })).status).toBe(405);
  await expect(RawWebSocket.open(eu.self, tls as object)).rejects.toThrow("403");
});

test("a server cannot forward it, and a session cannot be resumed", async (context) => {
  const { eu, us } = await invitingIsland(context);
  const tls = await invited(await eu.invite("island", "us"));
  const asNewcomer = { [callerHeader]: new X509Certificate(`${tls.cert}`).raw.toString("base64") };
  const standby = eu.http2(eu.presenting("server.pem"));
  for (const path of [enrolPath, "/healthz"]) {
    expect((await standby.ask(path, serverRequest(us.self), asNewcomer)).status).toBe(403);
  }
  const address = { host: "127.0.0.1", port: Number(new URL(eu.self).port) };
  for (const maxVersion of ["TLSv1.2", "TLSv1.3"] as const) {
    const first = connect({ ...address, ...tls, maxVersion });
    const [session] = await once(first, "session");
    const second = connect({ ...address, ...tls, maxVersion, session });
    await once(second, "secureConnect");
    expect(second.isSessionReused()).toBe(false);
    for (const socket of [first, second]) socket.destroy();
  }
});

test("a forwarding standby enrols by itself, and forwards nothing for it", async (context) => {
  const eu = await machine(context, "eu");
  await eu.init();
  const fleet = new Fleet(context);
  const launch = { env: { LOCKD_CONFIG_DIR: eu.directory } };
  const owner = await fleet.start({ ha: "concurrent" }, launch);
  const standby = await fleet.start({ ha: "concurrent", listen: new URL(eu.self).host }, launch);
  const acquire = ["/v1/acquire", { key: "k", owner: "o", block_seconds: -1 }] as const;
  const newcomer = eu.http2(await invited(await eu.invite("client", "pc")));
  expect((await newcomer.ask(...acquire)).json.detail).toMatch(/can only enrol$/);
  expect((await eu.http2(eu.presenting("tc-client.pem")).ask(...acquire)).status).toBe(200);
  expect((await newcomer.ask(enrolPath, { public_key: freshKey() })).status).toBe(200);
  expect([owner.isActive(), standby.said("enrolment.issued").length]).toEqual([true, 1]);
});

test("it is closed after 30 s", async (context) => {
  const eu = await machine(context, "eu");
  await eu.init();
  const usual = tlsOptionsFor({ server: serverBundle });
  const material = { ...usual.material, bundle: readServer(eu.at("server.pem")) };
  const tls = { ...usual, material, invitations: invitationsIn(eu.directory) };
  const { http2, clock } = await tlsFixture({ serverOptions: { tls } });
  const client = http2(await invited(await eu.invite("client", "pc")));
  expect((await client.ask("/healthz")).status).toBe(403);
  await clock.advance(30_000);
  await client.closed();
});

test("while it is open, other certificates are refused as ever", async (context) => {
  const { eu, server } = await invitingIsland(context);
  await eu.invite("island", "us");
  const stranger = await invitingIsland(context);
  const lax = { rejectUnauthorized: false };
  const unknown = await invited({ key: newKey() });
  for (const tls of [unknown, { ...stranger.eu.presenting("tc-client.pem"), ...lax }, lax]) {
    const raw = new RawConnection(eu.self, tls);
    raw.say(`POST ${enrolPath} HTTP/1.1\r\nHost: x\r\n\r\n`);
    await raw.closed();
    expect(raw.received).toBe("");
  }
  expect(server.said("mtls.refused")).toHaveLength(3);
  expect(server.said("lockd.connguard.suspicious")).toHaveLength(2);
});

test("a bad request is refused, and the same good one gets the same response", async (context) => {
  const { eu, us } = await invitingIsland(context);
  const token = await eu.invite("island", "us");
  const client = eu.http2(await invited(token));
  const good = serverRequest(us.self);
  const selves = ["", "http://us", "https://*", "https://0.0.0.0", "https://[::]", "https://us:0"];
  for (const bad of [
    ...[...selves, "https://us/path", "https://me@us", "https://a,b"].map((self) => ({ self })),
    ...["", "zz", good.tc_public_key, publicKeyText(token.key)].map((public_key) => ({
      public_key,
    })),
    { tc_public_key: undefined },
    { name: "eu" },
    { rights: "ALL=rw" },
  ]) {
    const { json } = await client.ask(enrolPath, { ...good, ...bad });
    expect(json.error, JSON.stringify(bad)).toBe("invalid_body");
  }
  const long = await client.ask(enrolPath, JSON.stringify(good) + " ".repeat(9_000));
  expect(long.json.detail).toBe("the body is larger than 8192 bytes");
  const [first, second] = await Promise.all([1, 2].map(() => client.ask(enrolPath, good)));
  expect([first?.status, first?.json.certificate]).toEqual([200, second?.json.certificate]);
  const other = await client.ask(enrolPath, { ...good, tc_public_key: freshKey() });
  expect([other.status, other.json.error]).toEqual([409, "invitation_used"]);
});

test("expiry is checked at the request too", async (context) => {
  const { eu } = await invitingIsland(context);
  const client = eu.http2(await invited(await eu.invite("client", "pc")));
  expect((await client.ask(enrolPath, {})).json.error).toBe("invalid_body");
  eu.clock.aheadMs = dayMs;
  const { json } = await client.ask(enrolPath, { public_key: freshKey() });
  expect(json.error).toBe("invitation_invalid");
});
