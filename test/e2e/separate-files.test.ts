/** Certificates as a platform mounts them: three files behind a link that is swapped to renew. */
import { existsSync, mkdtempSync, renameSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { type OnTestFinishedHandler, test } from "vitest";
import { createClient, openLockd } from "../../src/index.ts";
import { serialOf } from "../../src/security/certificate.ts";
import { claimsFrom } from "../../src/security/claims.ts";
import { type CertifiedKey, issueLeaf, urisFor } from "../../src/security/issue.ts";
import { authority } from "../support/certificates.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

const root = await authority("root");
const issuing = await authority("issuing", root);

function issue(role: "server" | "sdk") {
  return issueLeaf(issuing, {
    commonName: role,
    nowMs: Date.now(),
    validForMs: 3_600_000,
    keyType: "p256",
    usages: ["serverAuth", "clientAuth"],
    hosts: [],
    uris: urisFor(role, "one", claimsFrom([["ALL", "rw"]])),
  });
}

/** Each side trusts only the root, so the other must present the intermediate. */
function mount(box: Sandbox, name: string, leaf: CertifiedKey, { key = leaf.key, ca = root } = {}) {
  const version = mkdtempSync(`${box.directory}/..`.concat(name));
  const link = `${box.directory}/${name}`;
  writeFileSync(`${version}/tls.crt`, `${leaf.certificate}${issuing.certificate}`);
  writeFileSync(`${version}/tls.key`, key.export({ type: "pkcs8", format: "pem" }));
  writeFileSync(`${version}/ca.crt`, String(ca.certificate));
  symlinkSync(version, `${link}.new`);
  renameSync(`${link}.new`, link);
  const tlsCertPath = `${link}/tls.crt`;
  const tlsKeyPath = `${link}/tls.key`;
  const tlsCaPath = `${link}/ca.crt`;
  const flags = ["--tls-cert", tlsCertPath, "--tls-key", tlsKeyPath, "--tls-ca", tlsCaPath];
  return { flags, options: { tlsCertPath, tlsKeyPath, tlsCaPath } };
}

async function served(onTestFinished: (handler: OnTestFinishedHandler) => void) {
  const box = new Sandbox();
  const at = (name: string): string => path.join(box.directory, name);
  await box.run(["auth", "new", "storage-key", "--out", at("key")]);
  writeFileSync(at("denied"), "");
  const { flags } = mount(box, "server", await issue("server"));
  const own = ["--storage-key-file", at("key"), "--denylist-path", at("denied")];
  const server = await box.serve([...flags, ...own, "--drain-grace", "0s"]);
  onTestFinished(async () => {
    server.child.kill("SIGKILL");
    await server.ended;
    box.remove();
  });
  const url = /"address":"(https[^"]+)"/.exec(server.stderr())?.[1] ?? "";
  return { box, at, server, url };
}

test.concurrent("commands use the three files, and the key file", async (context) => {
  const { expect } = context;
  const { box, at, server, url } = await served(context.onTestFinished);
  const client = await issue("sdk");
  const { flags } = mount(box, "client", client);
  const nested = ["--", "sh", "-c", `${box.command} update -d '{"n":1}'`];
  expect((await box.run(["run", "k", "-s", url, ...flags, ...nested])).stderr).toBe("");
  const onlyIssuer = mount(box, "narrow", client, { ca: issuing }).flags;
  await box.run(["context", "add", "prod", "-s", url, ...onlyIssuer]);
  expect(await box.run(["backup", at("saved"), "--context", "prod"])).toMatchObject({ code: 0 });

  const stranger = mount(box, "stranger", client, { ca: await authority("other") }).flags;
  const { stderr } = await box.run(["get", "k", "-s", url, ...stranger]);
  expect(stderr).toContain(`not from a CA in ${at("stranger/ca.crt")};`);
  expect(stderr).not.toContain("auth new");

  const restore = ["restore", at("saved"), "--store", `disk://${at("copy")}`];
  expect((await box.run(restore)).stderr).toMatch(/--storage-key-file.*ca\.pem/);
  expect(await box.run([...restore, "--storage-key-file", at("key")])).toMatchObject({ code: 0 });
  const store = `disk://${at("copy")}`;
  await expect(openLockd({ store })).rejects.toMatchObject({ code: "store_encrypted" });
  await (await openLockd({ store, storageKeyPath: at("key") })).close();
  const get = ["get", "k", "--store", store];
  const env = { LOCKD_STORAGE_KEY_FILE: at("key") };
  expect(JSON.parse((await box.run(get, { env })).stdout)).toEqual({ n: 1 });
  expect(server.stderr()).not.toContain("certificate.expiring");
});

test.concurrent("server and clients follow renewed files without a signal", async (context) => {
  const { expect } = context;
  const { box, at, server, url } = await served(context.onTestFinished);
  const old = await issue("sdk");
  const renewed = await issue("sdk");
  const next = await issue("server");
  const { flags, options } = mount(box, "client", old);
  const warnings: string[] = [];
  const logger = { debug() {}, info() {}, error() {}, warn: (one: string) => warnings.push(one) };
  const clients = (["never", "first"] as const).map((wire) =>
    createClient({ endpoints: url, ...options, wire, logger }),
  );
  context.onTestFinished(async () => void (await Promise.all(clients.map((one) => one.close()))));
  const owners = () =>
    Promise.all(clients.map((one, n) => one.withLease(`k${n}`, ({ owner }) => owner)));
  await box.run(["enqueue", "jobs", "-d", "1", "-s", url, ...flags]);
  const script = `touch ${at("began")}; until [ -e ${at("enough")} ]; do sleep 0.1; done`;
  // No extension is due while the files do not match, which the worker would warn of.
  const words = ["work", "jobs", "--max", "1", "--visibility", "20m", "-s", url, ...flags];
  const worker = box.start([...words, "--", "sh", "-c", script]);
  context.onTestFinished(() => void worker.child.kill("SIGKILL"));
  await until(() => existsSync(at("began")));

  mount(box, "client", renewed, { key: old.key });
  mount(box, "server", next, { key: old.key });
  await until(async () => (await owners()).length > 0 && warnings.length === 2);
  await server.waitForStderr("mtls.reload.failed");
  expect((await owners()).join()).not.toContain(serialOf(renewed.certificate));

  mount(box, "client", renewed);
  mount(box, "server", next);
  await until(async () =>
    (await owners()).every((one) => one.endsWith(serialOf(renewed.certificate))),
  );
  await server.waitForStderr(serialOf(next.certificate));
  // This closes the old certificate's connections, as its expiry would.
  writeFileSync(at("denied"), serialOf(old.certificate));
  await server.waitForStderr('"revoked":1');
  writeFileSync(at("enough"), "");
  expect(await worker.ended).toMatchObject({ code: 0 });
  const { stdout } = await box.run(["queue", "stats", "jobs", "--json", "-s", url, ...flags]);
  expect([JSON.parse(stdout).available, worker.stderr()]).toEqual([false, ""]);
  expect([warnings.length, server.stderr().split("mtls.reload.failed").length - 1]).toEqual([2, 1]);
});
