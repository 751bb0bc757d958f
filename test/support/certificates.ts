/** A CA for tests, which issues bundles of every kind, also ones that lockd would not. */
import { randomUUID } from "node:crypto";
import { denylistLabel } from "../../src/security/bundle.ts";
import { serialOf } from "../../src/security/certificate.ts";
import { claimsFrom, type Perm } from "../../src/security/claims.ts";
import {
  certificateBlock,
  type Issued,
  issueCa,
  issueLeaf,
  keyBlock,
  type LeafTerms,
  urisFor,
} from "../../src/security/issue.ts";
import { formatPem, type PemBlock } from "../../src/security/pem.ts";
import {
  newDescriptor,
  newRootKey,
  type StorageKeys,
  storageBlocks,
} from "../../src/security/storage-keys.ts";

export interface TestBundle extends Issued {
  readonly pem: string;
  readonly serial: string;
}

const yearMs = 365 * 24 * 3_600_000;
const everything = claimsFrom([["ALL", "rw"]]);

export class TestCa {
  readonly issued: Issued;
  readonly storageKeys: StorageKeys = { active: newRootKey(), retired: [] };

  private constructor(issued: Issued) {
    this.issued = issued;
  }

  static async make(commonName = "test-ca"): Promise<TestCa> {
    return new TestCa(await issueCa({ commonName, nowMs: Date.now(), validForMs: 10 * yearMs }));
  }

  /** A user's bundle. */
  client(claims: Readonly<Record<string, Perm>> = { default: "rw" }, terms?: Partial<LeafTerms>) {
    const uris = urisFor("sdk", terms?.commonName ?? "client", claimsFrom(Object.entries(claims)));
    return this.leaf({ commonName: "client", uris, ...terms });
  }

  tcClient(terms?: Partial<LeafTerms>): Promise<TestBundle> {
    return this.leaf({ commonName: "tc", uris: urisFor("tc", "tc", everything), ...terms });
  }

  server(
    options: Partial<LeafTerms> & { denylist?: readonly string[]; storageKeys?: StorageKeys } = {},
  ): Promise<TestBundle> {
    const { denylist = [], storageKeys = this.storageKeys, ...terms } = options;
    const revoked = { label: denylistLabel, headers: {}, bytes: Buffer.from(denylist.join("\n")) };
    return this.leaf(
      {
        commonName: "server",
        usages: ["serverAuth", "clientAuth"],
        hosts: ["*"],
        uris: urisFor("server", randomUUID(), everything),
        ...terms,
      },
      [
        ...(denylist.length === 0 ? [] : [revoked]),
        ...storageBlocks(storageKeys, newDescriptor(this.issued.certificate)),
      ],
    );
  }

  /** Any bundle; by default for a client without URIs. */
  async leaf(terms: Partial<LeafTerms>, more: readonly PemBlock[] = []): Promise<TestBundle> {
    const usual = {
      commonName: "leaf",
      nowMs: Date.now(),
      validForMs: yearMs,
      hosts: [],
      uris: [],
    };
    const leaf = await issueLeaf(this.issued, { ...usual, usages: ["clientAuth"], ...terms });
    const certificates = [this.issued.certificate, leaf.certificate].map(certificateBlock);
    const pem = formatPem([...certificates, keyBlock(leaf.key), ...more]);
    return { ...leaf, pem, serial: serialOf(leaf.certificate) };
  }
}
