/** A CA for tests, which issues bundles of every kind, also ones that lockd would not. */
import { generateKeyPairSync, randomUUID, webcrypto, X509Certificate } from "node:crypto";
import { denylistLabel } from "../../src/security/bundle.ts";
import { serialOf } from "../../src/security/certificate.ts";
import { claimsFrom, type Perm } from "../../src/security/claims.ts";
import {
  type CertifiedKey,
  certificateBlock,
  issueCa,
  issueLeaf,
  keyBlock,
  type LeafOptions,
  urisFor,
} from "../../src/security/issue.ts";
import { formatPem, type PemBlock } from "../../src/security/pem.ts";
import {
  newDescriptor,
  newRootKey,
  type StorageKeys,
  storageBlocks,
} from "../../src/security/storage-keys.ts";

export interface TestBundle extends CertifiedKey {
  readonly pem: string;
  readonly serial: string;
}

const yearMs = 365 * 24 * 3_600_000;
const everything = claimsFrom([["ALL", "rw"]]);

export class TestCa {
  readonly issued: CertifiedKey;
  readonly storageKeys: StorageKeys = { active: newRootKey(), retired: [] };

  private constructor(issued: CertifiedKey) {
    this.issued = issued;
  }

  /** A CA that issues with this certificate and key. */
  static of(issued: CertifiedKey): TestCa {
    return new TestCa(issued);
  }

  static async make(commonName = "test-ca"): Promise<TestCa> {
    return new TestCa(await issueCa({ commonName, nowMs: Date.now(), validForMs: 10 * yearMs }));
  }

  /** A user's bundle. */
  client(
    claims: Readonly<Record<string, Perm>> = { default: "rw" },
    leafOptions?: Partial<LeafOptions>,
  ) {
    const uris = urisFor(
      "sdk",
      leafOptions?.commonName ?? "client",
      claimsFrom(Object.entries(claims)),
    );
    return this.leaf({ commonName: "client", uris, ...leafOptions });
  }

  tcClient(leafOptions?: Partial<LeafOptions>): Promise<TestBundle> {
    return this.leaf({ commonName: "tc", uris: urisFor("tc", "tc", everything), ...leafOptions });
  }

  server(
    options: Partial<LeafOptions> & {
      denylist?: readonly string[];
      storageKeys?: StorageKeys;
    } = {},
  ): Promise<TestBundle> {
    const { denylist = [], storageKeys = this.storageKeys, ...leafOptions } = options;
    const revoked = { label: denylistLabel, headers: {}, bytes: Buffer.from(denylist.join("\n")) };
    return this.leaf(
      {
        commonName: "server",
        usages: ["serverAuth", "clientAuth"],
        hosts: ["*"],
        uris: urisFor("server", randomUUID(), everything),
        ...leafOptions,
      },
      [
        ...(denylist.length === 0 ? [] : [revoked]),
        ...storageBlocks(storageKeys, newDescriptor(this.issued.certificate)),
      ],
    );
  }

  /** Any bundle; by default for a client without URIs. */
  async leaf(
    leafOptions: Partial<LeafOptions>,
    more: readonly PemBlock[] = [],
  ): Promise<TestBundle> {
    const usual = {
      commonName: "leaf",
      nowMs: Date.now(),
      validForMs: yearMs,
      hosts: [],
      uris: [],
    };
    const leaf = await issueLeaf(this.issued, { ...usual, usages: ["clientAuth"], ...leafOptions });
    const certificates = [this.issued.certificate, leaf.certificate].map(certificateBlock);
    const pem = formatPem([...certificates, keyBlock(leaf.key), ...more]);
    return { ...leaf, pem, serial: serialOf(leaf.certificate) };
  }
}

/** A CA that may have CAs below it, as companies have them; lockd makes none. */
export function authority(name: string, issuer?: CertifiedKey): Promise<CertifiedKey> {
  return generated(name, issuer, (x509) => [
    new x509.BasicConstraintsExtension(true, undefined, true),
  ]);
}

/** A certificate as other tools may write it: with these extensions, and no key identifiers. */
export function bareLeaf(
  issuer: CertifiedKey,
  extensions: Extensions = () => [],
): Promise<CertifiedKey> {
  return generated("bare", issuer, extensions);
}

type Extensions = (x509: typeof import("@peculiar/x509")) => import("@peculiar/x509").Extension[];

async function generated(name: string, issuer: CertifiedKey | undefined, extensions: Extensions) {
  const x509 = await import("@peculiar/x509");
  const { privateKey: key, publicKey } = generateKeyPairSync("ed25519");
  const der = new Uint8Array(keyBlock(issuer?.key ?? key).bytes);
  const made = await x509.X509CertificateGenerator.create(
    {
      subject: `CN=${name}`,
      issuer: issuer?.certificate.subject ?? `CN=${name}`,
      notBefore: new Date(Date.now() - 3_600_000),
      publicKey: new Uint8Array(publicKey.export({ type: "spki", format: "der" })),
      signingKey: await webcrypto.subtle.importKey("pkcs8", der, "Ed25519", false, ["sign"]),
      extensions: extensions(x509),
    },
    webcrypto as never,
  );
  return { certificate: new X509Certificate(new Uint8Array(made.rawData)), key };
}
