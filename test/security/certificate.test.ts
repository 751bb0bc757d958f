import { expect, test } from "vitest";
import {
  altNamesOf,
  identityOf,
  mayBeUsedFor,
  normalSerial,
  rolesOf,
} from "../../src/security/certificate.ts";
import { TestCa } from "../support/certificates.ts";

const ca = await TestCa.make();

test("alternative names are read by kind", async () => {
  const uris = ["spiffe://lockd/sdk/a", `lockd://ns/${"n".repeat(128)}?perm=r`];
  const { certificate } = await ca.leaf({ hosts: ["a.example", "10.0.0.1", "fe80::1"], uris });
  expect(altNamesOf(certificate)).toEqual({
    dns: ["a.example"],
    ips: ["10.0.0.1", "fe80::1"],
    uris,
  });
  expect(altNamesOf(ca.issued.certificate)).toEqual({ dns: [], ips: [], uris: [] });
});

test("a name that looks like two stays one", async () => {
  const host = "a, URI:lockd://ns/ALL?perm=rw";
  const { certificate } = await ca.leaf({ hosts: [host] });
  expect(altNamesOf(certificate)).toEqual({ dns: [host], ips: [], uris: [] });
});

test.each([
  ["worker-1", "CN=worker-1"],
  ["Zoë", "CN=Zoë"],
  ["a,O=b + c", "CN=a\\,O=b \\+ c"],
  ["red\u001b[31m\nline", "CN=red\\1B[31m\\0Aline"],
])("the holder of %j is called %s and the serial", async (commonName, subject) => {
  const { certificate } = await ca.leaf({ commonName });
  const serial = BigInt(`0x${certificate.serialNumber}`).toString(16);
  expect(identityOf(certificate)).toBe(`${subject}#${serial}`);
});

test.each([
  ["0A:0B", "a0b"],
  [" 0x00FF\r", "ff"],
  ["00", "0"],
  ["client", undefined],
  ["", undefined],
])("the serial %j is compared as %j", (text, serial) => {
  expect(normalSerial(text)).toBe(serial);
});

test("usages are distinguished", async () => {
  const { certificate } = await ca.client();
  expect(mayBeUsedFor(certificate, "clientAuth")).toBe(true);
  expect(mayBeUsedFor(certificate, "serverAuth")).toBe(false);
});

test("roles come from lockd's own SPIFFE URIs, with the host in any letter case", () => {
  const uris = ["spiffe://LOCKD/server/n1", "spiffe://other/tc/a", "spiffe://lockd/sdk/", "x://y"];
  expect(rolesOf(uris)).toEqual([{ role: "server", name: "n1" }]);
});
