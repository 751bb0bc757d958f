import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { IslandPeerStatus, IslandsStatus } from "../../../../../src/api/islands.ts";
import { islandsSummary } from "../../../../../src/features/islands/api/island-health.ts";
import type { NamedIsland } from "../../../../../src/features/islands/cli/cluster-names.ts";
import { IslandNames } from "../../../../../src/features/islands/cli/island-names.ts";
import {
  adviceOf,
  clusterText,
  warnOfOneVoter,
} from "../../../../../src/features/islands/cli/tc/cluster-output.ts";

const eu = "ab12cd".padEnd(64, "0");
const us = "ab12ef".padEnd(64, "1");
const urls = { [eu]: "https://eu:9341", [us]: "https://us:9341" };
const witness = "aws://bucket/w";
const seen = { role: "voter", reachable: true, seenAtMs: 1_000, epoch: 2 } as const;

const island = (backendHash: string, more: Partial<IslandPeerStatus> = {}): IslandPeerStatus => {
  const counts = { open: 0, inDoubt: 0, lag: 0 };
  return { backendHash, endpoint: urls[backendHash], ...seen, ...counts, ...more };
};

const voters = [{ backendHash: eu }, { backendHash: us }, { store: witness }].map((one, at) => {
  return { storeId: String(at), ...one };
});
const config = { clusterId: "c", epoch: 2, islands: [eu, us], voters, previous: [] };

const healthy: IslandsStatus = {
  backendHash: eu,
  selfEndpoint: "https://eu:9341",
  config,
  joinsFrom: 0,
  votesFrom: 0,
  leaderEndpoint: "https://eu:9341",
  term: 3,
  leaderExpiresAtMs: 9_000,
  members: Object.values(urls),
  islands: [island(eu), island(us)],
  witnesses: [{ store: witness, ...seen }],
};

const named = (name: string, more: Partial<NamedIsland>): NamedIsland => {
  const none = { endpoints: undefined, backendHash: undefined, hasBundle: false };
  return { name, flag: "island", ...none, ...more };
};
const names = new IslandNames(
  [named("eu", { endpoints: "standby:9341,eu:9341" }), named("us", { backendHash: us })],
  Object.entries(urls).map(([backendHash, url]) => ({ backendHash, endpoints: [url] })),
);

const usAway = [island(eu), island(us, { reachable: false })];

const usExpired = [island(eu), island(us, { reachable: false, expired: true, name: "us" })];

it("a change that leaves one voter for two islands gives a warning", () => {
  const written = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  onTestFinished(() => written.mockRestore());
  for (const left of [voters, voters.slice(0, 1)]) {
    warnOfOneVoter({ output: "text" }, { ...config, voters: left }, { status: healthy, names });
  }
  expect(written.mock.calls.map(([text]) => text)).toEqual([
    expect.stringMatching(/^warning: two islands and no witness.*lockd tc vote eu us /),
  ]);
});

describe("the advice of tc list", () => {
  it("is silent while all is well", () => {
    expect(adviceOf(healthy, names)).toBeUndefined();
  });

  it.each<[string, Partial<IslandsStatus>]>([
    ["runs without --self", { selfEndpoint: undefined, config: undefined }],
    ["has left", { members: [] }],
    ["has expired; lockd tc invite us --standby", { islands: usExpired }],
    ["has expired; lockd tc invite us --standby", { islands: usExpired, witnesses: [] }],
    ["founding waits for us;", { config: undefined, awaited: ["https://us:9341"] }],
    ["is a standby", { selfEndpoint: "", config: undefined, islands: [] }],
    [
      "us does not respond; start it; if it is gone for good, lockd tc leave us",
      { islands: usAway },
    ],
    [
      `bring back us or ${witness};`,
      { islands: usAway, witnesses: [{ store: witness, ...seen, reachable: false }] },
    ],
    [
      "the voters have changed",
      { islands: [eu, us].map((hash) => island(hash, { role: "catching up" })) },
    ],
    ["us belongs to another cluster", { islands: [island(eu), island(us, { role: "foreign" })] }],
    ["lockd tc vote eu us STORE-URL", { config: { ...config, voters: voters.slice(0, 1) } }],
    ["txn list --in-doubt on us", { islands: [island(eu), island(us, { open: 1 })] }],
  ])("says %j", (text, change) => {
    expect(adviceOf({ ...healthy, ...change }, names)).toContain(text);
  });
});

describe("the table of tc list", () => {
  it("tells for how long an island is silent, and what it holds back", () => {
    const silent = island(us, { reachable: false, lag: 7, open: 1, inDoubt: 2 });
    const text = clusterText({ ...healthy, islands: [island(eu), silent] }, names, 91_000);
    expect(text).toContain("leader   eu (https://eu:9341), term 3\n");
    expect(text).toContain("2 of 3 respond, 2 needed");
    expect(text).toMatch(/^us +voter +NO, for 1m 30s +7 +2 in doubt, 1 old transaction +ab12ef/m);
  });
});

describe("the versions in tc list", () => {
  const current = { version: "1.0.0" };
  const textOf = (asked: Partial<IslandPeerStatus>, other: Partial<IslandPeerStatus>) =>
    clusterText({ ...healthy, islands: [island(eu, asked), island(us, other)] }, names, 0);

  it.each([
    ["one version", current, current, ["1.0.0: eu, us"]],
    ["two versions", current, { version: "1.1.0" }, ["1.0.0: eu", "1.1.0: us"]],
    ["a silent island", current, { reachable: false }, ["1.0.0: eu", "unknown: us"]],
  ])("%s", (_, asked, other, lines) => {
    expect(textOf(asked, other)).toContain(`\nversion  ${lines.join("\n         ")}\n\n`);
  });

  it("escapes control characters", () => {
    const text = textOf(current, { version: "1\nadvice: \x1b[2J" });
    expect(text).not.toContain("\x1b");
    expect(text).not.toContain("\nadvice");
  });
});

it.each<[string, Partial<IslandsStatus>]>([
  ["does not respond", { islands: usAway }],
  ["has left", { islands: [island(eu)], members: ["https://eu:9341"] }],
])("a leader whose lease still runs is shown as one that %s", (trouble, change) => {
  const status = { ...healthy, leaderEndpoint: "https://us:9341", ...change };
  expect(clusterText(status, names, 0)).toContain(`, term 3, ${trouble}\n`);
  expect(islandsSummary(status)).toContain(`, term 3, ${trouble}`);
});

describe("an island that is typed", () => {
  const input = { flags: {}, typed: new Set<string>(), env: {} };

  it.each(["us", "https://us:9341/", "us:9341", us, "AB12E"])("is found by %s", async (text) => {
    expect(await names.hashOf(text, input)).toBe(us);
  });

  it("is refused when several fit, or none", async () => {
    await expect(names.hashOf("ab12", input)).rejects.toThrow("several backend hashes");
    await expect(names.hashOf("ue", input)).rejects.toThrow('did you mean "eu"?');
  });
});
