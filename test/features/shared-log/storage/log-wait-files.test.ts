/** Who waits for a key of a shared directory, as other processes see it. */
import { randomUUID } from "node:crypto";
import { chmodSync, existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { setInterval } from "node:timers";
import { expect, onTestFinished, test, vi } from "vitest";
import { LocalLockd } from "../../../../src/embedded/local-lockd.ts";
import { LogWaitFiles } from "../../../../src/features/shared-log/storage/log-wait-files.ts";
import type { Instant } from "../../../../src/ports/clock.ts";
import { WaitFiles } from "../../../../src/storage/disk/wait-files.ts";
import { request, storeDirectory } from "../../../embedded/local-fixture.ts";
import { standsStill, until } from "../../../support/until.ts";

vi.mock("node:timers", { spy: true });

const anna = { name: "k/default/a", owner: "anna", sinceUnixMs: 0 };

function optionsOf(root: string, nowMs = 0) {
  const clock = { wallMs: () => nowMs as Instant };
  return { root, clock, random: { uuid: randomUUID }, hidesOwners: false };
}

function publish(root: string, woken = () => {}) {
  const registry = new LogWaitFiles(optionsOf(root)).open(woken);
  registry.publish([anna]);
  onTestFinished(() => registry.publish([]));
  return registry;
}

/** On the tests' clock, a reader would take an empty draft for an old leftover, and remove it. */
function untilEntry(root: string, key = anna.name): Promise<string> {
  const hasKey = (name: string): boolean =>
    name.endsWith(".json") && readFileSync(`${root}/waiting/${name}`, "utf8").includes(key);
  return until(() => readdirSync(`${root}/waiting`).find(hasKey) ?? false);
}

test("the first call of a new engine sees the waiters of others", async () => {
  const store = `disk://${await storeDirectory()}?shared=1`;
  const lockd = new LocalLockd({ store });
  const lease = await lockd.acquire(request);
  const waiting = lockd.acquire({ ...request, owner: "anna" });
  await until(async () => {
    const other = new LocalLockd({ store });
    const status = await other.status(request).finally(() => other.close());
    expect(status.waiting).toMatchObject([{ owner: "anna" }]);
  });
  await lockd.release(lease);
  await waiting;
  await lockd.close();
});

test.for([LogWaitFiles, WaitFiles])(
  "$name reads an entry, and wakes its process once",
  async (Reader) => {
    const root = await storeDirectory();
    let wakes = 0;
    const own = publish(root, () => {
      wakes += 1;
    });
    await untilEntry(root);
    const reader = new Reader(optionsOf(root), () => {});
    const waiter = await until(() => reader.others()?.get(anna.name)?.[0] ?? false);
    expect([waiter, await standsStill(() => wakes)]).toEqual([anna, 0]);
    reader.wake(waiter);
    await until(() => wakes > 0);
    expect([own.others(), await standsStill(() => wakes)]).toEqual([new Map(), 1]);
    own.publish([]);
    await until(() => readdirSync(root).length === 0);
  },
);

test("the entry of a killed process is first ignored, then removed", async () => {
  const root = await storeDirectory();
  new WaitFiles(optionsOf(root), () => {}).publish([anna]);
  const readAt = (nowMs: number) => {
    const reader = new LogWaitFiles(optionsOf(root, nowMs));
    return until(() => reader.others()?.size ?? false);
  };
  expect([await readAt(2_400), await readAt(2_600)]).toEqual([1, 0]);
  expect(readdirSync(root)).toEqual(["waiting"]);
  await readAt(61_000);
  expect(readdirSync(root)).toEqual([]);
});

test("an entry is open to the store's group, and does not recreate a deleted store", async () => {
  const root = await storeDirectory();
  chmodSync(root, 0o2770);
  publish(`${root}/deleted`);
  publish(root);
  const entry = await untilEntry(root);
  expect(statSync(`${root}/waiting/${entry}`).mode & 0o777).toBe(0o660);
  expect(statSync(`${root}/waiting`).mode & 0o777).toBe(0o770);
  expect(existsSync(`${root}/deleted`)).toBe(false);
});

test("a wake that no poll has seen survives the rewriting of the entry", async () => {
  const root = await storeDirectory();
  vi.mocked(setInterval).mockImplementation(() => setTimeout(() => {}));
  onTestFinished(() => void vi.mocked(setInterval).mockReset());
  const woken = vi.fn();
  const own = publish(root, woken);
  await untilEntry(root);
  const reader = new WaitFiles(optionsOf(root), () => {});
  reader.wake(await until(() => reader.others()?.get(anna.name)?.[0] ?? false));
  own.publish([{ ...anna, name: "k/default/b" }]);
  await untilEntry(root, "k/default/b");
  expect(woken).toHaveBeenCalledOnce();
});
