/** How a client finds an island by its name, with scripted servers. */
import { expect, test } from "vitest";
import { LockdTransportError } from "../../../../src/api/errors.ts";
import type { IslandsStatus } from "../../../../src/api/islands.ts";
import type { Lockd } from "../../../../src/api/lockd.ts";
import {
  ClusterIslands,
  type KnownCluster,
} from "../../../../src/features/islands/client/cluster-islands.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

/** By host: the name and hash of the island that the cluster lists there. */
type Layout = Record<string, readonly [name: string, backendHash: string]>;

const first: Layout = { a: ["eu", "1"], b: ["us", "2"], c: ["ap", "3"] };

function statusAt(host: string, layout: Layout, config: object = {}): IslandsStatus {
  const islands = Object.entries(layout).map(([at, [name, backendHash]]) => {
    return { name, backendHash, endpoints: [`https://${at}`] };
  });
  const hashes = islands.map(({ backendHash }) => backendHash);
  return {
    backendHash: layout[host]?.[1],
    selfEndpoint: `https://${host}`,
    islands,
    config: { clusterId: "one", epoch: 1, islands: hashes, ...config },
  } as unknown as IslandsStatus;
}

/** Servers whose home is `a`. Each `reach` is a new process that shares only the cache. */
function servers(layout = first) {
  const clock = new ManualClock();
  const up = new Map<string, IslandsStatus>();
  const asked: string[] = [];
  let cached: KnownCluster | undefined;
  const open = (endpoint: string) => {
    const host = endpoint.slice("https://".length);
    const status = async () => {
      asked.push(host);
      return (
        up.get(host) ?? Promise.reject(new LockdTransportError("transport", `${host} is down`))
      );
    };
    return { host, lockd: { islands: { status } } as unknown as Lockd };
  };
  const arrange = (next: Layout, config?: object) => {
    for (const host of Object.keys(next)) up.set(host, statusAt(host, next, config));
  };
  const reach = async (name: string, mayBeDown = false) => {
    const save = async (cluster: KnownCluster) => {
      cached = cluster;
    };
    asked.length = 0;
    const islands = new ClusterIslands({
      clock,
      home: open("https://a").lockd,
      cached,
      save,
      open,
    });
    return (await islands.reach(name, {}, mayBeDown)).host;
  };
  arrange(layout);
  return { clock, up, asked, arrange, reach };
}

test("asks the home once, and afterwards only the island", async () => {
  const { reach, asked } = servers();
  expect([await reach("us"), asked]).toEqual(["b", ["a", "b"]]);
  expect([await reach("ap"), asked]).toEqual(["c", ["c"]]);
});

test("reaches an island while the home is down, and learns new ones from the others", async () => {
  const { reach, up, arrange, clock } = servers();
  await reach("us");
  arrange({ ...first, d: ["sa", "4"] }, { epoch: 2 });
  up.delete("a");
  await clock.advance(3_600_000);
  expect(await reach("us")).toBe("b");
  expect(await reach("sa")).toBe("d");
});

test("a home that the others have replaced does not pass for the island of its name", async () => {
  const { reach, up, arrange } = servers();
  const outdated = statusAt("a", first);
  arrange({ d: ["eu", "4"], b: ["us", "2"], c: ["ap", "3"] }, { epoch: 3 });
  const islands = outdated.islands.map((one) => ({ ...one, reachable: one.name === "eu" }));
  up.set("a", { ...outdated, islands });
  expect(await reach("eu")).toBe("d");
});

test("says what it could not look up when the home is down and nothing is cached", async () => {
  const { reach, up } = servers();
  up.delete("a");
  await expect(reach("us")).rejects.toThrow('island "us" cannot be looked up: a is down');
});

test("heals a list in which two islands have swapped addresses, or one has moved", async () => {
  const { reach, up, arrange } = servers();
  await reach("us");
  arrange({ a: ["eu", "1"], b: ["ap", "3"], c: ["us", "2"] });
  expect(await reach("us")).toBe("c");
  arrange({ a: ["eu", "1"], b: ["ap", "3"], d: ["us", "2"] });
  up.delete("c");
  expect(await reach("us")).toBe("d");
});

test.each([
  ["serves another store", statusAt("b", { ...first, b: ["us", "9"] })],
  ["belongs to no cluster", statusAt("b", first, { islands: [] })],
  ["has left the cluster; `lockd tc join`", { ...statusAt("b", first), left: "server" as const }],
  ["belongs to another cluster", statusAt("b", first, { clusterId: "other" })],
])("refuses a listed server that %s", async (reason, status) => {
  const { reach, up } = servers();
  up.set("b", status);
  const refusal = { code: "not_one_cluster", message: expect.stringContaining(reason) };
  await expect(reach("us", true)).rejects.toMatchObject(refusal);
});

test("a store that waits for its admission is unavailable, and is not used", async () => {
  const { reach, up } = servers();
  up.set("b", { ...statusAt("b", first), config: undefined });
  const refusal = { code: "tc_unavailable", retryAfterMs: 1_000, outcomeUnknown: false };
  await expect(reach("us", true)).rejects.toMatchObject(refusal);
});

test("forgets within a minute a removed island that still takes itself for a member", async () => {
  const { reach, arrange, clock, up } = servers();
  await reach("us");
  arrange({ a: ["eu", "1"], c: ["ap", "3"] }, { epoch: 2 });
  await clock.advance(60_000);
  await expect(reach("us")).rejects.toThrow('there is no island "us"; known are eu, ap');
  up.delete("a");
  await expect(reach("us")).rejects.toThrow('there is no island "us"');
});

test("returns a silent island only to a caller that asks for that", async () => {
  const { reach, up } = servers();
  up.delete("b");
  await expect(reach("us")).rejects.toThrow('island "us" does not respond: b is down');
  expect(await reach("us", true)).toBe("b");
});

test("refuses a name that two islands share, and accepts their hashes", async () => {
  const { reach } = servers({ ...first, c: ["us", "3"] });
  await expect(reach("us")).rejects.toThrow('named "us": 2 at https://b, 3 at https://c');
  expect(await reach("3")).toBe("c");
});
