/** Revocations that are kept in the store, on an owner and its standby. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, type TestContext, test, vi } from "vitest";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { revokedName } from "../../src/engine/revocations/revoked-serials.ts";
import { probeServer } from "../../src/features/diagnostics/cli/check/probes.ts";
import { serverFindings } from "../../src/features/diagnostics/cli/doctor/server-findings.ts";
import type { Store } from "../../src/ports/store.ts";
import { credentialsIn } from "../../src/security/client-credentials.ts";
import { MemoryStore } from "../../src/storage/memory/memory-store.ts";
import { openStore } from "../../src/storage/open.ts";
import { type TestBundle, TestCa } from "../support/certificates.ts";
import { Fleet } from "../support/fleet.ts";
import { until } from "../support/until.ts";

async function site(context: TestContext) {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-revocations-"));
  context.onTestFinished(() => rmSync(directory, { recursive: true }));
  const ca = await TestCa.make();
  const server = await ca.server();
  const bundle = path.join(directory, "server.pem");
  writeFileSync(bundle, server.pem);
  const as = ({ pem }: TestBundle, { url }: { url: string }, wire?: "first" | "never") => {
    const lockd = new HttpLockd({ endpoints: url, credentials: credentialsIn(pem, "test"), wire });
    context.onTestFinished(() => lockd.close());
    return lockd;
  };
  return { ca, server, as, settings: { bundle, ha: "concurrent" } };
}

const hungUp = { message: expect.stringContaining("lockd auth revoke --list") };

test("owner, standby and later servers all refuse a revoked client", async (context) => {
  const { ca, server, as, settings } = await site(context);
  const lost = await ca.client();
  const other = await ca.client();
  const fleet = new Fleet(context);
  const owner = await fleet.start(settings);
  const standby = await fleet.start(settings);
  const connected = as(lost, owner);
  await connected.status({ key: "k" });
  await as(server, standby).revocations.add({ serials: [lost.serial] });
  await expect(connected.status({ key: "k" })).rejects.toMatchObject(hungUp);
  await until(() => standby.certificates?.material.denied.has(lost.serial) === true);
  const later = await fleet.start(settings);
  expect([standby.isActive(), later.certificates?.material.denied.size]).toEqual([false, 1]);
  await Promise.all([later.stop(), owner.stop()]);
  await as(other, standby).status({ key: "k" });
  await expect(as(lost, standby).status({ key: "k" })).rejects.toMatchObject(hungUp);
});

test("only a server's certificate may revoke, and only serials", async (context) => {
  const { ca, server, as, settings } = await site(context);
  const owner = await new Fleet(context).start({ ...settings, "tc-disable-auth": "true" });
  for (const bundle of [await ca.client({ ALL: "rw" }), await ca.tcClient()]) {
    const revoking = as(bundle, owner).revocations.add({ serials: ["a"] });
    await expect(revoking).rejects.toMatchObject({ code: "tc_forbidden" });
  }
  const { revocations } = as(server, owner);
  await expect(revocations.add({ serials: ["a", "0B"] })).rejects.toThrow('"0B" must be');
  expect((await revocations.list({})).serials).toEqual([]);
});

test("a restore adds the backup's revocations to the store's own", async (context) => {
  const { ca, as, settings } = await site(context);
  const lost = await ca.client();
  const start = () => new Fleet(context).start(settings);
  const old = await start();
  const spare = await start();
  await old.lockd.revocations.add({ serials: [lost.serial] });
  await spare.lockd.revocations.add({ serials: ["0"] });
  await spare.lockd.backups.restore({}, await old.lockd.backups.save({}));
  expect((await spare.lockd.revocations.list({})).serials).toEqual(["0", lost.serial]);
  await expect(as(lost, spare).status({ key: "k" })).rejects.toMatchObject(hungUp);
});

test.for(["first", "never"] as const)(
  "a standby runs no revoked call that made it take over (WebSocket: %s)",
  async (wire, context) => {
    const { ca, as, settings } = await site(context);
    const lost = await ca.client();
    const store = `disk://${path.dirname(settings.bundle)}/store`;
    const fleet = new Fleet(context);
    const start = () => fleet.start({ ...settings, store, ha: "failover" });
    const owner = await start();
    const standby = await start();
    await owner.lockd.revocations.add({ serials: [lost.serial] });
    // A standby cannot read a directory, so it still accepts the certificate.
    await expect(as(lost, standby, wire).status({ key: "k" })).rejects.toMatchObject({
      code: "node_passive",
    });
    await owner.stop();
    await expect(as(lost, standby, wire).acquire({ key: "k", owner: "w" })).rejects.toThrow();
    await until(standby.isActive);
    expect(await standby.lockd.acquire({ key: "k", owner: "w", blockSeconds: -1 })).toMatchObject({
      fencingToken: 1,
    });
  },
);

const damage = (store: Store) =>
  store.apply([{ kind: "put", name: revokedName, bytes: Buffer.from("x"), when: { kind: "any" } }]);

const repairAdvice = expect.stringContaining("lockd auth revoke --repair");

test("a running owner reports a damaged list, and repairs it without loss", async (context) => {
  const { ca, server, as, settings } = await site(context);
  const lost = await ca.client();
  const other = await ca.client({ ALL: "rw" });
  const reads = vi.spyOn(MemoryStore.prototype, "get");
  const owner = await new Fleet(context).start({ bundle: settings.bundle, store: "mem://" });
  const store = reads.mock.contexts[0] as Store;
  reads.mockRestore();
  const { revocations } = as(server, owner);
  const lockd = as(other, owner);
  await revocations.add({ serials: [lost.serial] });
  await damage(store);
  const { findings } = await probeServer(lockd, { namespace: undefined, write: false }, {});
  expect(findings).toMatchObject([{ text: repairAdvice }]);
  expect(owner.said("revocations.unreadable")).toMatchObject([{ error: repairAdvice }]);
  await expect(as(lost, owner).status({ key: "k" })).rejects.toMatchObject(hungUp);
  await expect(revocations.add({ serials: [] })).rejects.toMatchObject({ message: repairAdvice });
  expect(await revocations.add({ serials: [], repair: true })).toMatchObject({ repaired: "whole" });
  expect((await revocations.list({})).serials).toEqual([lost.serial]);
});

test("an owner that starts on a damaged list refuses clients until a repair", async (context) => {
  const { ca, server, as, settings } = await site(context);
  const store = `disk://${path.dirname(settings.bundle)}/store`;
  const opened = await openStore(store, {
    accessMode: "multi-process",
    encryption: { disabled: true },
  });
  await damage(opened).finally(() => opened.close());
  const owner = await new Fleet(context).start({ ...settings, store, ha: "failover" });
  const client = await ca.client({ ALL: "rw" });
  const clients = [as(client, owner, "first"), as(client, owner, "never")];
  for (const lockd of clients) {
    await expect(lockd.status({ key: "k" })).rejects.toMatchObject({ message: repairAdvice });
    const findings = await serverFindings({ label: "a", lockd, version: "1.2.3" });
    expect(findings).toMatchObject([{ level: "fail", fix: repairAdvice }, { level: "ok" }]);
  }
  const repaired = await as(server, owner).revocations.add({ serials: ["a"], repair: true });
  expect(repaired).toMatchObject({ serials: ["a"], repaired: "partial" });
  for (const lockd of clients) await lockd.status({ key: "k" });
});
