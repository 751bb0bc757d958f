import { expect, test } from "vitest";
import type { IslandsStatus } from "../../../../../src/api/islands.ts";
import type { NamedIsland } from "../../../../../src/features/islands/cli/cluster-names.ts";
import { IslandNames } from "../../../../../src/features/islands/cli/island-names.ts";
import { islandInput } from "../../../../../src/features/islands/cli/tc/island-argument.ts";

const at = (host: string): string => `https://${host}:9341`;

function island(name: string, hosts: readonly string[], reachable = true) {
  const endpoints = hosts.map(at);
  return { name, backendHash: `hash-of-${name}`, endpoint: endpoints[0], endpoints, reachable };
}

const islands = [
  island("eu", ["owner", "live", "dead"]),
  island("us", ["ap"]),
  island("down", ["first", "second"], false),
];

const responding = { [at("live")]: "", [at("old")]: "", [at("first")]: "hash-of-us" };

function meant(text: string, contexts: readonly NamedIsland[] = [], finish = false) {
  const view = {
    input: { flags: {}, typed: new Set<string>(), env: {} },
    status: { islands } as unknown as IslandsStatus,
    names: new IslandNames(contexts, islands),
    listed: [
      { name: "us", backendHash: "hash-of-us", endpoint: at("old") },
      { name: "ap", backendHash: "hash-of-ap", endpoint: at("ap") },
    ],
    hashAt: async (endpoint: string) => responding[endpoint],
  };
  return islandInput(view, text, { finish });
}

test.each([
  ["eu", "eu"],
  ["hash-of-e", "eu"],
  ["owner", "eu"],
  [at("live"), "eu"],
  [at("ap"), "us"],
  [at("second"), "down"],
])("%s means the island %s", async (text, name) => {
  expect(await meant(text)).toEqual({ backendHash: `hash-of-${name}` });
});

test.each([
  [at("dead"), /^eu runs at https:..owner.*lockd tc leave eu$/],
  ["dead", /lockd tc leave eu$/],
  [at("old"), /^us runs at .*lockd tc leave us$/],
  [at("first"), /^another store than that of down responds/],
  [at("unknown"), /is no name.*lockd tc leave NAME$/],
])("%s is refused", async (text, message) => {
  await expect(meant(text)).rejects.toThrow(message);
});

test("the name of a former island does not mean the island on the host of that name", async () => {
  expect(await meant("ap")).toEqual({ name: "ap" });
});

test("a context with an outdated address does not expel the island that has it now", async () => {
  const context = { flag: "context", backendHash: undefined, hasBundle: false } as const;
  const outdated = { ...context, name: "us", endpoints: at("owner") };
  await expect(meant("us", [outdated])).rejects.toThrow("lockd tc leave hash-of-us");
});

test("--finish takes the address of a former island whose replacement has its hash", async () => {
  expect(await meant(at("dead"), [], true)).toEqual({ backendHash: "hash-of-eu" });
});
