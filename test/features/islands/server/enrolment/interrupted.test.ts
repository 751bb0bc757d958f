/** A process dies just before or just after each of the writes of `init` and of an enrolment. */
import { rmSync, writeFileSync } from "node:fs";
import { expect, test, vi } from "vitest";
import { createFirstIsland } from "../../../../../src/features/islands/client/invite.ts";
import { readClient, readServer } from "../../../../../src/security/bundle-file.ts";
import { serialOf } from "../../../../../src/security/certificate.ts";
import { invitingIsland, type Machine, machine } from "./fixture.ts";

const fault = vi.hoisted(() => ({ stepsLeft: Infinity, hasHit: false }));

vi.mock("../../../../../src/platform/files/replace-file.ts", async (original) => {
  const real = await original<typeof import("../../../../../src/platform/files/replace-file.ts")>();
  const step = (): void => {
    fault.stepsLeft -= 1;
    if (fault.stepsLeft !== 0) return;
    fault.hasHit = true;
    throw new Error("killed");
  };
  const replaceFile: typeof real.replaceFile = async (file, content, options) => {
    expect(options?.durable, file).not.toBe(false);
    step();
    await real.replaceFile(file, content, options);
    step();
  };
  return { ...real, replaceFile };
});

/** False if `run` has fewer steps. */
async function isKilledAt(step: number, run: () => Promise<unknown>): Promise<boolean> {
  Object.assign(fault, { stepsLeft: step, hasHit: false });
  await run().catch((error: Error) => expect(error.message).toContain("killed"));
  fault.stepsLeft = Infinity;
  return fault.hasHit;
}

function expectListed(one: Machine, by: Machine): void {
  const serials = ["server.pem", "tc-client.pem"].map((file) =>
    serialOf(readClient(one.at(file)).leaf),
  );
  const listed = by.list().servers.find(({ endpoint }) => endpoint === one.self);
  expect(listed?.serials).toEqual(serials);
  expect(readServer(one.at("server.pem")).storageKeys?.retired).toEqual([]);
}

test("a second init completes the first", async (context) => {
  for (let step = 1; ; step += 1) {
    const eu = await machine(context, "eu");
    if (!(await isKilledAt(step, eu.init))) return expect(step).toBe(11);
    await eu.init();
    expectListed(eu, eu);
  }
});

test("a second join completes the first, whichever side died", async (context) => {
  const { eu } = await invitingIsland(context);
  for (let step = 1; ; step += 1) {
    const us = await machine(context, "us");
    const token = await eu.invite("island", `us-${step}`);
    if (!(await isKilledAt(step, () => us.join(token)))) return expect(step).toBeGreaterThan(16);
    await us.join(token);
    for (const by of [eu, us]) expectListed(us, by);
    const withKeys = us.files().filter((file) => us.text(file).includes("PRIVATE KEY"));
    expect(withKeys).toEqual(["server.pem", "tc-client.pem"]);
  }
});

test("a finished enrolment needs neither the server nor a valid token again", async (context) => {
  const { eu, us, server } = await invitingIsland(context);
  const island = await eu.invite("island", "us");
  const client = await eu.invite("client", "pc");
  const first = [await us.join(island), await us.connect(client)];
  const files = us.files().map(us.text);
  await server.stop();
  for (const more of [{}, { expiresAtMs: 0 }]) {
    const again = [await us.join({ ...island, ...more }), await us.connect({ ...client, ...more })];
    expect([again, us.files().map(us.text)]).toEqual([first, files]);
  }
});

test("init forgets the address of a run that it completes at another", async (context) => {
  const eu = await machine(context, "eu");
  const { directory } = eu;
  await createFirstIsland({
    directory,
    name: "eu",
    self: "https://127.0.0.1:1",
    nowMs: Date.now(),
  });
  await eu.init();
  expect(eu.list().servers.map(({ endpoint }) => endpoint)).toEqual([eu.self]);
});

test("init starts no second cluster with bundles from a backup", async (context) => {
  const eu = await machine(context, "eu");
  await eu.init();
  rmSync(eu.at("islands.json"));
  await expect(eu.init()).rejects.toThrow("copy it from another server");
  expect(eu.files()).not.toContain("islands.json");
  writeFileSync(eu.at("islands.json"), '{"servers": []}');
  await eu.init();
  expectListed(eu, eu);
});
