/** A PostgreSQL with TLS, a role for each way of logging in, and the files of its clients. */
import { webcrypto } from "node:crypto";
import { chownSync, mkdirSync, statSync, writeFileSync } from "node:fs";
import path from "node:path";
import { type CertifiedKey, issueCa, issueLeaf } from "../../src/security/issue.ts";
import { type PostgresServer, postgresPassword, type TestDatabase } from "./postgres.ts";

const hba = `host all postgres 127.0.0.1/32 scram-sha-256
hostssl all app 127.0.0.1/32 scram-sha-256
hostnossl all plain 127.0.0.1/32 scram-sha-256
host all clear 127.0.0.1/32 password
host all hashed 127.0.0.1/32 md5
host all trusted 127.0.0.1/32 trust
hostssl all certified 127.0.0.1/32 cert
`;

const validity = () => ({ nowMs: Date.now(), validForMs: 86_400_000, keyType: "p256" }) as const;
const certOf = ({ certificate }: CertifiedKey) => certificate.toString();
const keyOf = ({ key }: CertifiedKey) => `${key.export({ type: "pkcs8", format: "pem" })}`;

async function revocationList(ca: CertifiedKey, revoked: CertifiedKey): Promise<string> {
  const x509 = await import("@peculiar/x509");
  const signingAlgorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
  const der = ca.key.export({ type: "pkcs8", format: "der" });
  const key = await webcrypto.subtle.importKey("pkcs8", der, signingAlgorithm, false, ["sign"]);
  const content = {
    issuer: new x509.X509Certificate(certOf(ca)).subjectName,
    thisUpdate: new Date(Date.now() - 3_600_000),
    nextUpdate: new Date(Date.now() + 86_400_000),
    entries: [{ serialNumber: revoked.certificate.serialNumber, reason: 1 }],
    signingKey: key as never,
    signingAlgorithm,
  };
  const list = await x509.X509CrlGenerator.create(content, webcrypto as never);
  return `${x509.PemConverter.encode(list.rawData, "X509 CRL")}\n`;
}

/**
 * Restarts the server with TLS 1.2 and a certificate that has 127.0.0.1 as its common name.
 * Each folder in `directory` can be a home directory.
 */
export async function turnOnTls(server: PostgresServer, db: TestDatabase, directory: string) {
  const ca = await issueCa({ commonName: "ca", ...validity() });
  const stranger = await issueCa({ commonName: "stranger", ...validity() });
  const leaf = (commonName: string, usage: "serverAuth" | "clientAuth") =>
    issueLeaf(ca, { commonName, usages: [usage], hosts: [], uris: [], ...validity() });
  const own = await leaf("127.0.0.1", "serverAuth");
  const client = await leaf("certified", "clientAuth");
  const revoking = await revocationList(ca, own);
  const harmless = await revocationList(ca, client);
  const files = {
    "ca.crt": certOf(ca),
    "other.crt": certOf(stranger),
    "revoking.crl": revoking,
    "two.crl": (await revocationList(stranger, client)) + harmless,
    "revoking/0a0a0a0a.r0": revoking,
    "trusting/.postgresql/root.crt": certOf(ca),
    "foreign/.postgresql/root.crt": certOf(stranger),
    "revoked/.postgresql/root.crt": certOf(ca),
    "revoked/.postgresql/root.crl": revoking,
    "certified/.postgresql/postgresql.crt": certOf(client),
    "certified/.postgresql/postgresql.key": keyOf(client),
  };
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(path.dirname(path.join(directory, name)), { recursive: true });
    writeFileSync(path.join(directory, name), text, { mode: 0o600 });
  }
  const data = String((await db.admin("SHOW data_directory"))[0]?.data_directory);
  const served = { "server.crt": certOf(own), "server.key": keyOf(own), "ca.crt": certOf(ca) };
  for (const [name, text] of Object.entries({ ...served, "pg_hba.conf": hba })) {
    writeFileSync(path.join(data, name), text, { mode: 0o600 });
    chownSync(path.join(data, name), statSync(data).uid, statSync(data).gid);
  }
  const role = (name: string) => `CREATE ROLE ${name} LOGIN PASSWORD '${postgresPassword}';`;
  const roles = ["plain", "clear", "trusted", "certified"].map(role).join("");
  await db.admin(`${roles} SET password_encryption = md5; ${role("hashed")}`);
  const settings = { ssl: "on", ssl_ca_file: "ca.crt", ssl_max_protocol_version: "TLSv1.2" };
  for (const [name, value] of Object.entries(settings)) {
    await db.admin(`ALTER SYSTEM SET ${name} = '${value}'`);
  }
  await server.kill();
  await server.restart();
}
