/** Clients renew their certificates by themselves, or somebody is warned. */
import { chmodSync, copyFileSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { expect, test, vi } from "vitest";
import { createClient } from "../../../../../src/index.ts";
import { SystemClock } from "../../../../../src/platform/clock.ts";
import { readCa, readClient } from "../../../../../src/security/bundle-file.ts";
import { altNamesOf } from "../../../../../src/security/certificate.ts";
import { claimsFrom } from "../../../../../src/security/claims.ts";
import { presenting } from "../../../../server/tls-clients.ts";
import { TestCa } from "../../../../support/certificates.ts";
import { SkippingClock } from "../../../../support/fleet.ts";
import { until } from "../../../../support/until.ts";
import { PatientClock, serialIn, twoIslands } from "./clients.ts";
import { dayMs, enrolPath, freshKey } from "./fixture.ts";

const daysLeft = (file: string): number =>
  Math.round((readClient(file).leaf.validToDate.getTime() - Date.now()) / dayMs);

test("commands that share a bundle renew it through an island without the CA", async (context) => {
  const { eu, us, enrol, command, operator } = await twoIslands(context);
  const { lockd } = await us.serve();
  // A command finds the issuer among the members, and a server listens before it knows them.
  await until(async () => expect((await lockd.islands.status({})).members).toContain(eu.self));
  const rights = { claims: claimsFrom([["default", "r"]]), isCoordinator: true };
  const young = await enrol("young", 240);
  const file = await enrol("worker", 250, rights);
  chmodSync(file, 0o640);
  const before = readClient(file).leaf;
  await until(async () => (await operator(us).clients({})).clients.length === 2);
  const said = await Promise.all([young, file, file, file].map((one) => command(one, us)));
  expect(said.flat()).toEqual([]);
  const after = readClient(file).leaf;
  expect([daysLeft(young), daysLeft(file)]).toEqual([125, 365]);
  expect([after.subject, altNamesOf(after)]).toEqual([before.subject, altNamesOf(before)]);
  expect(after.publicKey.equals(before.publicKey)).toBe(false);
  expect(statSync(file).mode & 0o777).toBe(0o640);
  await command(file, eu);
  expect((await operator(us).clients({})).clients).toContainEqual(
    expect.objectContaining({
      name: "worker",
      renewals: 1,
      rights: "default=r",
      coordinator: true,
    }),
  );
});

test("a renewal ends after 5 s, whatever these tests allow it", async (context) => {
  const { eu, enrol, command } = await twoIslands(context);
  const file = await enrol("worker", 250);
  const timeout = vi.mocked(AbortSignal.timeout).mockClear();
  await command(file, eu);
  // The second limit is that of one call, which an enrolment also has.
  expect(timeout.mock.calls.slice(0, 2)).toEqual([[5_000], [20_000]]);
});

test("a process that died before it saved leaves a bundle that renews", async (context) => {
  const { eu, enrol, command } = await twoIslands(context);
  const file = await enrol("worker", 250);
  const client = eu.http2(presenting({ pem: readFileSync(file, "utf8") }));
  expect((await client.ask(enrolPath, { public_key: freshKey() })).status).toBe(200);
  await command(file, eu);
  expect(daysLeft(file)).toBe(365);
});

test("a program that makes no more calls renews when that is due", async (context) => {
  const { eu, enrol, open } = await twoIslands(context);
  const file = await enrol("worker", 243);
  const checks: (() => void)[] = [];
  const clock = new (class extends SkippingClock {
    override schedule(delayMs: number, run: () => void) {
      if (delayMs === 60_000) checks.push(run);
      return SystemClock.prototype.schedule.call(this, delayMs, run);
    }
  })();
  await open(file, eu, { clock, onExpiring() {} }).status({ key: "k" });
  expect(daysLeft(file)).toBe(122);
  clock.aheadMs = dayMs;
  for (const check of [...checks]) check();
  await until(() => daysLeft(file) === 365);
});

test("of the enrolments of a name only the newest renews, also those of 0.3.0", async (context) => {
  const { eu, us, first, enrol, command, operator } = await twoIslands(context);
  const old = await enrol("dev", 340);
  const newest = await enrol("dev", 345);
  const unlisted = await enrol("dev", 340);
  await first.stop();
  const lines = [old, newest].map((file) => `\n${serialIn(file)} dev`);
  writeFileSync(eu.at("enrolled-clients.txt"), lines.join(""));
  await eu.serve();
  await us.serve();
  expect(await command(old, eu)).toEqual([expect.stringContaining("only its newest enrolment")]);
  expect(await command(unlisted, eu)).toEqual([expect.stringContaining("not in the list")]);
  expect(await command(newest, eu)).toEqual([]);
  expect([old, newest, unlisted].map(daysLeft)).toEqual([25, 365, 25]);
  const { clients } = await operator(eu).clients({});
  expect(clients.map(({ rights }) => rights).sort()).toEqual(["default=rw", undefined]);

  // The clock of the issuer has gone back since.
  const later = await enrol("dev", 349);
  await command(later, eu);
  expect(daysLeft(later)).toBe(365);
});

test("a certificate that has expired on an open connection does not renew", async (context) => {
  const { eu, enrol } = await twoIslands(context);
  const client = eu.http2(presenting({ pem: readFileSync(await enrol("worker", 340), "utf8") }));
  await client.ask("/healthz");
  eu.clock.aheadMs = 26 * dayMs;
  const { json } = await client.ask(enrolPath, { public_key: freshKey() });
  expect(json.detail).toBe("the certificate has expired");
});

test("while the issuer is away a command warns, and only one in an hour asks", async (context) => {
  const { eu, us, first, enrol, command } = await twoIslands(context);
  const file = await enrol("worker", 340);
  const early = await enrol("early", 250);
  await first.stop();
  await us.serve();
  const warned = [expect.stringMatching(/expires at .* not renewed .*no ca\.pem.*lockd connect/)];
  expect([await command(file, us), await command(early, us)]).toEqual([warned, []]);
  await eu.serve();
  expect(await command(file, eu)).toEqual(warned);
  const clock = new PatientClock();
  clock.aheadMs = 3_600_000;
  expect([await command(file, eu, { clock }), daysLeft(file)]).toEqual([[], 365]);
});

test("what cannot be renewed is reported once by client and server", async (context) => {
  const { eu, first, enrol, command } = await twoIslands(context);
  const readOnly = await enrol("read-only", 340);
  const inMemory = await enrol("in-memory", 340);
  chmodSync(readOnly, 0o400);
  expect(await command(readOnly, eu)).toEqual([expect.stringContaining("cannot replace")]);
  await command(readOnly, eu);

  const byHand = await TestCa.of(readCa(eu.at("ca.pem"))).client(undefined, {
    commonName: "by-hand",
    nowMs: Date.now() - 340 * dayMs,
  });
  const warnings: string[] = [];
  const logger = {
    debug() {},
    warn: (event: string, fields = {}) => warnings.push(`${event} ${Object.values(fields)}`),
  };
  for (const bundlePem of [readFileSync(inMemory), byHand.pem]) {
    const lockd = createClient({ endpoints: eu.self, bundlePem, logger });
    for (const key of ["a", "b"]) await lockd.describe(key).catch(() => {});
    await lockd.close();
  }
  expect(warnings).toEqual([
    expect.stringMatching(/^client.certificate.expiring .*in-memory.*read from its file/),
    expect.stringMatching(/^client.certificate.expiring .*by-hand.*lockd auth new client/),
  ]);
  const logged = first.said("client.certificate.expiring").map((one) => one.client_identity);
  // The server's periodic check may name an enrolled client before that connects.
  expect(logged.map((one) => String(one).split("#")[0]).sort()).toEqual(
    ["by-hand", "in-memory", "read-only"].map((name) => `CN=${name}`),
  );
  expect(first.expiring?.count).toBe(3);
});

test("a client warns when its CA expires, which no renewal helps", async (context) => {
  const { eu, enrol, command } = await twoIslands(context);
  const ca = readCa(eu.at("ca.pem"));
  const file = await enrol("worker");
  const lasting = await TestCa.of(ca).client(undefined, { validForMs: 5000 * dayMs });
  writeFileSync(file, lasting.pem);
  const clock = new SkippingClock();
  clock.aheadMs = ca.certificate.validToDate.getTime() - Date.now() - 29 * dayMs;
  expect(await command(file, eu, { clock })).toEqual([expect.stringMatching(/^the CA of /)]);
});

test("the metric counts clients that stay away or come back with an old copy", async (context) => {
  const { eu, first, enrol, command, operator } = await twoIslands(context);
  const away = await enrol("away", 340);
  const file = await enrol("job", 340);
  const count = async (): Promise<number | undefined> => {
    const { clients, serials } = await operator(eu).clients({});
    first.expiring?.check(clients, new Set(serials), eu.clock.wallMs());
    return first.expiring?.count;
  };
  expect(await count()).toBe(2);
  await operator(eu).add({ serials: [serialIn(away)] });
  copyFileSync(file, `${file}.secret`);
  for (const expected of [0, 1]) {
    copyFileSync(`${file}.secret`, file);
    await command(file, eu);
    await command(file, eu);
    expect(await count()).toBe(expected);
    eu.clock.aheadMs += 120_000;
  }
});
