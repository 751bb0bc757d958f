/** Who gets through the handshake, and for how long. */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { type ConnectionOptions, TLSSocket } from "node:tls";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { tracedRequests } from "../../../src/features/telemetry/server/traced-requests.ts";
import type { Tracing } from "../../../src/ports/tracing.ts";
import { identityOf, serialOf, usages } from "../../../src/security/certificate.ts";
import { type CertifiedKey, issueLeaf } from "../../../src/security/issue.ts";
import { authority, bareLeaf, TestCa } from "../../support/certificates.ts";
import { until } from "../../support/until.ts";
import { post } from "../raw-chunks.ts";
import { call } from "../raw-http.ts";
import { presenting } from "../tls-clients.ts";
import { ca, health, serverBundle, tlsFixture, user } from "./tls-fixture.ts";

const dayMs = 24 * 3_600_000;

// It has the same name as ours.
const foreignCa = await TestCa.make();
const foreigner = await foreignCa.client();
const nobody: ConnectionOptions = { rejectUnauthorized: false };

function as({ certificate, key }: CertifiedKey, ...chain: CertifiedKey[]): ConnectionOptions {
  const cert = [certificate, ...chain.map((one) => one.certificate)].join("");
  return { ...nobody, cert, key: key.export({ type: "pkcs8", format: "pem" }) };
}

function leafOf(issuer: CertifiedKey): Promise<CertifiedKey> {
  const terms = { commonName: "below", nowMs: Date.now(), validForMs: dayMs, hosts: [], uris: [] };
  return issueLeaf(issuer, { ...terms, usages: ["clientAuth"] });
}

describe("the handshake", () => {
  test.each(["TLSv1.2", "TLSv1.3"] as const)("%s needs a certificate", async (maxVersion) => {
    const fixture = await tlsFixture();
    expect(await fixture.visit({ ...presenting(user), maxVersion })).toBe("served");
    const raw = fixture.http1({ ...nobody, maxVersion });
    raw.say(health);
    const [error] = await once(raw.socket, "error");
    expect([raw.received, error.message]).toEqual(["", expect.stringMatching(/ alert /)]);
    await fixture.logged({ remote: "127.0.0.1", reason: "the client presented no certificate" });
  });

  test("TLS 1.1 is refused", async () => {
    const fixture = await tlsFixture();
    const old = {
      minVersion: "TLSv1.1",
      maxVersion: "TLSv1.1",
      ciphers: "ALL:@SECLEVEL=0",
    } as const;
    const [error] = await once(fixture.http1({ ...nobody, ...old }).socket, "error");
    expect(error.code).toBe("ERR_SSL_TLSV1_ALERT_PROTOCOL_VERSION");
  });

  test.each([
    [["http/1.1", "h2"], "h2"],
    [["http/1.1"], "http/1.1"],
  ])("of %j, %s is chosen, over TLS 1.3", async (ALPNProtocols, chosen) => {
    const fixture = await tlsFixture();
    const socket = fixture.http1({ ...presenting(user), ALPNProtocols }).socket as TLSSocket;
    await once(socket, "secureConnect");
    expect([socket.alpnProtocol, socket.getProtocol()]).toEqual([chosen, "TLSv1.3"]);
  });

  test("plain HTTP gets a notice that the port speaks TLS", async () => {
    const fixture = await tlsFixture();
    const { status, text } = await call(`${fixture.url.replace("https", "http")}/healthz`);
    expect([status, text]).toEqual([400, "Client sent an HTTP request to an HTTPS server.\n"]);
  });

  test("the socket in the store's directory stays plain", async () => {
    const directory = await mkdtemp(path.join(tmpdir(), "lockd-tls-"));
    onTestFinished(() => rm(directory, { recursive: true }));
    await tlsFixture({ directory });
    const socket = connect(path.join(directory, "lockd.sock"));
    socket.end("GET /v1/x/overview HTTP/1.1\r\n\r\n");
    expect((await socket.toArray()).join("")).toMatch(/^HTTP\/1.1 200 /);
  });
});

