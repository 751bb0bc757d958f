/** The exported suite on a real PostgreSQL. Its slow cases are in `postgres-long.test.ts`. */
import { beforeEach } from "vitest";
import { deciderCases, furtherCases } from "../../../src/conformance/conformance.ts";
import { sharedPostgres } from "../../support/postgres.ts";
import { until } from "../../support/until.ts";
import { describeCases, servedStore } from "./fixtures.ts";
import { isSlow, postgresFixtures } from "./postgres-fixture.ts";

beforeEach(async (context) => void (await sharedPostgres(context)));

const shop = postgresFixtures(sharedPostgres);
const billing = postgresFixtures(sharedPostgres);
const isQuick = (one: { readonly title: string }): boolean => !isSlow(one);
/** The transport makes no difference to an adapter, and `postgres-long.test.ts` has the rest. */
const overHttp = ["X1", "X10", "X13", "X16"];

describeCases("a decider, inline", deciderCases(shop.decider).filter(isQuick));
describeCases(
  "a decider, over HTTP",
  deciderCases({ ...shop.decider, openStore: servedStore }).filter(({ id }) =>
    overHttp.includes(id),
  ),
);
describeCases("a further database", furtherCases(billing.further, shop.decider).filter(isQuick));

async function untilNobodyIsIdle(): Promise<void> {
  const { pool } = await shop.opened();
  const idle = "SELECT FROM pg_stat_activity WHERE state = 'idle in transaction'";
  await until(async () => (await pool.query(idle)).rows.length === 0);
}

describeCases("with a short idle limit, and with a crash", [
  ...deciderCases({ ...shop.deciderWith({ idleMs: 200 }), wait: untilNobodyIsIdle }).filter(
    ({ title }) => title.startsWith("X15 the database ends"),
  ),
  ...deciderCases(shop.decider).filter(({ title }) => title.startsWith("X22 a confirmed")),
]);
