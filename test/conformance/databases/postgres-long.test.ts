/** The slow cases on a real PostgreSQL, and transactions with SQL on other kinds of store. */
import { afterAll, beforeEach, describe } from "vitest";
import { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import {
  deciderCases,
  furtherCases,
  type StoreFixture,
} from "../../../src/conformance/conformance.ts";
import { Sandbox } from "../../e2e/sandbox.ts";
import { PostgresServer } from "../../support/postgres.ts";
import { type SharedStore, sharedStores, storeBelow } from "../../support/shared-stores.ts";
import { patient } from "../lockd-suite.ts";
import { openInline, openServer } from "../shared-log/open-store.ts";
import { describeCases, restartable, servedStore } from "./fixtures.ts";
import { memoryFixtures } from "./memory-fixture.ts";
import { isSlow, postgresFixtures } from "./postgres-fixture.ts";

// With this delay, a commit that is not synchronous is all but sure to be lost in a crash.
const settings = { max_prepared_transactions: 32, wal_writer_delay: "10s" };
let servers: readonly [PostgresServer, PostgresServer] | undefined;

beforeEach(async (context) => {
  servers ??= [
    await PostgresServer.start(context, settings),
    await PostgresServer.start(context, settings),
  ];
});
afterAll(() => Promise.all(servers?.map((server) => server.stop()) ?? []));

const shop = postgresFixtures(async () => servers?.[0] as PostgresServer);
const billing = postgresFixtures(async () => servers?.[1] as PostgresServer);
const served = { ...shop.decider, openStore: servedStore };

describeCases("a decider, inline", deciderCases(shop.decider).filter(isSlow));
describeCases("a decider, over HTTP", deciderCases(served));
describeCases(
  "a further database, inline",
  furtherCases(billing.further, shop.decider).filter(isSlow),
);
describeCases(
  "a decider in memory, over HTTP",
  deciderCases({ ...memoryFixtures("shop").decider, openStore: servedStore }),
);
describeCases("a further database, over HTTP", furtherCases(billing.further, served));

/** These stores take their time from their service, so the suite cannot move it. */
function onRealTime(openStore: () => Promise<StoreFixture>) {
  return deciderCases({ ...shop.decider, openStore }).filter(
    (one) => !isSlow(one) && !/^(X7|X9|X10|X17|X19 a death between the prepares)/.test(one.title),
  );
}

function describeSharedStore(name: string, rootOf: (typeof sharedStores)["MinIO as s3://"]): void {
  describe(name, () => {
    let root: SharedStore;
    beforeEach(async (context) => {
      root ??= await rootOf(context);
    });
    for (const [way, open] of Object.entries({ inline: openInline, served: openServer })) {
      const openStore = () => {
        const store = storeBelow(root);
        return restartable(async () => await open(store));
      };
      describeCases(way, onRealTime(openStore));
    }
  });
}

describeSharedStore("on a bucket", sharedStores["MinIO as s3://"]);
describeSharedStore("on a store in the deciding database", async () => {
  const { bareUrl, env } = (await shop.opened()).database;
  return { url: bareUrl, env };
});

/** Two processes of `lockd serve` on one directory. `restart` kills the owner for good. */
async function ownerAndStandby(): Promise<StoreFixture> {
  const sandbox = new Sandbox();
  const serve = async (isActive: boolean) => {
    const flags = ["--store", sandbox.storeUrl, "--listen", "127.0.0.1:0", "--qrf-disabled"];
    const running = sandbox.start(["serve", ...flags, "--ha-lease-ttl", "10m"]);
    await running.waitForStderr(`"active":${isActive}`);
    await running.waitForStderr('"network":"tcp"');
    const kill = async (): Promise<void> => {
      running.child.kill("SIGKILL");
      await running.ended;
    };
    return { ...running, kill, url: /"address":"(http:[^"]+)"/.exec(running.stderr())?.[1] ?? "" };
  };
  const owner = await serve(true);
  const standby = await serve(false);
  const transport = new HttpLockd({ ...patient, endpoints: [owner.url, standby.url] });
  return {
    transport,
    async restart() {
      await owner.kill();
      await standby.waitForStderr('"active":true');
    },
    async close() {
      await Promise.all([transport.close(), owner.kill(), standby.kill()]);
      sandbox.remove();
    },
  };
}

describeCases(
  "when a standby takes over from a killed server",
  furtherCases(billing.further, { ...shop.decider, openStore: ownerAndStandby }).filter(
    ({ id }) => id === "X13",
  ),
);
