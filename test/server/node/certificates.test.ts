/** The files of a TLS listener: at the start, at a reload, and as they age. */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { serialOf } from "../../../src/security/certificate.ts";
import { ServerCertificates } from "../../../src/server/node/certificates.ts";
import type { TlsMaterial } from "../../../src/server/tls/client-trust.ts";
import { TestCa } from "../../support/certificates.ts";
import { logLines } from "../protection/log-lines.ts";
import { ca, serverBundle, TodaysClock, user } from "../tls/tls-fixture.ts";

const dayMs = 24 * 3_600_000;
const other = (await TestCa.make()).issued.certificate;

function place(files: Readonly<Record<string, string | Uint8Array>> = {}) {
  const root = mkdtempSync(path.join(tmpdir(), "lockd-certificates-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const at = (name: string): string => path.join(root, name);
  const write = (more: typeof files): void => {
    for (const [name, content] of Object.entries(more)) writeFileSync(at(name), content);
  };
  mkdirSync(at("trust"));
  write({ "server.pem": serverBundle.pem, denylist: "", ...files });
  const { lines, telemetry } = logLines();
  const clock = new TodaysClock();
  const rules = { tcAllowDefaultCa: false, tcRequireSpiffe: false, tcDisableAuth: false };
  const paths = {
    bundlePath: at("server.pem"),
    denylistPath: at("denylist"),
    storageKeyPath: at("storage.key"),
  };
  const open = () => {
    const nodeOptions = { ...paths, trustDirectory: at("trust"), streamsMax: 0, rules };
    const certificates = new ServerCertificates(nodeOptions, telemetry);
    let used: TlsMaterial | undefined;
    const useTls = (material: TlsMaterial): void => {
      used = material;
    };
    certificates.serve({ useTls }, clock, new AbortController().signal);
    const inUse = () => ({
      server: used && serialOf(used.bundle.leaf),
      denied: [...(used?.denied ?? [])].sort(),
      trusted: used?.trusted.map(serialOf),
    });
    return { certificates, inUse };
  };
  const logged = (event: string) => lines.filter((line) => line.event === event);
  return { at, write, open, clock, logged };
}

const listed = "# lost laptop\r\n00AB:CD  # ann\r\n\r\nclient\r\n0x1F\r\n";

test.each([
  ["UTF-8 with a mark", Buffer.from(`\ufeff${listed}`)],
  ["UTF-16", Buffer.from(`\ufeff${listed}`, "utf16le")],
])("a denylist in %s joins that of the bundle, however serials are spelt", async (_, denylist) => {
  const { open, logged } = place({
    denylist,
    "server.pem": (await ca.server({ denylist: ["e"] })).pem,
  });
  expect(open().inUse().denied).toEqual(["1f", "abcd", "e"]);
  expect(logged("denylist.not_a_serial")).toMatchObject([{ level: "warn", line: 4, count: 1 }]);
});

test("a denylist that is not text is refused, so that no serial is lost", () => {
  for (const text of ["1f # Müller\n", "1f\n\xa02f\n", "1f\n# two\n2\0f\0\r\0\n\0"]) {
    const { open } = place({ denylist: Buffer.from(text, "latin1") });
    expect(open).toThrow(/denylist: this is not UTF-8 text/);
  }
});

test("a missing denylist, or a client's bundle, fails the start", () => {
  const { at, open } = place();
  rmSync(at("denylist"));
  expect(open).toThrow(`denylist ${at("denylist")} not found`);
  expect(place({ "server.pem": user.pem }).open).toThrow(/not a server's bundle/);
});

test("the trust directory is read through links, and what is no certificate is skipped", () => {
  const { at, open, logged } = place({ "ca.crt": String(other), "trust/README": "CAs go here" });
  symlinkSync("../ca.crt", at("trust/linked"));
  mkdirSync(at("trust/..data"));
  expect(open().inUse().trusted).toEqual([serialOf(other)]);
  expect(logged("tc trust: no certs found")).toMatchObject([{ path: at("trust/README") }]);
});

test("a reload takes what has changed", async () => {
  const { at, write, open } = place({ "trust/a.pem": String(other), denylist: "a" });
  const { certificates, inUse } = open();
  const renewed = await ca.server({ denylist: ["b"] });
  write({ "server.pem": renewed.pem, denylist: "c" });
  rmSync(at("trust"), { recursive: true });
  certificates.reload();
  expect(inUse()).toEqual({ server: renewed.serial, denied: ["b", "c"], trusted: [] });
  expect(certificates.summary().deniedSerials).toBe(2);
});

test("a reload lifts no revocation while a line is damaged", () => {
  const pasted = "web-7/CN=a b#1#a1 # CN=x#f\nserial=0B2\nc3#d\n# CN=y#e";
  const { write, open, logged } = place({ denylist: pasted });
  const { certificates, inUse } = open();
  write({ denylist: "a1O\nb2\nd4" });
  certificates.reload();
  expect(inUse().denied).toEqual(["a1", "b2", "c3", "d4"]);
  expect(logged("mtls.reload.failed")).toMatchObject([
    { level: "error", error: expect.stringContaining("line 1 is not a serial") },
  ]);
  write({ denylist: "a1" });
  certificates.reload();
  expect(inUse().denied).toEqual(["a1"]);
});

test("a broken file keeps what it said, and does not hold up the others", async () => {
  const first = await ca.server({ denylist: ["a"] });
  const { at, write, open, logged } = place({
    "server.pem": first.pem,
    "trust/a.pem": String(other),
  });
  const { certificates, inUse } = open();
  const kept = { server: first.serial, denied: ["a", "b"], trusted: [serialOf(other)] };
  write({
    "server.pem": first.pem.slice(0, 900),
    "trust/a.pem": String(other).slice(0, 99),
    denylist: "b",
  });
  certificates.reload();
  expect(inUse()).toEqual(kept);
  expect(logged("mtls.reload.failed")).toMatchObject([
    { level: "error", error: expect.stringContaining(at("server.pem")) },
    { level: "error", error: expect.stringContaining(at("trust/a.pem")) },
  ]);
  rmSync(at("denylist"));
  certificates.reload();
  expect(inUse()).toEqual(kept);
});

test("a certificate is warned of daily in its last 30 days, and after its end", async () => {
  const ending = await ca.server({ validForMs: 131.5 * dayMs });
  const { open, clock, logged } = place({ "server.pem": ending.pem });
  open();
  await clock.advance(103 * dayMs);
  expect(logged("certificate.expiring")).toMatchObject([
    { level: "warn", certificate: `CN=server#${ending.serial}`, days_left: 29 },
    { level: "warn", days_left: 28 },
  ]);
  await clock.advance(29 * dayMs);
  expect(logged("certificate.expiring").at(-1)).toMatchObject({ level: "error", days_left: -1 });
});

test("a file that loses serials lifts no revocation until a reload is asked for", async () => {
  const first = await ca.server({ denylist: ["a"] });
  const { write, open, clock } = place({ "server.pem": first.pem, denylist: "b" });
  const { certificates, inUse } = open();
  void certificates.watch(() => {}, clock, new AbortController().signal);
  write({ "server.pem": serverBundle.pem, denylist: "" });
  for (let second = 0; second < 3; second += 1) await clock.advance(1_000);
  expect(inUse()).toMatchObject({ server: serverBundle.serial, denied: ["a", "b"] });
  certificates.reload();
  expect(inUse().denied).toEqual([]);
});

test("a change of the storage key file is noticed", async () => {
  const { write, open, clock } = place({ "storage.key": "old" });
  const changes: unknown[] = [];
  void open().certificates.watch(() => changes.push(1), clock, new AbortController().signal);
  write({ "storage.key": "another" });
  for (let second = 0; second < 3; second += 1) await clock.advance(1_000);
  expect(changes).toHaveLength(1);
});