// A single trusted leaf changes how the handshake is checked, so everything is tried both ways.
describe.each([
  ["no", []],
  ["a", [(await foreignCa.client()).certificate]],
])("with %s leaf in the trust directory", (_, trusted) => {
  const nowMs = Date.now();
  test.each([
    ["of another CA", () => foreigner, "from a CA that this server does not trust"],
    ["for servers only", () => ca.leaf({ usages: ["serverAuth"] }), "not for clients"],
    ["that has expired", () => ca.leaf({ nowMs: nowMs - 400 * dayMs }), "has expired"],
    ["that is not valid yet", () => ca.leaf({ nowMs: nowMs + dayMs }), "not valid yet"],
  ])("a certificate %s gets no byte, and the log says why", async (_, make, reason) => {
    const fixture = await tlsFixture({ trusted });
    const bundle = await make();
    expect(await fixture.visit(as(bundle))).toBe("");
    await fixture.logged({
      event: "mtls.refused",
      remote: "127.0.0.1",
      client_identity: identityOf(bundle.certificate),
      reason: expect.stringContaining(reason),
    });
  });

  test("no certificate, or one that a user has signed, gets no byte", async () => {
    const fixture = await tlsFixture({ trusted });
    expect(await fixture.visit(nobody)).toBe("");
    expect(await fixture.visit(as(await leafOf(user), user))).toBe("");
    expect(await fixture.visit(as(user))).toBe("served");
  });

  test("a revoked certificate gets no byte and no ticket, whoever issued it", async () => {
    const fixture = await tlsFixture({
      server: await ca.server({ denylist: [user.serial] }),
      trusted: [...trusted, foreignCa.issued.certificate],
      denied: [foreigner.serial],
    });
    for (const bundle of [user, foreigner]) {
      const raw = fixture.http1(as(bundle));
      raw.socket.on("session", () => {
        raw.received = "a ticket";
      });
      raw.say(health);
      await raw.closed();
      expect(raw.received).toBe("");
      await fixture.logged({ level: "warn", event: `mtls: certificate ${bundle.serial} revoked` });
    }
  });
});

describe("the trust directory", () => {
  test("a leaf is trusted alone: not its siblings, not what it signs, not for ever", async () => {
    const old = await foreignCa.client({}, { nowMs: Date.now() - 400 * dayMs });
    const fixture = await tlsFixture({ trusted: [foreigner.certificate, old.certificate] });
    expect(await fixture.visit(as(foreigner))).toBe("served");
    expect(await fixture.visit(as(await foreignCa.client()))).toBe("");
    expect(await fixture.visit(as(await leafOf(foreigner), foreigner))).toBe("");
    expect(await fixture.visit(as(old))).toBe("");
  });

  test("a chain may lead through intermediate CAs, or end in one", async () => {
    const root = await authority("root");
    const middle = await authority("middle", root);
    const low = await authority("low", middle);
    const leaf = await leafOf(low);
    const fixture = await tlsFixture({ trusted: [root.certificate] });
    expect(await fixture.visit(as(leaf, low, middle))).toBe("served");
    fixture.reload({ trusted: [middle.certificate] });
    expect(await fixture.visit(as(leaf, low))).toBe("served");
    expect(await fixture.visit(as(await leafOf(root), middle))).toBe("");
  });

  test("a revoked intermediate CA is refused, but not the server's own CA", async () => {
    const root = await authority("root");
    const middle = await authority("middle", root);
    const low = await authority("low", middle);
    const denied = [middle, ca.issued].map(({ certificate }) => serialOf(certificate));
    const fixture = await tlsFixture({ trusted: [root.certificate], denied });
    expect(await fixture.visit(as(await leafOf(low), low, middle))).toBe("");
    expect(await fixture.visit(as(await leafOf(root)))).toBe("served");
    expect(await fixture.visit(as(await ca.client()))).toBe("served");
    fixture.reload({ trusted: [middle.certificate], denied });
    expect(await fixture.visit(as(await leafOf(middle)))).toBe("");
  });

  test("Node is kept from taking a chain apart, which leaks it", async () => {
    const root = await authority("root");
    const middle = await authority("middle", root);
    const fixture = await tlsFixture({ trusted: [root.certificate] });
    const secured = vi.spyOn(TLSSocket.prototype, "disableRenegotiation");
    onTestFinished(() => secured.mockRestore());
    await fixture.visit(as(await leafOf(middle), middle));
    const socket = secured.mock.contexts[0] as TLSSocket;
    expect(socket.getPeerCertificate(true).issuerCertificate.subject.CN).toBe("middle");
  });

  test("who may coordinate goes by signature, and changes on an open connection", async () => {
    const fixture = await tlsFixture({ trusted: [foreignCa.issued.certificate] });
    // Our client presents the other CA's certificate along with its own.
    const ours = fixture.http2(as(await ca.tcClient(), foreignCa.issued));
    const theirs = fixture.http2(as(await foreignCa.tcClient()));
    const mayCoordinate = async (client: typeof ours): Promise<boolean> => {
      const decision = { txn_id: "c0000000000000000000", state: "rollback", tc_term: 1 };
      return (await client.ask("/v1/txn/rollback", decision)).json.error !== "tc_forbidden";
    };
    expect([await mayCoordinate(ours), await mayCoordinate(theirs)]).toEqual([false, true]);
    fixture.reload({ trusted: [ca.issued.certificate] });
    expect(await mayCoordinate(ours)).toBe(true);
    await theirs.closed();
  });
});

