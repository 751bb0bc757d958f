/** What the environment says about a transaction over islands, and the order of a run's keys. */

import { afterEach, expect, test, vi } from "vitest";
import type { AcquireResult } from "../../../../src/api/keys.ts";
import type { Lockd } from "../../../../src/api/lockd.ts";
import { clusterMemberOf } from "../../../../src/cli/connection/connect.ts";
import type { Mode } from "../../../../src/cli/connection/mode.ts";
import { leaseInput } from "../../../../src/cli/lease/lease-input.ts";
import { txnKindVariables } from "../../../../src/cli/lease/lease-output.ts";
import { leaseEntry } from "../../../../src/cli/lease/listed-leases.ts";
import { runEnvironment } from "../../../../src/cli/run/run-environment.ts";
import { runKeys } from "../../../../src/cli/run/run-options.ts";
import { joinTxn } from "../../../../src/cli/txn/join-txn.ts";
import { txnLocalOf } from "../../../../src/cli/txn/txn-locality.ts";
import { orphanRenewalsOf } from "../../../../src/runner/fencing/watchdog.ts";
import { inLockOrder } from "../../../../src/runner/run/acquire-keys.ts";
import type { TxnIsland } from "../../../../src/runner/txn/txn-islands.ts";
import { endpointOf, Islands } from "../../../support/islands.ts";
import { testEngine } from "../../../support/test-engine.ts";

const notes = vi.hoisted((): string[] => []);
vi.mock("../../../../src/cli/output/output.ts", () => ({
  note: (text: string) => notes.push(text),
}));
afterEach(() => void notes.splice(0));

const txnId = "dcnjl0il0ohlhqk43p30";

function modeOf(island: string): Mode {
  return { kind: "server", endpoints: `https://${island}:9341`, island, source: "--island" };
}

function leaseOn(island: string, key: string): AcquireResult {
  const lease = { namespace: "default", key, leaseId: `${key}-${island}`, fencingToken: 1, txnId };
  return lease as AcquireResult;
}

test("two runs that name keys the other way round take them in one order", () => {
  const order = (home: string, key: string, also: string): string[] => {
    const keys = runKeys({ key }, [also]).map((one) => {
      const member = { backendHash: one.islandName ?? home };
      return { ...one, on: { member } as TxnIsland };
    });
    return inLockOrder(keys).map((one) => `${one.key}@${one.on?.member.backendHash}`);
  };
  expect(order("eu", "z", "a@us")).toEqual(["z@eu", "a@us"]);
  expect(order("us", "a", "z@eu")).toEqual(["z@eu", "a@us"]);
  expect(order("us", "k", "k@eu")).toEqual(["k@eu", "k@us"]);
  expect(() => order("eu", "k", "k@eu")).toThrow("named twice");
});

test("a command finds the lease of the island that it names", () => {
  const held = ["eu a", "us a", "us b", "asia c"].map((text) => text.split(" "));
  const entries = held.map(([at = "", key = ""]) => leaseEntry(leaseOn(at, key), modeOf(at)));
  const env = {
    LOCKD_CLIENT_LEASES: entries.join(" "),
    LOCKD_CLIENT_SERVER: "https://eu:9341",
    LOCKD_CLIENT_KEY: "a",
    LOCKD_CLIENT_LEASE: "a-eu",
    LOCKD_CLIENT_FENCING_TOKEN: "1",
    LOCKD_CLIENT_TXN_ID: txnId,
  };
  const found = (flags: object, more = {}) =>
    leaseInput(flags, undefined, { env: { ...env, ...more }, txn: "required" }).leaseId;
  expect(found({})).toBe("a-eu");
  expect(found({ island: "us", key: "a" })).toBe("a-us");
  expect(found({ server: "https://us:9341", key: "a" })).toBe("a-us");
  expect(found({ island: "asia" })).toBe("c-asia");
  expect(() => found({ island: "us" })).toThrow("several keys are held on that island (a, b)");
  expect(() => found({ key: "b" })).toThrow("add --island us");
  expect(found({}, { LOCKD_CLIENT_TXN_ID: "next", LOCKD_CLIENT_LEASE: "new" })).toBe("new");
});

