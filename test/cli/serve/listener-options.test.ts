/** When a server speaks TLS, and where it listens then. */
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { serveOptionsOf } from "../../../src/cli/serve/serve-options.ts";
import { readSettings } from "../../../src/cli/serve/settings.ts";

const root = mkdtempSync(path.join(tmpdir(), "lockd-tls-plan-"));
const bundle = path.join(root, "server.pem");
const elsewhere = { LOCKD_CONFIG_DIR: path.join(root, "none") };
writeFileSync(bundle, "");
afterAll(() => rmSync(root, { recursive: true }));

function nodeOptionsOf(flags: object, more: object = {}, options = {}) {
  const env = { LOCKD_CONFIG_DIR: root, ...more };
  const config = { path: undefined, values: {} };
  return serveOptionsOf(
    readSettings({ flags: { store: "mem://", ...flags }, env, config }),
    env,
    options,
  );
}

test.each([
  ["a bundle in its default place", {}, {}, "", true],
  ["a named bundle", { bundle: "$CERTS/server.pem" }, { ...elsewhere, CERTS: root }, "", true],
  ["a bundle and a loopback address", { listen: "127.0.0.1:9341" }, {}, "127.0.0.1", true],
  ["no bundle", {}, elsewhere, "127.0.0.1", false],
  ["disable-mtls", { "disable-mtls": "true" }, {}, "127.0.0.1", false],
  ["disable-mtls and an address", { "disable-mtls": "true", listen: ":9341" }, {}, "", false],
  ["LOCKD_MTLS against its opposite", {}, { LOCKD_MTLS: "1", LOCKD_DISABLE_MTLS: "1" }, "", true],
])("%s", (_, flags, env, host, hasTls) => {
  const nodeOptions = nodeOptionsOf(flags, env);
  expect(nodeOptions.listen).toEqual({ proto: "tcp", host, port: 9341 });
  expect(nodeOptions.tls?.bundlePath).toBe(hasTls ? bundle : undefined);
});

test("a unix socket and the development server stay plain beside a bundle", () => {
  expect(nodeOptionsOf({ "listen-proto": "unix", listen: "/run/l.sock" }).tls).toBeUndefined();
  expect(nodeOptionsOf({}, {}, { isPlain: true }).tls).toBeUndefined();
});

test("without a bundle, other machines need an explicit choice", () => {
  expect(() => nodeOptionsOf({ listen: ":9341" }, elsewhere)).toThrow(
    /--bootstrap.*--disable-mtls/,
  );
});

test("a named bundle must exist, even without TLS", () => {
  const flags = { bundle: path.join(root, "missing.pem"), "disable-mtls": "true" };
  expect(() => nodeOptionsOf(flags)).toThrow(
    /missing.pem not found \(run 'lockd auth new server'\)/,
  );
});

test("a dangling link in the default place does not turn TLS off", () => {
  const directory = mkdtempSync(path.join(root, "linked-"));
  symlinkSync("unmounted", path.join(directory, "server.pem"));
  expect(nodeOptionsOf({}, { LOCKD_CONFIG_DIR: directory }).tls).toBeDefined();
});

test("a plain listener guards against local programs only if configured to", () => {
  const open = { "disable-mtls": "true", listen: ":9341" };
  expect(nodeOptionsOf({}, elsewhere).guard).toBeUndefined();
  expect(nodeOptionsOf(open)).toMatchObject({ guard: { threshold: 5 }, sparesLoopback: true });
  expect(nodeOptionsOf({ ...open, "connguard-enabled": "true" }).sparesLoopback).toBe(false);
});
