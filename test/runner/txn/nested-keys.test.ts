/** Keys that a command acquired in its transaction are renewed, even if the keys file is lost. */
import {
  appendFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, expect, test } from "vitest";
import type { Lockd } from "../../../src/api/lockd.ts";
import { RunClock } from "../../../src/runner/fencing/deadlines.ts";
import { NestedKeys } from "../../../src/runner/txn/command-transaction.ts";
import { entryLine, keyLine, readHeldKeys } from "../../../src/runner/txn/keys-file.ts";
import { until } from "../../support/until.ts";

const directory = mkdtempSync(path.join(tmpdir(), "lockd-nested-"));
const txnId = "000000000000000000v0";
const file = path.join(directory, `${txnId}.keys`);
const line = keyLine({
  namespace: "default",
  key: "k",
  leaseId: "000000000000000001v0",
  fencingToken: 1,
  ttlSeconds: 3,
});
let nested: NestedKeys;
let renewed = 0;

afterEach(async () => {
  await nested.stop();
  rmSync(directory, { recursive: true, force: true });
});

test("deleting the keys file releases no key; only a recorded release does", async () => {
  const lockd = {
    keepAlive: async () => {
      renewed += 1;
      return {} as never;
    },
  };
  nested = new NestedKeys({
    clientOf: async () => lockd as Partial<Lockd> as Lockd,
    clock: new RunClock(),
    txnId,
    file,
  });
  writeFileSync(file, line);
  nested.start(() => {});
  await until(() => nested.keys.length === 1);
  rmSync(file);
  const before = renewed;
  await until(() => renewed > before + 1);
  expect(nested.keys).toHaveLength(1);
  writeFileSync(file, `${line}{"released":"000000000000000001v0"}\n`);
  await until(() => nested.keys.length === 0);
});

test("an island stays in the transaction although the keys file begins anew", async () => {
  const clientOf = async () => ({}) as Lockd;
  nested = new NestedKeys({ clientOf, clock: new RunClock(), txnId, file });
  mkdirSync(directory, { recursive: true });
  nested.start(() => {});
  for (const backendHash of ["eu", "us"]) {
    writeFileSync(file, entryLine({ island: { backendHash } }));
    await until(() => nested.islands.has(backendHash));
  }
  expect([...nested.islands.keys()]).toEqual(["eu", "us"]);
});

test("the run and its commands read the earlier rounds of a loop only once", async () => {
  nested = new NestedKeys({
    clientOf: async () => ({}) as Lockd,
    clock: new RunClock(),
    txnId,
    file,
  });
  const lock = (key: string) =>
    keyLine({ namespace: "default", key, leaseId: key, fencingToken: 1, ttlSeconds: 3_600 });
  const rounds = Array.from(
    { length: 300 },
    (_, n) => lock(`k${n}`) + entryLine({ released: `k${n}` }),
  );
  mkdirSync(directory, { recursive: true });
  writeFileSync(file, lock("outer") + rounds.join(""));
  nested.start(() => {});
  await until(() => nested.keys.length === 1);
  expect(readHeldKeys(file, txnId)).toEqual(nested.keys);
  // A reader that began at the first line again would find this key.
  writeFileSync(file, lock("stale"), { flag: "r+" });
  appendFileSync(file, lock("last"));
  const held = readHeldKeys(file, txnId);
  await nested.stop();
  expect(held.map(({ key }) => key)).toEqual(["outer", "last"]);
  expect(nested.keys).toEqual(held);
  expect(readdirSync(directory)).toEqual([]);
});