describe("a certificate that does not name the key of its CA, among CAs of one name", () => {
  const trusted = [foreignCa.issued.certificate];

  test("is served, whichever CA has signed it", async () => {
    const fixture = await tlsFixture({ trusted });
    for (const { issued } of [ca, foreignCa]) {
      expect(await fixture.visit(as(await bareLeaf(issued)))).toBe("served");
    }
  });

  test("has the trust of the CA that signed it", async () => {
    const fixture = await tlsFixture({ trusted });
    const uri = { type: "url", value: "spiffe://lockd/tc/x" } as const;
    const errorFor = async ({ issued }: TestCa): Promise<unknown> => {
      const leaf = await bareLeaf(issued, (x509) => [
        new x509.SubjectAlternativeNameExtension([uri]),
      ]);
      const decision = { txn_id: "c0000000000000000000", state: "rollback", tc_term: 1 };
      return (await fixture.http2(as(leaf)).ask("/v1/txn/rollback", decision)).json.error;
    };
    expect(await errorFor(ca)).toBe("tc_forbidden");
    expect(await errorFor(foreignCa)).not.toBe("tc_forbidden");
  });

  test.each<[string, Parameters<typeof bareLeaf>[1]]>([
    [
      "an unknown critical extension",
      (x509) => [new x509.Extension("1.2.3.4", true, new Uint8Array([5, 0]))],
    ],
    [
      "a key that may not sign",
      (x509) => [new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyEncipherment)],
    ],
    [
      "a usage for servers only",
      (x509) => [new x509.ExtendedKeyUsageExtension([usages.serverAuth])],
    ],
  ])("is refused with %s", async (_, extensions) => {
    const fixture = await tlsFixture({ trusted });
    for (const { issued } of [ca, foreignCa]) {
      expect(await fixture.visit(as(await bareLeaf(issued, extensions)))).toBe("");
    }
  });

  test("is refused if it is revoked, or a third CA of that name has signed it", async () => {
    const revoked = await bareLeaf(foreignCa.issued);
    const fixture = await tlsFixture({ trusted, denied: [serialOf(revoked.certificate)] });
    const stranger = await TestCa.make();
    expect(await fixture.visit(as(revoked))).toBe("");
    expect(await fixture.visit(as(await bareLeaf(stranger.issued), stranger.issued))).toBe("");
  });
});

