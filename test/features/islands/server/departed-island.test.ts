/** What an island can still do on real listeners after it has left for good. */
import { once } from "node:events";
import { connect } from "node:tls";
import { expect, test } from "vitest";
import { readCredentials } from "../../../../src/security/client-credentials.ts";
import { IslandSites } from "../../../support/served-islands.ts";
import { until } from "../../../support/until.ts";

test("its connections end and it is refused, also after both have restarted", async (context) => {
  const sites = await IslandSites.make(context, { count: 2 });
  const settings = [{ "island-name": "eu" }, { "island-name": "us", "tc-join": sites.site(0).url }];
  const start = (at: number) => sites.start(at, settings[at]);
  const servers = [await start(0), await start(1)];
  await sites.untilJoined();
  const usAtEu = () => sites.client(0, sites.site(1).tcBundle).islands.status({});
  await usAtEu();
  const { cert, key, ca } = readCredentials(sites.site(1).tcBundle).tls;
  const port = Number(new URL(sites.site(0).url).port);
  const open = connect({
    host: "127.0.0.1",
    port,
    cert,
    key,
    ca: [...ca],
    rejectUnauthorized: false,
  });
  const closed = new Promise((resolve) =>
    open
      .on("error", () => {})
      .on("close", resolve)
      .resume(),
  );
  await once(open, "secureConnect");

  // The island itself asks, and so must get the response on a connection that is being revoked.
  const result = await until(() => sites.client(1).islands.depart({ name: "us" }));
  expect(result).toMatchObject({ isApart: true, unconfirmed: [], shared: [], unproven: [] });
  expect(result.revoked).toHaveLength(2);
  await expect(usAtEu()).rejects.toThrow("revoked");
  await closed;

  for (const server of servers) await server.stop();
  await Promise.all([start(0), start(1)]);
  await expect(usAtEu()).rejects.toThrow("revoked");
  expect((await sites.client(1).islands.status({})).left).toBe("island");
  await sites.client(1).acquire({ key: "local", owner: "test" });
});
