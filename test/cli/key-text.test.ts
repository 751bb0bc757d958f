import { expect, test } from "vitest";
import type { AcquireResult } from "../../src/api/keys.ts";
import { leaseEntry, leaseOf } from "../../src/cli/lease/listed-leases.ts";
import { runKeys, warnOfColon } from "../../src/cli/run/run-options.ts";
import { participantsInput } from "../../src/cli/txn/txn-input.ts";

test.each([
  ["user:123", "user", "123", undefined],
  ["user\\:123", "own", "user:123", undefined],
  ["mail:ann\\@example.com@east", "mail", "ann@example.com", "east"],
  ["n:a:b", "n", "a:b", undefined],
  ["a\\\\@east", "own", "a\\", "east"],
  ["dir\\file\\,1", "own", "dir\\file,1", undefined],
])("--also and --participant read %s alike", (text, namespace, key, island) => {
  const [, also] = runKeys({ namespace: "own", key: "main" }, [text]);
  expect(also).toEqual({ namespace, key, islandName: island });
  expect(participantsInput({ namespace: "own", participant: [`${text}, last`] })).toEqual([
    { namespace, key, backendHash: island },
    { namespace: "own", key: "last" },
  ]);
});

test("the list of leases in the environment keeps any key apart from its neighbours", () => {
  const keys = ["a", "a:b", "a b", "a%20B", "A"];
  const entries = keys.map((key, at) =>
    leaseEntry({ namespace: "default", key, leaseId: `l${at}`, fencingToken: 1 } as AcquireResult),
  );
  const env = { LOCKD_CLIENT_LEASES: entries.join(" ") };
  expect(keys.map((key) => leaseOf({ key }, env)?.leaseId)).toEqual(["l0", "l1", "l2", "l3", "l4"]);
  expect(leaseOf({ key: "A:B" }, env)?.leaseId).toBe("l1");
  expect(leaseOf({ key: "a%20b" }, env)?.leaseId).toBe("l3");
});

test("that list is searched for a key as it is spelled, and then as an acquire takes it", () => {
  const env = { LOCKD_CLIENT_LEASES: "n:7:l0:1 n:8:l1:1 n:n/8:l2:1 n:/a/b:l3:1" };
  const found = ["n/7", "n/8", "a / b"].map((key) => leaseOf({ namespace: "n", key }, env));
  expect(found.map((lease) => lease?.leaseId)).toEqual(["l0", "l2", "l3"]);
});

test.each([
  ["user:1", "user:2", 1],
  ["user:1", "user\\:2", 0],
  ["user:1", "other:user:2", 0],
  ["user:1", "default:2", 0],
  ["plain", "user:2", 0],
])("run %s --also %s gives %i warnings", (key, also, count) => {
  const said: string[] = [];
  warnOfColon(runKeys({ key }, [also]), (text) => said.push(text));
  expect(said).toHaveLength(count);
});
