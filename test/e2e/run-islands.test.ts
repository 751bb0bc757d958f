/** `run`, `work` and a shell over two islands, with bundles that may not coordinate. */
import { mkdirSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { IslandSites } from "../support/served-islands.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

test("keys and messages on two islands commit or roll back together", async (context) => {
  const sites = await IslandSites.make(context, { count: 2, ownCas: true });
  await sites.startAll({ "tc-require-spiffe": "true" });
  const eu = sites.site(0);
  const us = sites.site(1);
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const named = { eu, us };
  const islands = Object.entries(named).map(
    ([name, { url, clientBundle }]) => `    ${name}: { server: "${url}", bundle: ${clientBundle} }`,
  );
  mkdirSync(`${sandbox.directory}/config`);
  const config = ["client:", "  island: eu", "  islands:", ...islands];
  writeFileSync(`${sandbox.directory}/config/config.yaml`, `${config.join("\n")}\n`);
  const clients = [sites.client(0), sites.client(1)] as const;
  /** Version and holder of a key, on each island. */
  const ends = (key: string, version: number) =>
    until(async () => {
      for (const client of clients) {
        expect(await client.status({ key })).toMatchObject({ version, held: false });
      }
    });
  const ready = (island: 0 | 1, queue: string, count: number) =>
    until(async () => {
      expect((await clients[island].queues.stats({ queue })).pendingCandidates).toBe(count);
    });
  const env = sandbox.pathEnv();
  const succeeds = async (script: string): Promise<void> => {
    const { code, stderr } = await sandbox.runProgram(["/bin/sh", "-ec", script], { env });
    expect(code, stderr).toBe(0);
  };
  const both = "echo 1 | lockd update; echo 2 | lockd update --island us";
  await clients[1].queues.enqueue({ queue: "in" }, Buffer.from("x"));

  const [, , , , stranger, local] = await Promise.all([
    succeeds(`lockd run kept --also kept@us --ttl 2m -- sh -ec '${both}'`),
    succeeds(
      `lockd run undone --also undone@us --ttl 2m -- sh -ec '${both}; exit 3' || [ $? = 3 ]`,
    ),
    succeeds(`lockd work in --island us --transaction --islands --max 1 --visibility 2m -- sh -ec '
      lockd enqueue out done --island eu
      eval "$(lockd acquire worked --island eu --ttl 2m)"; echo 1 | lockd update'`),
    succeeds(`eval "$(lockd txn begin --islands)"
      eval "$(lockd acquire shell --island us --ttl 2m)"
      eval "$(lockd acquire shell --island eu --ttl 2m)"
      ${both}; lockd release`),
    sandbox.run(["acquire", "lost"], {
      env: {
        LOCKD_CLIENT_TXN_ID: "dcnjl0il0ohlhqk43p30",
        LOCKD_CLIENT_TXN_ISLANDS: "1",
        LOCKD_CLIENT_TXN_CLUSTER: "another",
      },
    }),
    sandbox.runProgram(
      ["/bin/sh", "-c", "lockd run home --ttl 2m -- lockd acquire far --island us"],
      {
        env,
      },
    ),
  ]);

  await ends("kept", 1);
  await ends("undone", 0);
  await ends("shell", 1);
  await ready(0, "out", 1);
  await ready(1, "in", 0);
  expect(await clients[0].status({ key: "worked" })).toMatchObject({ version: 1, held: false });
  expect(stranger).toMatchObject({ code: 2, stderr: expect.stringContaining("not_one_cluster") });
  expect(local).toMatchObject({ code: 2, stderr: expect.stringContaining("add --islands") });
  expect((await clients[0].status({ key: "lost" })).fencingToken).toBe(0);
});
