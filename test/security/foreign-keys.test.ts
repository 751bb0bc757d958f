/** Certificates from other tools may have keys that lockd itself never makes. */
import "reflect-metadata";
import { generateKeyPairSync } from "node:crypto";
import * as x509 from "@peculiar/x509";
import { expect, onTestFinished, test } from "vitest";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { credentialsIn } from "../../src/security/client-credentials.ts";
import { keyBlock } from "../../src/security/issue.ts";
import { TestCa } from "../support/certificates.ts";
import { startRealServer } from "../support/real-server.ts";

const ca = await TestCa.make();
const rsa = generateKeyPairSync("rsa", { modulusLength: 2048 });
const ec = generateKeyPairSync("ec", { namedCurve: "P-256" });

test.each([
  ["RSA", "pkcs1", rsa],
  ["RSA", "pkcs8", rsa],
  ["ECDSA", "sec1", ec],
  ["ECDSA", "pkcs8", ec],
] as const)("a client with an %s key in %s form is served", async (_kind, type, pair) => {
  const signing = { name: "Ed25519" };
  const caKey = new Uint8Array(keyBlock(ca.issued.key).bytes);
  const uris = ["spiffe://lockd/sdk/other", "lockd://ns/default"];
  const leaf = await x509.X509CertificateGenerator.create({
    serialNumber: "07",
    subject: "CN=other",
    issuer: ca.issued.certificate.subject,
    notBefore: ca.issued.certificate.validFromDate,
    notAfter: ca.issued.certificate.validToDate,
    publicKey: new Uint8Array(pair.publicKey.export({ type: "spki", format: "der" })),
    signingKey: await crypto.subtle.importKey("pkcs8", caKey, signing, false, ["sign"]),
    signingAlgorithm: signing,
    extensions: [
      new x509.SubjectAlternativeNameExtension(uris.map((value) => ({ type: "url", value }))),
    ],
  });
  const key = pair.privateKey.export({ type, format: "pem" });
  const bundle = [key, leaf.toString("pem"), ca.issued.certificate].join("\n");
  const server = await startRealServer({ tls: { server: await ca.server() } });
  onTestFinished(() => server.stop());
  const lockd = new HttpLockd({ endpoints: server.url, credentials: credentialsIn(bundle, "f") });
  onTestFinished(() => lockd.close());
  expect((await lockd.acquire({ key: "k", owner: "me" })).owner).toBe("me/CN=other#7");
});
