/** Who waits for a key of a directory store, as other processes see it. */
import { randomUUID } from "node:crypto";
import { chmodSync, existsSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { statusText } from "../../../src/cli/lease/lease-output.ts";
import type { Instant } from "../../../src/ports/clock.ts";
import { WaitFiles } from "../../../src/storage/disk/wait-files.ts";
import { localLockd, request, storeDirectory } from "../../embedded/local-fixture.ts";
import { until } from "../../support/until.ts";

test("status and overview name the waiters of other engines while they wait", async () => {
  const directory = await storeDirectory();
  const { lockd } = localLockd(directory);
  const lease = await lockd.acquire(request);
  const leaving = new AbortController();
  const owners = async () => (await lockd.status(request)).waiting?.map(({ owner }) => owner);
  const first = localLockd(directory).lockd.acquire({ ...request, owner: "anna" });
  await until(async () => expect(await owners()).toEqual(["anna"]));
  const second = localLockd(directory).lockd.acquire({ ...request, owner: "bob" }, leaving);
  await until(async () => expect(await owners()).toEqual(["anna", "bob"]));
  // After a stall of some seconds, the entries are ignored until they have been written again.
  await until(async () => {
    const text = statusText(await lockd.status(request));
    expect(text).toMatch(/waiters +2\n +anna, since .*\n +bob, /);
    expect(await lockd.observation.overview({ filter: "another key" })).toMatchObject({
      counts: { waiters: 2 },
      awaited: [{ owner: "w1", waiters: 2 }],
    });
  });
  const elsewhere = await lockd.observation.overview({ namespaces: ["other"] });
  expect([elsewhere.counts.waiters, elsewhere.awaited]).toEqual([0, undefined]);

  leaving.abort(new Error("gave up"));
  await expect(second).rejects.toThrow("gave up");
  await lockd.release(lease);
  await first;
  await until(() => !existsSync(path.join(directory, "waiting")));
  // An engine keeps its last reading of the registry for up to 100 ms.
  await until(async () => (await lockd.status(request)).waiters === 0);
  expect(await lockd.status(request)).toMatchObject({ owner: "anna" });
});

const anna = { name: "k/default/a", owner: "anna", sinceUnixMs: 0 };

function registry(root: string, nowMs = 0, hidesOwners = false, woken = () => {}): WaitFiles {
  const clock = { wallMs: () => nowMs as Instant };
  return new WaitFiles({ root, clock, random: { uuid: randomUUID }, hidesOwners }, woken);
}

test("the entry of a killed process is first ignored, then removed", async () => {
  const root = await storeDirectory();
  registry(root).publish([anna]);
  expect(registry(root, 2_400).others()).toEqual(new Map([[anna.name, [anna]]]));
  expect(registry(root, 2_600).others()).toEqual(new Map());
  expect(readdirSync(root)).toEqual(["waiting"]);
  registry(root, 61_000).others();
  expect(readdirSync(root)).toEqual([]);
});

test("who reads the registry clears up what crashes have left on it", async () => {
  const root = await storeDirectory();
  registry(root).publish([anna]);
  for (const ending of ["json", "json.new"]) {
    writeFileSync(path.join(root, "waiting", `${randomUUID()}.${ending}`), "");
  }
  registry(root, Date.now() + 600_000).others();
  expect(readdirSync(root)).toEqual([]);
});

test("an entry has the store's permissions, and no owner if the store is encrypted", async () => {
  const root = await storeDirectory();
  chmodSync(root, 0o2770);
  registry(root, 0, true).publish([anna]);
  const directory = path.join(root, "waiting");
  const file = path.join(directory, readdirSync(directory)[0] ?? "");
  expect([directory, file].map((one) => statSync(one).mode & 0o777)).toEqual([0o770, 0o660]);
  expect(readFileSync(file, "utf8")).not.toContain("anna");
});

test("a registry that cannot be used fails nobody, and says that it does not know", async () => {
  const root = await storeDirectory();
  writeFileSync(path.join(root, "waiting"), "");
  registry(root).publish([anna]);
  expect(registry(root).others()).toBeUndefined();
});

test("a process is woken through its entry, which stays readable", async () => {
  const root = await storeDirectory();
  const woken = Promise.withResolvers<void>();
  const waiting = registry(root, 0, false, woken.resolve);
  waiting.publish([anna]);
  const other = registry(root);
  for (const waiter of other.others()?.get(anna.name) ?? []) other.wake(waiter);
  await woken.promise;
  expect(registry(root).others()?.get(anna.name)).toEqual([anna]);
  waiting.publish([]);
});
