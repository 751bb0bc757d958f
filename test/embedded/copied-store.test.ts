/** A copy of a store names the server of the original. Whoever uses the copy must not use that. */
import { cpSync, linkSync, symlinkSync } from "node:fs";
import path from "node:path";
import { expect, type TestContext, test } from "vitest";
import { LocalLockd } from "../../src/embedded/local-lockd.ts";
import { call } from "../server/raw-http.ts";
import { Fleet, leaseMs } from "../support/fleet.ts";
import { until } from "../support/until.ts";
import { localLockd, request, storeDirectory } from "./local-fixture.ts";

function program(context: TestContext, store: string, { ports }: Fleet) {
  const routes: string[] = [];
  const onRoute = (text: string) => void routes.push(text);
  const lockd = new LocalLockd({ store, log: { ports }, onRoute, onNotice: onRoute });
  context.onTestFinished(() => lockd.close());
  return { lockd, routes };
}

/** A running server, and a copy of its bucket that lacks nothing, not even the objects' times. */
async function copiedBucket(context: TestContext) {
  const original = new Fleet(context);
  const copy = new Fleet(context);
  const server = await original.start();
  await until(() => original.blobs.objects.has("checkpoint/000000000000002"));
  for (const [name, object] of original.blobs.objects) copy.blobs.objects.set(name, object);
  return { original, copy, server };
}

test("a program on a copied bucket waits out the claim and works on the copy", async (context) => {
  const { copy, server } = await copiedBucket(context);
  const { lockd, routes } = program(context, "aws://never-asked", copy);
  const acquiring = lockd.acquire(request);
  await until(() => routes.length > 0);
  expect(routes[0]).toContain(`${server.url} serves another copy of this store`);
  copy.skip(leaseMs + 2_000);
  await acquiring;
  expect((await lockd.status(request)).held).toBe(true);
  expect((await server.lockd.status(request)).held).toBe(false);
});

test("a bucket under another name leads to its server, for one more frame", async (context) => {
  const { original, server } = await copiedBucket(context);
  const { lockd } = program(context, "s3://another-name/bucket", original);
  const frames = () => [...original.blobs.objects.keys()].filter((name) => name.startsWith("log/"));
  const before = frames().length;
  for (let calls = 0; calls < 3; calls += 1) await lockd.status(request);
  expect(frames()).toHaveLength(before + 1);
  await lockd.acquire(request);
  expect((await server.lockd.status(request)).held).toBe(true);
});

test("a standby on a copied bucket hands nothing on, and takes the copy over", async (context) => {
  const { copy, server } = await copiedBucket(context);
  const standby = await copy.start({ ha: "concurrent" });
  const body = JSON.stringify({ key: request.key, owner: "w", ttl_seconds: 600 });
  expect((await call(`${standby.url}/v1/acquire`, { body })).status).toBe(503);
  copy.skip(leaseMs + 2_000);
  await until(standby.isActive);
  expect((await call(`${standby.url}/v1/acquire`, { body })).status).toBe(200);
  expect((await server.lockd.status(request)).held).toBe(false);
});

test.for([
  ["symbolic", symlinkSync],
  ["hard", linkSync],
] as const)(
  "a %s link to the socket in a copied directory is not used",
  async ([, link], context) => {
    const fleet = new Fleet(context);
    const directory = await storeDirectory();
    const server = await fleet.start({ store: `disk://${directory}` });
    await localLockd(directory).lockd.acquire({ ...request, key: "first" });
    const copy = await storeDirectory();
    cpSync(directory, copy, { recursive: true, filter: (file) => !file.endsWith(".sock") });
    link(path.join(directory, "lockd.sock"), path.join(copy, "lockd.sock"));

    const onCopy = localLockd(copy);
    await onCopy.lockd.acquire(request);
    expect(onCopy.routes).toEqual(["inline"]);
    expect((await server.lockd.status(request)).held).toBe(false);

    const alias = path.join(await storeDirectory(), "alias");
    symlinkSync(directory, alias);
    const onOriginal = localLockd(alias);
    await onOriginal.lockd.status(request);
    expect(onOriginal.routes).toEqual(["owner"]);

    const second = await fleet.start({ store: `disk://${copy}` });
    expect((await onCopy.lockd.status(request)).held).toBe(true);
    expect(onCopy.routes).toEqual(["inline", "owner"]);
    await Promise.all([server.stop(), second.stop()]);
  },
);