test("only the environment's id is known to be local or not, typed or not", () => {
  const env = { LOCKD_CLIENT_TXN_ID: txnId };
  expect(txnLocalOf(txnId, env)).toBe(true);
  expect(txnLocalOf("other", env)).toBeUndefined();
  expect(txnLocalOf(txnId, { ...env, LOCKD_CLIENT_TXN_ISLANDS: "1" })).toBe(false);
  expect(txnLocalOf(undefined, { ...env, LOCKD_CLIENT_TXN_ISLANDS: "auto" })).toBeUndefined();
});

test("a new local id does not inherit what was said of the one before", () => {
  const env = { LOCKD_CLIENT_TXN_ISLANDS: "1", LOCKD_CLIENT_TXN_CLUSTER: "c" };
  const lease = leaseOn("eu", "a");
  const mode = modeOf("eu");
  expect(txnKindVariables(lease, { isKindUnknown: false, mode, name: undefined }, env)).toEqual([
    ["LOCKD_CLIENT_TXN_ISLANDS"],
    ["LOCKD_CLIENT_TXN_CLUSTER"],
  ]);
  const inner = runEnvironment(lease, [lease], { mode, env, modes: new Map() });
  expect(txnLocalOf(undefined, inner)).toBe(true);
});

function connectionTo(lockd: Lockd, mode: Mode) {
  return { lockd, mode, clusterMember: clusterMemberOf(lockd) };
}

test("a store that is no island refuses an id over islands, and warns of a local one", async () => {
  const connection = connectionTo(testEngine().engine, modeOf("us"));
  const env = { LOCKD_CLIENT_TXN_ID: txnId, LOCKD_CLIENT_SERVER: "us:9341" };
  const over = { ...env, LOCKD_CLIENT_TXN_ISLANDS: "1" };
  await expect(joinTxn(connection, txnId, over)).rejects.toMatchObject({ code: "not_one_cluster" });
  expect(await joinTxn(connection, txnId, env)).toEqual({ txnLocal: true });
  expect(notes).toEqual([]);
  await joinTxn(connection, txnId, { ...env, LOCKD_CLIENT_SERVER: "eu:9341" });
  expect(notes).toEqual([expect.stringContaining("is local to eu:9341")]);
});

test("two databases on one list of hosts are two stores", async () => {
  const hosts = "postgres://app@one:1,two:2";
  const mode = { kind: "inline", storeUrl: `${hosts}/shop`, source: "--store" } as const;
  const env = { LOCKD_CLIENT_TXN_ID: txnId, LOCKD_CLIENT_STORE: `${hosts}/stock` };
  await joinTxn(connectionTo(testEngine().engine, mode), txnId, env);
  expect(notes).toEqual([expect.stringContaining(`is local to ${hosts}/stock`)]);
});

test.for([
  ["lockd run", { LOCKD_RUN_KEYS: `/notes/${txnId}.keys` }],
  ["lockd work", { LOCKD_WORK_TXN_ID: txnId }],
] as const)(
  "a local %s refuses another island, but not an unrelated store",
  async ([holder, around]) => {
    const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"] });
    const connection = connectionTo(fixture.engine("b1"), modeOf("us"));
    const join = (home: string, more: object = around) =>
      joinTxn(connection, txnId, {
        LOCKD_CLIENT_TXN_ID: txnId,
        LOCKD_CLIENT_SERVER: home,
        ...more,
      });
    await expect(join(endpointOf("a1"))).rejects.toThrow(`add --islands to that ${holder}`);
    expect(notes).toEqual([]);
    expect(await join("https://stranger:9341")).toEqual({ txnLocal: true });
    expect(await join(endpointOf("b1"))).toEqual({ txnLocal: true });
    expect(await join(endpointOf("a1"), {})).toEqual({ txnLocal: true });
  },
);

test("the watchdog renews each lease on its own island", () => {
  const island = { backendHash: "h", server: "https://us:9341", bundle: "/us.pem" };
  const [command] = orphanRenewalsOf([{ ...leaseOn("us", "b"), island }], 30, {}).commands;
  expect(command).toEqual(expect.arrayContaining(["--server=https://us:9341", "--bundle=/us.pem"]));
});
