/** Servers and the built library on a store in PostgreSQL. */
import path from "node:path";
import { expect, test } from "vitest";
import { sharedPostgres } from "../support/postgres.ts";
import { until } from "../support/until.ts";
import { sandboxWithDatabase } from "./postgres-sandbox.ts";

const dist = path.join(import.meta.dirname, "../../dist");

test("commands go through the owner, and a standby takes over", async (context) => {
  const { database, sandbox, run, serve } = await sandboxWithDatabase(context);
  const env = { ...database.env, LOCKD_STORE: database.bareUrl };
  const owner = await serve(["--disable-mtls"], env);
  await owner.waitForStderr('"active":true');
  const standby = await serve(["--disable-mtls"], env);
  const route = await run(0, ["acquire", "k", "--ttl", "10m", "--verbose"], env);
  expect(route).toContain(/"address":"(http:[^"]+)"/.exec(owner.stderr())?.[1]);
  owner.child.kill("SIGKILL");
  await standby.waitForStderr('"active":true');
  await until(async () => {
    const { stdout } = await sandbox.run(["status", "k", "--json"], { env });
    expect(JSON.parse(stdout)).toMatchObject({ held: true });
  });
  expect(owner.stderr()).not.toContain("pooler");
});

test("a server warns that its store is behind a pooler", async (context) => {
  const { database, serve } = await sandboxWithDatabase(context);
  const pooler = await (await sharedPostgres(context)).pooler(context);
  context.onTestFinished(() => pooler.stop());
  const env = { ...database.env, LOCKD_STORE: database.at(pooler.port).bareUrl };
  const server = await serve(["--disable-mtls"], env);
  await server.waitForStderr("storage.postgres.pooler");
  expect(server.stderr()).toContain("a role of its own");
});

test("an encrypted store keeps no plaintext in the table", async (context) => {
  const { database, sandbox, run, serve } = await sandboxWithDatabase(context);
  const env = { ...database.env, LOCKD_STORE: database.bareUrl };
  const server = await serve(["--bootstrap", sandbox.env.LOCKD_CONFIG_DIR ?? ""], env);
  await server.waitForStderr('"active":true');
  server.child.kill("SIGTERM");
  await server.ended;
  await run(0, ["enqueue", "q", "-d", "a plain text"], env);
  expect(await run(0, ["verify", "store"], env)).toContain("✔ CryptoRoundTrip");
  const plain = "SELECT name FROM lockd.store WHERE position('a plain text' IN body) > 0";
  expect(await database.query(plain)).toEqual([]);
});

test.concurrent.for(["index.js", "index.cjs"])(
  "%s keeps the message of a handler that blocks the event loop",
  async (file, context) => {
    const { database, sandbox } = await sandboxWithDatabase(context);
    const program = `const { openLockd, startConsumers } = await import(process.env.LIBRARY);
      const client = await openLockd({ store: process.env.STORE });
      await client.enqueue("q", "x");
      const { promise, resolve } = Promise.withResolvers();
      const handler = async ({ message }) => {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 23_000);
        await message.ack();
        resolve(message.attempts);
      };
      const onError = ({ error }) => resolve(String(error));
      const consumer = { queue: "q", subscribe: { visibilityMs: 20_000 }, handler, onError };
      const group = startConsumers(client, [consumer]);
      console.log(await promise);
      await group.stop();
      await client.close();`;
    const env = { ...database.env, STORE: database.bareUrl, LIBRARY: path.join(dist, file) };
    const words = [process.execPath, "--input-type=module", "-e", program];
    const ended = await sandbox.runProgram(words, { env });
    context.expect(ended).toEqual({ code: 0, stdout: "1\n", stderr: "" });
  },
);