describe("as time goes by", () => {
  test("a reload serves a newly trusted CA, and presents a renewed certificate", async () => {
    const fixture = await tlsFixture();
    expect(await fixture.visit(as(foreigner))).toBe("");
    const renewed = await ca.server();
    fixture.reload({ server: renewed, trusted: [foreignCa.issued.certificate] });
    const raw = fixture.http1(as(foreigner));
    raw.say(health);
    await raw.until(/^HTTP\/1.1 200 /);
    const presented = (raw.socket as TLSSocket).getPeerCertificate().raw;
    expect([renewed, serverBundle].map((one) => one.certificate.raw.equals(presented))).toEqual([
      true,
      false,
    ]);
  });

  test("a revocation ends the connections and waits of that certificate only", async () => {
    const fixture = await tlsFixture();
    const doomed = presenting(await ca.client({ ALL: "rw" }, { commonName: "doomed" }));
    const kept = fixture.http2();
    const waiting = fixture.http2(doomed);
    const idle = fixture.http1(doomed);
    await kept.ask("/v1/acquire", { key: "k", owner: "holder" });
    const wait = waiting.send("/v1/acquire", { key: "k", owner: "w", block_seconds: 600 });
    idle.say(health);
    await idle.until(/ 200 /);
    const waiters = async () => (await kept.ask("/v1/x/status?key=k")).json.waiters;
    await until(async () => (await waiters()) === 1);
    const { serialNumber } = new X509Certificate(String(doomed.cert));
    fixture.reload({ denied: [serialNumber.toLowerCase()] });
    await Promise.all([wait.closed, idle.closed()]);
    await until(async () => (await waiters()) === 0);
    expect(wait.text).toBe("");
  });

  test.each(["TLSv1.2", "TLSv1.3"] as const)(
    "a saved %s session is no way past a revocation",
    async (maxVersion) => {
      const fixture = await tlsFixture();
      const first = fixture.http1({ ...presenting(user), maxVersion });
      let session: Buffer | undefined;
      first.socket.on("session", (saved) => {
        session = saved;
      });
      first.say(health);
      await first.until(/ 200 /);
      session ??= (first.socket as TLSSocket).getSession();
      expect(await fixture.visit({ ...presenting(user), maxVersion, session })).toBe("served");
      expect(await fixture.visit({ ...nobody, maxVersion, session })).toBe("");
      fixture.reload({ denied: [user.serial] });
      expect(await fixture.visit({ ...presenting(user), maxVersion, session })).toBe("");
    },
  );

  test("a connection ends when its certificate does", async () => {
    const fixture = await tlsFixture();
    const brief = await ca.client({}, { validForMs: 150_000 });
    const ending = fixture.http2(presenting(brief));
    const staying = fixture.http2();
    await Promise.all([ending.ask("/healthz"), staying.ask("/healthz")]);
    await fixture.clock.advance(
      brief.certificate.validToDate.getTime() - fixture.clock.wallMs() - 1,
    );
    expect((await ending.ask("/healthz")).status).toBe(200);
    await fixture.clock.advance(1);
    await ending.closed();
    expect((await staying.ask("/healthz")).status).toBe(200);
    await fixture.logged({
      client_identity: `CN=client#${brief.serial}`,
      reason: "the certificate has expired",
    });
  });
});

test("requests are logged with their caller, over both versions of HTTP", async () => {
  const fixture = await tlsFixture();
  await fixture.http2().ask("/v1/nothing");
  await fixture.visit(presenting(user));
  const own = fixture.lines.filter((line) => line.client_identity === `CN=client#${user.serial}`);
  expect(own.map(({ event }) => event)).toEqual(["http.request.failure", "http.request.complete"]);
});

test("over HTTP/1.1 a client may still pipeline requests, stop sending and read on", async () => {
  const raw = (await tlsFixture()).http1();
  const acquire = (more: object) => post("/v1/acquire", JSON.stringify({ key: "k", ...more }));
  await once(raw.socket, "secureConnect");
  raw.socket.end(acquire({ owner: "a" }) + acquire({ owner: "b", block_seconds: 600 }));
  await raw.closed();
  expect(raw.received.match(/HTTP\/1.1 \d+/g)).toEqual(["HTTP/1.1 200", "HTTP/1.1 409"]);
});

test("spans say that the caller was identified", async () => {
  const starts: object[] = [];
  const span = { set() {}, event() {}, fail() {} };
  const within: Tracing["within"] = (start, run) => {
    starts.push(start.attributes ?? {});
    return run(span);
  };
  const observer = tracedRequests({ within } as Tracing);
  await (await tlsFixture({ serverOptions: { observer } })).visit(presenting(user));
  expect(starts.at(-1)).toMatchObject({
    "lockd.enforce_identity": true,
    "lockd.has_client_identity": true,
  });
});
