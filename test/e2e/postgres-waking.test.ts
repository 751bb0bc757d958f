/** A database that holds connections while it wakes up, for longer than lockd's default limits. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { openLockd } from "../../src/index.ts";
import { PostgresGate } from "../support/postgres-gate.ts";
import { sandboxWithDatabase } from "./postgres-sandbox.ts";

/** Longer than the 60 s for which a store waits for its pool, which is the longest such limit. */
const wakingMs = 75_000;

test("a long connect_timeout counts everywhere, and the defaults stay", async (context) => {
  const { database: awake, run, serve, sandbox } = await sandboxWithDatabase(context);
  const { gate, database } = await PostgresGate.before(context, awake);
  Object.assign(sandbox.env, database.env);
  await run(0, ["run", "k", "--store", awake.bareUrl, "--", "true"]);
  gate.opened = sleep(wakingMs);
  const url = `${database.bareUrl}?connect_timeout=200`;
  const connectionString = `${database.url}?connect_timeout=200`;
  await using local = await openLockd({ store: "mem://" });
  const acquire = async (): Promise<void> => {
    await using lockd = await openLockd({ store: connectionString });
    await using _lease = await lockd.acquire("library");
  };
  const results = await Promise.allSettled([
    run(0, ["run", "a", "--store", url, "--", "true"]),
    run(0, ["run", "b", "--store", database.bareUrl, "--", "true"], { PGCONNECT_TIMEOUT: "200" }),
    run(0, ["acquire", "c", "--store", url]),
    run(0, ["run", "d", "--postgres", url, "--", "true"]),
    run(0, ["verify", "store", "--store", url]),
    run(0, ["doctor", "--store", url]),
    run(0, ["doctor", "--postgres", url]),
    sleep(wakingMs - 20_000).then(() =>
      serve(["--store", `${url}&prefix=served`, "--disable-mtls"]),
    ),
    acquire(),
    local.postgres(database.pool({ connectionString })),
    local.postgres(database.pool({ connectionTimeoutMillis: 200_000 })),
    run(8, ["run", "e", "--store", database.bareUrl, "--", "true"]),
    expect(local.postgres(database.pool())).rejects.toThrow("within 15 s"),
  ]);
  expect(results.filter(({ status }) => status === "rejected")).toEqual([]);
}, 240_000);
