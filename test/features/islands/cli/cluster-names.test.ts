/**
 * Commands and the library find named islands at real servers, with a certificate for one
 * namespace.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { liveNames } from "../../../../src/cli/completion/live-names.ts";
import { connect, connectEach } from "../../../../src/cli/connection/connect.ts";
import type { ConnectFlags, ConnectInput } from "../../../../src/cli/connection/mode.ts";
import { IslandNames } from "../../../../src/features/islands/cli/island-names.ts";
import { connectIsland } from "../../../../src/features/islands/cli/named-islands.ts";
import { respondingInput } from "../../../../src/features/islands/cli/other-islands.ts";
import { clusterText } from "../../../../src/features/islands/cli/tc/cluster-output.ts";
import { statusOf } from "../../../../src/features/islands/client/cluster.ts";
import { createClient } from "../../../../src/index.ts";
import { IslandSites } from "../../../support/served-islands.ts";

test("a client that knows one server uses all islands by name", { timeout: 90_000 }, async (t) => {
  const sites = await IslandSites.make(t, { count: 2 });
  const start = (index: number, name: string) =>
    sites.start(index, { "island-name": name, "tc-require-spiffe": "true", ...coordination });
  const [eu, us] = await Promise.all([start(0, "eu"), start(1, "us")]);
  await sites.untilJoined();
  const home = `${sites.directory}/pc`;
  mkdirSync(home);
  const bundlePath = `${home}/shop.pem`;
  writeFileSync(bundlePath, (await eu.ca.client({ shop: "rw" })).pem);
  writeFileSync(`${home}/config.yaml`, `client: {server: "${eu.url}", bundle: shop.pem}`);
  const env = { LOCKD_CONFIG_DIR: home, LOCKD_CACHE_DIR: `${home}/cache` };
  const input = (flags: ConnectFlags, more = {}): ConnectInput => ({
    flags: { retries: "-1", ...flags },
    typed: new Set(Object.keys(flags)),
    env: { ...env, ...more },
    retryMode: "always",
  });
  const reached = async (connecting: ReturnType<typeof connect>) => {
    const { lockd, mode } = await connecting;
    await lockd.close();
    return mode;
  };

  const onUs = { endpoints: us.url, island: "us", variables: { LOCKD_CLIENT_BUNDLE: bundlePath } };
  expect(await reached(connect(input({ island: "us" })))).toMatchObject(onUs);
  expect(await reached(connect(input({}, { LOCKD_CLIENT_ISLAND: "us" })))).toMatchObject(onUs);
  expect(await reached(connectIsland(input({ island: "eu" }), "us"))).toMatchObject(onUs);
  const unknown = { code: "usage", message: expect.stringContaining("known are eu, us") };
  await expect(connect(input({ island: "asia" }))).rejects.toMatchObject(unknown);
  const all = await connectEach(input({}), { each: false, allIslands: true, max: 9 });
  expect(all.map(({ label }) => label)).toEqual(["eu", "us"]);
  const status = await statusOf(all[1]?.lockd ?? expect.unreachable());
  await Promise.all(all.map(({ lockd }) => lockd.close()));
  const names = await IslandNames.of(input({}), { status });
  expect(clusterText(status, names, 0)).toContain(
    `members  eu (${eu.url})\n         us (${us.url})`,
  );
  expect(await names.hashOf("us", input({}))).toBe(status.backendHash);
  const typed = { flags: new Map(), args: [], command: "get" };
  const lookup = { kind: "names", source: "island", prefix: "", typed } as const;
  expect(await liveNames(lookup as never, { ...env }, 60_000)).toEqual(["eu", "us"]);

  // A context hides the cluster's island of its name, unless `lockd connect` made it.
  const stale = { server: "https://127.0.0.1:1", bundle: bundlePath };
  const saveContext = (us: object) =>
    writeFileSync(`${home}/contexts.json`, JSON.stringify({ contexts: { us } }));
  saveContext(stale);
  expect(await reached(connect(input({ island: "us" })))).toMatchObject({
    endpoints: stale.server,
  });
  saveContext({ ...stale, inviter: stale.server });
  expect(await reached(connect(input({ island: "us" })))).toMatchObject(onUs);
  expect(await reached(connectIsland(input({}), "us"))).toMatchObject(onUs);

  await using lockd = createClient({ endpoints: eu.url, bundlePath, namespace: "shop" });
  await using west = createClient({ endpoints: us.url, bundlePath, namespace: "shop" });
  const options = { islands: true, retries: 5 };
  await lockd.transaction(async (tx) => {
    await (await tx.on("eu").acquire("anna")).save({ balance: -10 });
    await (await tx.on("us").acquire("bert")).save({ balance: 10 });
  }, options);
  await expect.poll(() => west.loadOr("bert", {}), patiently).toEqual({ balance: 10 });
  await lockd.transaction(async (tx) => {
    await (await tx.acquire("anna")).save({ balance: -20 });
    void tx.on("us").enqueue("mails", "not awaited");
    void tx.on("us").enqueueMany("bills", [{ payload: "nor" }, { payload: "these" }]);
  }, options);
  expect(await west.dequeue("mails", { owner: "test", waitMs: 30_000 })).not.toBeNull();
  expect(await west.dequeue("bills", { owner: "test", waitMs: 30_000 })).not.toBeNull();
  const onAsia = lockd.transaction((tx) => tx.on("asia").acquire("x"), options);
  await expect(onAsia).rejects.toMatchObject({ ...unknown, code: "invalid_option" });
  await expect(lockd.transaction(async (tx) => tx.on("us"))).rejects.toThrow("{ islands: true }");

  await eu.stop();
  const asked = async (flags: ConnectFlags) =>
    (await respondingInput(input(flags), { isQuiet: true })).clusterIsland;
  await expect.poll(() => asked({}), patiently).toEqual({ name: "us", endpoints: us.url });
  expect(await asked({ server: eu.url })).toBeUndefined();
  expect(await reached(connect(input({ island: "us" })))).toMatchObject(onUs);
  // On eu's own machine nothing is cached, and islands.json names the others.
  writeFileSync(`${eu.directory}/config.yaml`, `{island-name: eu, self: "${eu.url}"}`);
  const atEu = { LOCKD_CONFIG_DIR: eu.directory, LOCKD_CACHE_DIR: `${eu.directory}/cache` };
  expect(await reached(connect(input({ island: "us" }, atEu)))).toMatchObject({
    endpoints: us.url,
  });

  // A command under `lockd run` asks nobody for an island on which the run holds a key.
  await us.stop();
  const nested = {
    LOCKD_CLIENT_SERVER: eu.url,
    LOCKD_CLIENT_TXN_ID: "t",
    LOCKD_CACHE_DIR: `${home}/none`,
    LOCKD_CLIENT_LEASES: `shop:bert:l:1:t:${encodeURIComponent(us.url)}:us`,
  };
  expect(await reached(connect(input({ island: "us" }, nested)))).toMatchObject(onUs);
});

const coordination = { "tc-allow-default-ca": "true" };
const patiently = { timeout: 30_000 };
