/** The SQL transactions of machines whose packets are dropped, for a while or for good. */
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { servePostgres } from "../support/host-services.ts";
import { type Host, hostsOf } from "../support/hosts.ts";
import { until } from "../support/until.ts";

const url = "postgres://app@db/shop";
const checkout = path.join(import.meta.dirname, "../..");

/** Each host sends the other's packets to a hardware address that nobody has. */
async function cut(one: Host, other: Host): Promise<() => Promise<unknown>> {
  const onBoth = (command: (address: string) => string) =>
    Promise.all([one.output(command(other.address)), other.output(command(one.address))]);
  await onBoth((address) => `ip neighbour replace ${address} lladdr 02:00:00:00:00:01 dev eth0`);
  return () => onBoth((address) => `ip neighbour delete ${address} dev eth0`);
}

const blockingProgram = `
  import pg from "${checkout}/node_modules/pg/lib/index.js";
  import { openLockd } from "${checkout}/dist/index.js";
  const lockd = await openLockd({ store: "mem://" });
  const pool = new pg.Pool({ connectionString: "${url}" });
  const shop = await lockd.postgres(pool);
  await shop.transaction(async (tx) => {
    await tx.sql((db) => db.query("UPDATE jobs SET done = true WHERE name = 'blocked'"));
    await tx.sql((db) => {
      const unread = db.query("SELECT repeat('x', 1000) FROM generate_series(1, 40000)");
      setTimeout(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50_000));
      return unread;
    });
  }, { ttlMs: 1000 });
  await lockd.close();
  await pool.end();`;

test("a vanished machine's rows are freed, and a live holder commits", async (context) => {
  const { db, lost, away, near } = await hostsOf(context, ["db", "lost", "away", "near"]);
  const password = await servePostgres(context, db);
  for (const host of [db, lost, away, near]) host.profile.push(password);
  await db.serve("lockd serve --store mem:// --listen 0.0.0.0:9341 --disable-mtls");
  const psql = (text: string) =>
    db.output(`PATH=$TEST_SERVICES/postgres/bin:$PATH; psql -qAt ${url} -c "${text}"`);
  await psql(`CREATE TABLE jobs AS SELECT name, false AS done FROM unnest(
    '{lost-idle,lost-busy,away-idle,away-busy,slow-reader,blocked}'::text[]) name`);
  const start = (host: Host, name: string, ttl: string, rest: string) => {
    host.write(name, `lockd sql "UPDATE jobs SET done = true WHERE name = '${name}'"\n${rest}`);
    // The run's own probes would end its connection after a cut of 20 s.
    const places = `--server http://db:9341 --postgres '${url}?keepalives=0'`;
    return host.start(`lockd run ${name} --ttl ${ttl} ${places} -- sh -e ${name}`);
  };
  const idle = "until [ -e /mnt/shared/mended ]; do sleep 1; done";
  // This statement ends during the cut, so that its response stays unacknowledged.
  const busy = 'lockd sql "SELECT pg_advisory_xact_lock_shared(1)"';
  const large = `lockd sql "SELECT repeat('x', 1000) FROM generate_series(1, 40000)"`;
  const gate = psql("SELECT pg_advisory_lock(1), pg_sleep(200)").catch(() => {});
  const count = async (where: string) =>
    Number(await psql(`SELECT count(*) FROM pg_stat_activity WHERE ${where}`));
  await until(async () => (await count("wait_event = 'PgSleep'")) === 1);
  start(lost, "lost-idle", "10s", "sleep 300");
  start(lost, "lost-busy", "10s", 'lockd sql "SELECT pg_sleep(300)"');
  const live = [start(away, "away-idle", "100s", idle), start(away, "away-busy", "100s", busy)];
  const updated = "state = 'idle in transaction' AND query LIKE '%-idle%'";
  const waiting = `wait_event IN ('advisory', 'PgSleep') OR ${updated}`;
  await until(async () => (await count(waiting)) === 5);

  const [, mend] = await Promise.all([cut(db, lost), cut(db, away)]);
  await psql("SELECT pg_terminate_backend(pid) FROM pg_locks WHERE objid = 1 AND granted");
  await gate;
  near.write("blocking.mjs", blockingProgram);
  live.push(near.start("node blocking.mjs"));
  live.push(start(near, "slow-reader", "10s", `${large} | (sleep 45; wc -l)`));
  await sleep(60_000);
  await mend();
  await db.output("touch /mnt/shared/mended");

  const lock = "SET lock_timeout = '20s'; SELECT FROM jobs WHERE name LIKE 'lost-%' FOR UPDATE";
  await expect.soft(psql(lock)).resolves.toBeDefined();
  for (const { ended } of live) {
    const { code, stderr } = await ended;
    expect.soft(code, stderr).toBe(0);
  }
  expect(await psql("SELECT name FROM jobs WHERE NOT done ORDER BY 1")).toBe(
    "lost-busy\nlost-idle\n",
  );
}, 300_000);
