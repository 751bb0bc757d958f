/** The doctor's findings about bundles. */
import { chmodSync, mkdirSync, renameSync, writeFileSync } from "node:fs";
import { beforeEach, expect, test } from "vitest";
import { failure } from "../../../../../src/api/errors.ts";
import { readSettings } from "../../../../../src/cli/serve/settings.ts";
import { configFindings } from "../../../../../src/features/diagnostics/cli/doctor/config-findings.ts";
import {
  type CredentialSetup,
  credentialFindings,
} from "../../../../../src/features/diagnostics/cli/doctor/credential-findings.ts";
import {
  errorFinding,
  isRefusalFinding,
} from "../../../../../src/features/diagnostics/cli/doctor/server-findings.ts";
import {
  at,
  blocksOf,
  inspect,
  issue,
  rewrite,
  run,
  useAuthPlace,
} from "../../../../cli/auth/auth-sandbox.ts";
import { TestCa } from "../../../../support/certificates.ts";

useAuthPlace();
beforeEach(async () => {
  for (const kind of ["ca", "server", "client", "tcclient"]) await issue(kind);
});

const dayMs = 24 * 3_600_000;

function findings(values: Record<string, string> = {}, more: Partial<CredentialSetup> = {}) {
  const { env } = process;
  const settings = readSettings({ flags: {}, env, config: { path: undefined, values } });
  const usual = { directory: at(""), settings, named: [], env, nowMs: Date.now() };
  return credentialFindings({ ...usual, ...more });
}

/** The findings that have a fix, each as one line. */
function problems(...given: Parameters<typeof findings>): string[] {
  const found = findings(...given).filter(({ fix }) => fix !== undefined);
  return found.map(({ level, text, fix }) =>
    `${level} ${text} | ${fix}`.replaceAll(`${at("")}/`, ""),
  );
}

const like = (...patterns: RegExp[]) => patterns.map((pattern) => expect.stringMatching(pattern));

test("good bundles get one line each, and an exported CA may be public", async () => {
  await run("tc:ca-export", "--out", at("exported.pem"));
  expect(findings().map(({ level }) => level)).toEqual(["ok", "ok", "ok", "ok"]);
  const modes = configFindings({ path: undefined, values: {} }, process.env);
  expect(modes.filter(({ level }) => level !== "ok")).toEqual([]);
});

test("every certificate is warned of 30 days before it expires, and fails after", async () => {
  await issue("client", "--out", at("worker.pem"));
  const inDays = (days: number) => problems({}, { nowMs: Date.now() + days * dayMs });
  expect(inDays(334)).toEqual([]);
  const names = ["server", "client", "tc-client", "worker"];
  const each = (pattern: string) =>
    like(...names.map((name) => new RegExp(pattern.replaceAll("NAME", name))));
  expect(inDays(336)).toEqual(
    each("^warn NAME.pem: .* expires within 29 days.*--out NAME.pem --force$"),
  );
  expect(inDays(366)).toEqual(each("^fail NAME.pem: .* expired at"));
  expect(inDays(3_640)[0]).toMatch(/^warn ca.pem: the CA CN=lockd-ca expires within 10 days/);
});

test("rights that are too wide are pointed out", async () => {
  await issue("client", "--force", "--rw-all");
  rewrite("server.pem", (blocks) => [...blocks, ...blocksOf("ca.pem").slice(1, 2)]);
  expect(problems()).toEqual(
    like(/^warn server.pem: .*private key of the CA/, /^ok client.pem .*ALL=rw/),
  );
});

test("bundles that settings name are checked, with their modes and their directory", () => {
  mkdirSync(at("etc"));
  chmodSync(at("etc"), 0o777);
  renameSync(at("server.pem"), at("etc/locks.pem"));
  chmodSync(at("etc/locks.pem"), 0o644);
  const values = { bundle: at("etc/locks.pem"), "denylist-path": at("denied") };
  expect(problems(values, { named: [at("gone.pem")] })).toEqual(
    like(
      /chmod 600 etc\/locks.pem$/,
      /chmod go-w etc$/,
      /^fail .*gone.pem not found/,
      /^fail denylist denied not found/,
    ),
  );
});

test("clients that are damaged, revoked or of another CA are named", async () => {
  await run("auth:revoke", (await inspect("client.pem")).serial);
  writeFileSync(at("client02.pem"), (await (await TestCa.make()).client()).pem);
  rewrite("tc-client.pem", (blocks) => blocks.slice(0, 2));
  expect(problems()).toEqual(
    like(
      /^warn client.pem: .* revoked/,
      /^warn client02.pem: .*another CA/,
      /^fail tc-client.pem: it has no private key/,
    ),
  );
});

test("a trusted CA that is about to expire is named", async () => {
  await issue("ca", "--out", at("../eu.pem"), "--valid-for", "24h");
  await run("tc:trust:add", "--ca", at("../eu.pem"));
  const late = problems({}, { nowMs: Date.now() + 0.8 * dayMs });
  expect(late).toEqual(like(/^warn tc-trust.d\/ca-.* expires within 1 day,/));
});

test("a rotation that has not reached the server bundle is named", async () => {
  await issue("ca", "--rotate-storage-key");
  expect(problems()).toEqual(like(/^warn server.pem still encrypts .* lockd auth new server/));
});

test("a ca.pem that lacks a key of the server bundle is named until it is replaced", async () => {
  await issue("ca", "--out", at("next.pem"));
  const { storage_key: id } = await issue("server", "--force", "--ca-in", at("next.pem"));
  const ofKeys = () => problems().filter((line) => line.includes("storage key"));
  expect(ofKeys()).toEqual(like(new RegExp(`^warn ca.pem lacks the storage key ${id}`)));
  renameSync(at("next.pem"), at("ca.pem"));
  expect(ofKeys()).toEqual([]);
});

test("lines of the denylist that revoke nothing are named", () => {
  writeFileSync(at("denied"), "# lost\na1O\nb2\ngarbage\n");
  expect(problems({ "denylist-path": at("denied") })).toEqual(
    like(/^warn denied: line 2 \(and 1 more\) is not a serial/),
  );
});

test("a server that refuses the bundle is distinguished from one that is down", () => {
  const of = (code: Parameters<typeof failure>[0]) => errorFinding("s", failure(code, "no"));
  expect(of("namespace_forbidden").level).toBe("ok");
  expect(of("tls_fatal")).toMatchObject({ level: "fail", fix: expect.stringContaining("auth") });
  expect(of("transport").fix).toContain("start it");
  expect(of("server_too_old").fix).toContain("upgrade the server");
  const answered = (["server_too_old", "transport"] as const).map(of).map(isRefusalFinding);
  expect(answered).toEqual([true, false]);
});
