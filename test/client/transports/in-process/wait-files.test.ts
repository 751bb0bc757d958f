/** Who waits for a key of a directory store, as other processes see it. */
import { chmodSync, existsSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { statusText } from "../../../../src/cli/lease/lease-output.ts";
import { WaitFiles } from "../../../../src/client/transports/in-process/wait-files.ts";
import type { Instant } from "../../../../src/engine/ports/clock.ts";
import { until } from "../../../support/until.ts";
import { localLockd, request, storeDirectory } from "./local-fixture.ts";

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
  expect(statusText(await lockd.status(request))).toMatch(/waiters +2\n +anna, since .*\n +bob, /);

  const overview = await lockd.observation.overview({ filter: "another key" });
  expect(overview).toMatchObject({
    counts: { waiters: 2 },
    awaited: [{ owner: "w1", waiters: 2 }],
  });
  const elsewhere = await lockd.observation.overview({ namespaces: ["other"] });
  expect([elsewhere.counts.waiters, elsewhere.awaited]).toEqual([0, undefined]);

  leaving.abort(new Error("gave up"));
  await expect(second).rejects.toThrow("gave up");
  await lockd.release(lease);
  await first;
  await until(() => !existsSync(path.join(directory, "waiting")));
  expect(await lockd.status(request)).toMatchObject({ owner: "anna", waiters: 0 });
});

const anna = { name: "k/default/a", owner: "anna", sinceUnixMs: 0 };

function board(root: string, nowMs = 0, hidesOwners = false): WaitFiles {
  return new WaitFiles({ root, clock: { wallMs: () => nowMs as Instant }, hidesOwners });
}

test("the post of a killed process is first ignored, then removed", async () => {
  const root = await storeDirectory();
  await board(root).post([anna]);
  expect(await board(root, 4_000).others()).toEqual([anna]);
  expect(await board(root, 6_000).others()).toEqual([]);
  expect(readdirSync(root)).toEqual(["waiting"]);
  await board(root, 61_000).others();
  expect(readdirSync(root)).toEqual([]);
});

test("who leaves the board clears up what crashes have left on it", async () => {
  const root = await storeDirectory();
  await board(root).post([anna]);
  for (const ending of ["json", "json.new"]) {
    writeFileSync(path.join(root, "waiting", `${crypto.randomUUID()}.${ending}`), "");
  }
  const later = board(root, Date.now() + 600_000);
  await later.post([anna]);
  await later.post([]);
  expect(readdirSync(root)).toEqual([]);
});

test("a post has the store's permissions, and no owner if the store is encrypted", async () => {
  const root = await storeDirectory();
  chmodSync(root, 0o2770);
  await board(root, 0, true).post([anna]);
  const directory = path.join(root, "waiting");
  const file = path.join(directory, readdirSync(directory)[0] ?? "");
  expect([directory, file].map((one) => statSync(one).mode & 0o777)).toEqual([0o770, 0o660]);
  expect(readFileSync(file, "utf8")).not.toContain("anna");
});

test("a board that cannot be used fails nobody, and says that it does not know", async () => {
  const root = await storeDirectory();
  writeFileSync(path.join(root, "waiting"), "");
  await board(root).post([anna]);
  expect(await board(root).others()).toBeUndefined();
});
