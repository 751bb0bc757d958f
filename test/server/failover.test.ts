/** Several servers on one store: who serves, and how the store changes hands. */
import { randomUUID } from "node:crypto";
import { existsSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { hostname, tmpdir } from "node:os";
import path from "node:path";
import { expect, type TestContext, test, vi } from "vitest";
import { createClient } from "../../src/index.ts";
import { StoreFailure } from "../../src/ports/store.ts";
import { reachableAt } from "../../src/server/node/node.ts";
import { TestCa } from "../support/certificates.ts";
import { Fleet, leaseMs, type Member, nodeOptionsOf } from "../support/fleet.ts";
import { until } from "../support/until.ts";
import { VirtualMachine } from "../support/virtual-machine.ts";
import { call, RawConnection } from "./raw-http.ts";

const passive = { status: 503, json: { error: "node_passive" } };

function acquire({ url }: Member, key: string, blockSeconds = -1) {
  const body = JSON.stringify({ key, owner: "w", ttl_seconds: 1_800, block_seconds: blockSeconds });
  return call(`${url}/v1/acquire`, { body });
}

async function waiters({ lockd }: Member, key: string, count: number): Promise<void> {
  await until(async () => (await lockd.status({ key })).waiters === count);
}

function directoryOf(context: TestContext): string {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-ha-"));
  context.onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

test("a standby names the owner and the rest of its lease, and stays healthy", async (context) => {
  const fleet = new Fleet(context);
  const first = await fleet.start();
  const second = await fleet.start();
  fleet.skip(leaseMs / 2);
  const refused = await acquire(second, "k");
  expect(refused).toMatchObject(passive);
  expect(refused.json.detail).toContain(first.url);
  expect(Number(refused.headers["retry-after"])).toBeLessThanOrEqual(leaseMs / 2000);
  expect(Number(refused.headers["retry-after"])).toBeGreaterThan(leaseMs / 4000);
  for (const health of ["healthz", "readyz"]) {
    expect(await call(`${second.url}/${health}`)).toMatchObject({ status: 200, text: "" });
  }
  expect(await call(`${second.url}/readyz?serving=1`)).toMatchObject(passive);
  expect(await call(`${first.url}/readyz?serving=1`)).toMatchObject({ status: 200, text: "" });
  const { ha } = (await call(`${first.url}/v1/x/overview`)).json as { ha: { node: string } };
  expect(ha).toMatchObject({ active: true, behind_ms: 0 });
  expect((await call(`${second.url}/readyz?verbose=1`)).json).toMatchObject({
    active: false,
    owner: ha.node,
    owner_endpoints: [first.url],
    behind_ms: expect.any(Number),
    version: "1.2.3",
  });
});

test.for(["log", "disk"])("a standby on a %s names the owner's --self", async (kind, context) => {
  const fleet = new Fleet(context);
  const store = kind === "disk" ? { store: `disk://${directoryOf(context)}` } : {};
  await fleet.start({ ...store, self: "http://localhost:1" });
  const second = await fleet.start({ ...store, self: "http://localhost:2" });
  const json = { ...passive.json, leader_endpoint: "http://localhost:1" };
  expect(await acquire(second, "k")).toMatchObject({ ...passive, json });
});

test("a clean stop hands over without a drain, and redirects waiters", async (context) => {
  const fleet = new Fleet(context);
  const first = await fleet.start({ "drain-grace": "20m", "shutdown-timeout": "0s" });
  const second = await fleet.start();
  await acquire(first, "k");
  const waiting = acquire(first, "k", 600);
  await waiters(first, "k", 1);
  const stopped = first.stop();
  expect(await waiting).toMatchObject(passive);
  await stopped;
  await until(async () => (await acquire(second, "k")).json.error === "waiting");
  expect(first.logs.filter(({ level }) => level === "error")).toEqual([]);
});

test("an owner that stood still is passive, and can own again", async (context) => {
  const fleet = new Fleet(context);
  const first = await fleet.start();
  const second = await fleet.start();
  await acquire(first, "k");
  const waiting = acquire(first, "k", 3_000);
  const stream = new RawConnection(first.url);
  stream.say("GET /v1/x/events HTTP/1.1\r\n\r\n");
  await Promise.all([stream.until(/event: ready/), waiters(first, "k", 1)]);
  // Its timers run on here, and one that reached the log first would keep the store.
  first.link.isCut = true;
  fleet.skip(leaseMs + 2_000);
  await until(async () => (await acquire(second, "other")).status === 200);
  first.link.isCut = false;
  expect(await call(`${first.url}/v1/describe?key=k`)).toMatchObject(passive);
  expect(await waiting).toMatchObject(passive);
  await stream.until(/\r\n0\r\n\r\n$/);
  await until(async () => `${(await acquire(first, "k")).json.detail}`.includes(second.url));
  await second.stop();
  await until(async () => (await acquire(first, "other")).json.error === "waiting");
});

test("a server that loses the store while it starts becomes a standby", async (context) => {
  const fleet = new Fleet(context);
  const create = fleet.blobs.create.bind(fleet.blobs);
  let second: Member | undefined;
  const spy = vi.spyOn(fleet.blobs, "create").mockImplementation(async (name, bytes) => {
    // The first write after the claim is so slow that another server takes over meanwhile.
    if (Buffer.from(bytes as Uint8Array).includes("backend-id")) {
      spy.mockRestore();
      fleet.skip(leaseMs + 2_000);
      second = await fleet.start();
    }
    return create(name, bytes);
  });
  const first = await fleet.start();
  expect(second?.isActive()).toBe(true);
  expect(await acquire(first, "k")).toMatchObject(passive);
  await second?.stop();
  await until(async () => (await acquire(first, "k")).status === 200);
});

test.for([
  ["claims the store", "127.0.0.1"],
  ["opens its engine", "backend-id"],
] as const)("a start survives an hour of sleep while it %s", async ([, text], context) => {
  const fleet = new Fleet(context);
  const create = fleet.blobs.create.bind(fleet.blobs);
  let hasSlept = false;
  vi.spyOn(fleet.blobs, "create").mockImplementation(async (name, bytes) => {
    if (!hasSlept && Buffer.from(bytes as Uint8Array).includes(text)) {
      hasSlept = true;
      fleet.skip(3_600_000);
    }
    return create(name, bytes);
  });
  const only = await fleet.start();
  expect(hasSlept).toBe(true);
  // The late frame counts from its arrival, so its claim has to run out first.
  fleet.skip(leaseMs + 2_000);
  await until(async () => (await acquire(only, "k")).status === 200);
});

test("servers outlive an outage of the store", async (context) => {
  const fleet = new Fleet(context);
  const only = await fleet.start({ "metrics-listen": "127.0.0.1:0" });
  const scrape = async () =>
    (await call(`${only.said("metrics.listening")[0]?.address}/metrics`)).text;
  await acquire(only, "k");
  expect(await scrape()).toContain("lockd_ha_active 1");
  only.link.isCut = true;
  // Nobody can tell whether this one landed, so it must not be called harmless.
  expect((await acquire(only, "unsure")).json.error).toBe("store_unavailable");
  expect(await acquire(only, "other")).toMatchObject({
    ...passive,
    headers: { "retry-after": "1" },
  });
  await until(() => only.said("ha.lease.claim_failed").length > 0);
  const metrics = await scrape();
  expect(metrics).toContain("lockd_ha_active 0");
  expect(metrics).toContain('lockd_ha_changes_total{lockd_ha_state="passive"} 1');
  expect(metrics).not.toContain("lockd_lease_active{");
  only.link.isCut = false;
  await until(async () => (await acquire(only, "k")).json.error === "waiting");
});

test("a request that is sent to the store again is counted", async (context) => {
  const fleet = new Fleet(context);
  await fleet.start();
  const retry = { "storage-retry-attempts": "3", "storage-retry-base-delay": "1ms" };
  const standby = await fleet.start({ ...retry, "metrics-listen": "127.0.0.1:0" });
  const scrape = async () =>
    (await call(`${standby.said("metrics.listening")[0]?.address}/metrics`)).text;
  expect(await scrape()).not.toMatch(/^lockd_storage_retries_total\{.*\} [1-9]/m);
  vi.spyOn(fleet.blobs, "get").mockRejectedValueOnce(new StoreFailure("unavailable", "slow down"));
  expect(await acquire(standby, "k")).toMatchObject(passive);
  await until(() => standby.said("storage transient error").length > 0);
  expect(await scrape()).toContain(
    'lockd_storage_retries_total{lockd_storage_operation="get"} 1\n',
  );
});

test("takeover: 2 s after a stop, lease and 2 s after a kill", async (context) => {
  const clock = new VirtualMachine();
  const fleet = new Fleet(context, clock);
  const settings = { "ha-lease-ttl": "10s", "qrf-disabled": "true" };
  const first = await fleet.start(settings);
  const second = await fleet.start(settings);
  const before = second.link.gets;
  await clock.advance(30_000);
  expect([first.isActive(), second.isActive()]).toEqual([true, false]);
  // One poll a second, and three more requests for each of four renewals.
  expect(second.link.gets - before).toBeLessThanOrEqual(30 + 3 * 4);
  await first.stop();
  await clock.advance(2_000);
  await until(second.isActive);
  const third = await fleet.start(settings);
  await second.lockd.acquire({ key: "k", owner: "w" });
  second.link.isCut = true;
  await clock.advance(10_000);
  expect(third.isActive()).toBe(false);
  await clock.advance(2_000);
  await until(third.isActive);
  expect(second.isActive()).toBe(false);
});

test("a server under the owner's --self owns the store at once", async (context) => {
  const fleet = new Fleet(context);
  (await fleet.start({ self: "http://127.0.0.1:1/" })).link.isCut = true;
  expect((await fleet.start({ self: "http://127.0.0.1:1" })).isActive()).toBe(true);
});

test("a server displaced by one of its name logs it, and stays a standby", async (context) => {
  const fleet = new Fleet(context);
  const self = "http://127.0.0.1:1";
  const first = await fleet.start({ self });
  const second = await fleet.start({ self });
  expect(await acquire(first, "k")).toMatchObject(passive);
  await until(() => first.said("ha.self.duplicate").length === 1);
  expect((await acquire(second, "k")).status).toBe(200);
});

test("a server that cannot listen does not displace one of the same name", async (context) => {
  const fleet = new Fleet(context);
  const self = "http://127.0.0.1:1";
  const first = await fleet.start({ self });
  const starting = fleet.start({ self, listen: new URL(first.url).host });
  await expect(starting).rejects.toMatchObject({ code: "listen_failed" });
  expect((await acquire(first, "k")).status).toBe(200);
});

const onLinux = test.runIf(process.platform === "linux");

onLinux.for(["127.0.0.1", "a socket"])("a restart on %s needs no --self", async (host, context) => {
  const fleet = new Fleet(context);
  const socket = { "listen-proto": "unix", listen: path.join(directoryOf(context), "socket") };
  const isSocket = host === "a socket";
  const first = await fleet.start(isSocket ? socket : {});
  first.link.isCut = true;
  await first.server.stop();
  const elsewhere = await fleet.start();
  expect(elsewhere.isActive()).toBe(false);
  expect(elsewhere.said("ha.self.missing")).toMatchObject([{ level: "info" }]);
  const again = await fleet.start(isSocket ? socket : { listen: new URL(first.url).host });
  expect(again.isActive()).toBe(true);
  expect(again.said("ha.self.missing")).toEqual([]);
});

onLinux("a live owner whose socket file was deleted keeps the store", async (context) => {
  const fleet = new Fleet(context);
  const socket = { "listen-proto": "unix", listen: path.join(directoryOf(context), "socket") };
  await fleet.start(socket);
  rmSync(socket.listen);
  const second = await fleet.start(socket);
  expect(second.isActive()).toBe(false);
  expect(second.said("ha.self.missing")).toMatchObject([{ level: "warn" }]);
});

onLinux("a stopping owner serves no stale read beside its successor", async (context) => {
  const fleet = new Fleet(context);
  const first = await fleet.start({ ha: "single", "shutdown-timeout": "1m" });
  const open = new RawConnection(first.url);
  // The unfinished second request keeps the connection open.
  open.say("GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\nGET /v1/describe?key=k HTTP/1.1\r\n");
  await open.until(/200 OK/);
  void first.stop();
  const second = await until(() => fleet.start({ ha: "single", listen: new URL(first.url).host }));
  expect((await acquire(second, "k")).status).toBe(200);
  open.say("Host: localhost\r\nConnection: close\r\n\r\n");
  await open.closed();
  expect(open.received).toContain("node_passive");
});

test("two servers are upgraded one after the other while a client counts", async (context) => {
  const fleet = new Fleet(context);
  const members = [await fleet.start(), await fleet.start()];
  const client = createClient({ endpoints: members.map(({ url }) => url) });
  context.onTestFinished(() => client.close());
  const tokens: number[] = [];
  let isOver = false;
  const working = (async () => {
    while (!isOver) {
      const lease = await client.acquire({ key: "k", owner: "w", ttlMs: 600_000 });
      tokens.push(lease.fencingToken);
      await lease.release();
    }
  })();
  const goesOn = (from = tokens.length) =>
    Promise.race([working, until(() => tokens.length > from + 3)]);
  for (const old of members) {
    await goesOn();
    await old.stop();
    await goesOn();
    await fleet.start({ listen: new URL(old.url).host });
  }
  isOver = true;
  await working;
  expect(tokens).toEqual(tokens.map((_, at) => at + 1));
});

test.for(["log", "disk"])(
  "a standby with the wrong key does not start (%s)",
  async (kind, context) => {
    const directory = directoryOf(context);
    const settingsOf = async (name: string) => {
      const bundle = path.join(directory, name);
      writeFileSync(bundle, (await (await TestCa.make()).server()).pem, { mode: 0o600 });
      const store = kind === "disk" ? { store: `disk://${directory}/store` } : {};
      return { bundle, "disable-mtls": "true", ...store };
    };
    const fleet = new Fleet(context);
    const right = await settingsOf("right.pem");
    await fleet.start(right);
    await expect(fleet.start(await settingsOf("wrong.pem"))).rejects.toMatchObject({
      code: "store_encrypted",
    });
    expect((await fleet.start(right)).isActive()).toBe(false);
  },
);

test.for(["log", "disk"])("a standby of another CA warns, once (%s)", async (kind, context) => {
  const directory = directoryOf(context);
  const fleet = new Fleet(context);
  const start = (pem?: string) => {
    const bundle = path.join(directory, `${randomUUID()}.pem`);
    writeFileSync(bundle, pem ?? "", { mode: 0o600 });
    const store = kind === "disk" && { store: `disk://${directory}/store` };
    return fleet.start({ ...store, ...(pem && { bundle }), "disable-storage-encryption": "true" });
  };
  const warningsOf = async (pem?: string) => (await start(pem)).said("ha.ca.mismatch");
  const ca = await TestCa.make();
  const next = await TestCa.make();
  const ours = (await ca.server()).pem;
  const theirs = (await next.server()).pem;
  await start(ours);
  const advice = expect.stringContaining("lockd auth new server");
  expect(await warningsOf(theirs)).toMatchObject([{ level: "warn", advice }]);
  expect(await warningsOf(ours)).toEqual([]);
  expect(await warningsOf(`${theirs}${ca.issued.certificate}`)).toEqual([]);
  const plain = await start();
  expect(await acquire(plain, "k")).toMatchObject(passive);
  expect(plain.said("ha.ca.mismatch")).toMatchObject([{ ca: "no TLS", advice }]);
});

test("on a disk the standby waits for the lock, then takes the socket", async (context) => {
  const directory = directoryOf(context);
  const fleet = new Fleet(context);
  const store = `disk://${directory}`;
  const socket = path.join(directory, "lockd.sock");
  const first = await fleet.start({ store });
  const { ino } = statSync(socket);
  await (await fleet.start({ store })).stop();
  const second = await fleet.start({ store, ha: "concurrent" });
  expect(second.said("ha.mode.override")).toHaveLength(1);
  expect(second.said("node.state.changed")[0]?.detail).toContain(`process id ${process.pid}`);
  await acquire(first, "k");
  expect(await acquire(second, "k")).toMatchObject({ ...passive, headers: { "retry-after": "1" } });
  expect(statSync(socket).ino).toBe(ino);
  await first.stop();
  await until(async () => (await acquire(second, "k")).json.error === "waiting");
  await until(() => existsSync(socket));
});

test("on a disk an owner drains only if no standby waits", async (context) => {
  const settings = { store: `disk://${directoryOf(context)}`, "shutdown-timeout": "0s" };
  const fleet = new Fleet(context);
  const first = await fleet.start({ ...settings, "drain-grace": "20m" });
  const second = await fleet.start(settings);
  await acquire(first, "k");
  const waiting = acquire(first, "k", 600);
  await waiters(first, "k", 1);
  await first.stop();
  expect(await waiting).toMatchObject(passive);
  expect((await waiting).headers).not.toHaveProperty("shutdown-imminent");
  await until(async () => (await acquire(second, "k")).json.error === "waiting");
  await (await fleet.start(settings)).stop();
  await second.stop();
  expect(second.said("shutdown.drain.skip")).toHaveLength(1);
});

test.each([
  [{ ha: "both" }, "must be one of"],
  [{ "ha-lease-ttl": "4s" }, "between 5s and 30m"],
  [{ "ha-lease-ttl": "4s", store: "aws://bucket" }, "between 5s and 30m"],
  [{ "ha-lease-ttl": "999ms", store: "postgres://db/shop" }, "between 1s and 30m"],
  [{ "ha-lease-ttl": "31m" }, "between 5s and 30m"],
  [{ "ha-single-presence-ttl": "31m" }, "30m at most"],
  [{ "ha-single-presence-ttl": "-1s" }, "ha-single-presence-ttl"],
  [{ self: "host:9341" }, "must be a URL"],
  [{ self: "https://user:secret@host" }, /^(?!.*secret).*without password/],
])("%j is refused", (settings, message) => {
  expect(() => nodeOptionsOf({ store: "mem://", ...settings })).toThrow(message);
});

test("modes, lease times and the address in a claim", () => {
  const ha = (settings: object) => nodeOptionsOf({ store: "mem://", ...settings }).ha;
  expect(ha({ ha: "auto" })).toMatchObject({ mode: "failover", leaseMs: 10_000 });
  expect(ha({ ha: "single", "ha-single-presence-ttl": "0" }).leaseMs).toBe(300_000);
  expect(ha({ store: "postgres://db/shop" }).leaseMs).toBe(10_000);
  expect(ha({ store: "postgres://db/shop", "ha-lease-ttl": "1s" }).leaseMs).toBe(1_000);
  expect(reachableAt("https://[::]:9341")).toBe(`https://${hostname()}:9341`);
  expect(reachableAt("http://10.0.0.0:9341")).toBe("http://10.0.0.0:9341");
});
