/** The table of joins with certificates, and on islands, whose transactions are distributed. */
import { writeFileSync } from "node:fs";
import { expect, type TestContext } from "vitest";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { readCredentials } from "../../src/security/client-credentials.ts";
import { Fleet, type Settings, type SkippingClock } from "../support/fleet.ts";
import { IslandSites, type Site } from "../support/served-islands.ts";
import { twoEngines } from "./join-engines.ts";
import { type Defer, describeJoins } from "./join-suite.ts";
import { patient } from "./lockd-suite.ts";

/** The leader's lease outlasts the jumps of the clock, so that no cell meets an election. */
const longTerms = { LOCKD_TEST: "1", LOCKD_TEST_TC_LEASE_TTL: "1h" };

/**
 * All servers share this process with the cells, so a busy machine can take longer than the 2 s for
 * which a commit waits for an island by default. With this timeout, it waits for all attempts.
 */
const common = { "qrf-disabled": "true", "shutdown-timeout": "0s", "tc-fanout-timeout": "2m" };

/** Starts `count` servers with certificates. Without other settings they are one cluster. */
async function serve(count: number, clock: SkippingClock, defer: Defer, settings: Settings = {}) {
  // The servers last for a whole group of tests.
  const context = { onTestFinished: defer, expect } as unknown as TestContext;
  const islands = await IslandSites.make(context, { count });
  const starts = islands.sites.map((site) =>
    new Fleet(context, clock).start(
      { ...site.settings, ...common, ...settings },
      { env: { ...longTerms, LOCKD_CONFIG_DIR: site.directory } },
    ),
  );
  return { islands, servers: await Promise.all(starts) };
}

/** Two clients, each with an ordinary certificate of its own for this namespace. */
async function twoClients({ url, ca, directory }: Site, defer: Defer, namespace = "default") {
  async function connect(commonName: string): Promise<HttpLockd> {
    const bundle = `${directory}/${commonName}.pem`;
    const { pem } = await ca.client({ [namespace]: "rw" }, { commonName });
    writeFileSync(bundle, pem, { mode: 0o600 });
    const credentials = readCredentials(bundle);
    const lockd = new HttpLockd({ ...patient, endpoints: url, credentials });
    defer(() => lockd.close());
    return lockd;
  }
  return [await connect("holder"), await connect("joiner")] as const;
}

describeJoins("a server with certificates", {
  isServed: true,
  async open(clock, defer) {
    const { islands } = await serve(1, clock, defer, { self: "", "tc-join": "" });
    return twoClients(islands.site(0), defer);
  },
});

describeJoins("the only island of a cluster", {
  isServed: true,
  async open(clock, defer) {
    const { islands } = await serve(1, clock, defer);
    await islands.untilJoined();
    return twoClients(islands.site(0), defer);
  },
});

for (const isLeader of [true, false]) {
  describeJoins(`${isLeader ? "the leader" : "a follower"} among three islands`, {
    isServed: true,
    // On a busy machine, the TLS handshakes of all cases at once outlast the 10 s for connecting.
    isSequential: true,
    async open(clock, defer) {
      const { islands } = await serve(3, clock, defer);
      await islands.untilJoined();
      const { leaderEndpoint } = await islands.client(0).islands.status({});
      const index = islands.sites.findIndex(({ url }) => (url === leaderEndpoint) === isLeader);
      // A replay that asks other islands needs the rights for all namespaces.
      return twoClients(islands.site(index), defer, "ALL");
    },
  });
}

describeJoins("two engines on the store of an island whose server has stopped", {
  isServed: false,
  async open(clock, defer) {
    const settings = { "disable-storage-encryption": "true" };
    const { islands, servers } = await serve(1, clock, defer, settings);
    await islands.untilJoined();
    await servers[0]?.stop();
    return twoEngines(islands.site(0).settings.store ?? "", clock, defer);
  },
});
