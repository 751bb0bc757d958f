/** `lockd watch` and `lockd top` as users run them, inline and against a server. */
import { afterAll, beforeAll, expect, test } from "vitest";
import manifest from "../../package.json" with { type: "json" };
import { until, withGrowingTime } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;
let url = "";
let stop: () => Promise<unknown>;
beforeAll(async () => {
  sandbox = new Sandbox();
  const server = await sandbox.serve(["--drain-grace", "0s"]);
  url = server.url;
  stop = () => {
    server.child.kill("SIGTERM");
    return server.ended;
  };
});
afterAll(async () => {
  await stop();
  sandbox.remove();
});

function linesOf(text: string): Record<string, unknown>[] {
  const lines = text.split("\n").slice(0, -1);
  return lines.map((line) => JSON.parse(line) as Record<string, unknown>);
}

test("watch: JSON lines of a lease's life, ended by --count", async () => {
  const watch = sandbox.start([
    "watch",
    "--prefix",
    "w/",
    "--count",
    "4",
    "--json",
    "-v",
    "-s",
    url,
  ]);
  await watch.waitForStderr("watching");
  const env = await sandbox.acquire(["w/a", "--owner", "me", "-s", url]);
  await sandbox.run(["update", "-s", url], { input: '{"a":1}', env });
  await sandbox.run(["keepalive", "--ttl", "99s", "-s", url], { env });
  await sandbox.run(["release", "-s", url], { env });
  const { code, stdout } = await watch.ended;
  expect(code).toBe(0);
  const events = linesOf(stdout);
  expect(events.map(({ kind }) => kind)).toEqual([
    "lease_granted",
    "lease_renewed",
    "state_committed",
    "lease_released",
  ]);
  expect(events[0]).toMatchObject({ namespace: "default", key: "w/a", owner: "me" });
  expect(events[2]).toMatchObject({ version: 1, lease_id: env.LOCKD_CLIENT_LEASE });
  const after = String(events[1]?.id);
  const rest = ["watch", "--prefix", "w/", "--count", "2", "--after", after, "-s", url];
  const again = await sandbox.run(rest);
  expect(again.code).toBe(0);
  expect(again.stdout).toMatch(/Z {2}committed {2}default\/w\/a {2}version 1 {2}me {2}token 1\n/);
  expect(again.stdout).toMatch(/Z {2}released {3}default\/w\/a {2}me {2}token 1\n$/);
});

test("watch: existing states, and exit code 10 when too few events arrive in time", async () => {
  const env = await sandbox.acquire(["v/a", "-s", url]);
  await sandbox.run(["update", "-s", url], { input: '{"a":1}', env });
  await sandbox.run(["release", "-s", url], { env });
  const words = ["watch", "v/a", "--from-version", "0", "--count", "2", "-s", url];
  const { code, stdout, stderr } = await withGrowingTime(async (seconds) => {
    const ended = await sandbox.run([...words, "--for", `${seconds}s`]);
    return ended.stdout !== "" && ended;
  });
  expect(stdout).toContain("committed  default/v/a  version 1  (newest)");
  expect(stderr).toContain("1 of 2 events came in time");
  expect(stderr).toContain("--for of `lockd watch`");
  expect(code).toBe(10);
});

test("watch continues when the store's server stops, and when another one starts", async () => {
  const own = new Sandbox();
  const first = await own.serve();
  const store = ["--store", own.storeUrl];
  const commit = async (key: string) => {
    const env = await own.acquire([key, ...store]);
    await own.run(["update", ...store], { input: "{}", env });
    await own.run(["release", ...store], { env });
  };
  await commit("r/a");
  const words = ["watch", "--prefix", "r/", "--from-version", "0", "-v", "--json", ...store];
  const watch = own.start(words);
  await watch.waitForStderr("watching");
  first.child.kill("SIGTERM");
  await first.ended;
  await watch.waitForStderr("watching again");
  await commit("r/b");
  const second = await own.serve();
  await commit("r/c");
  const committed = () =>
    linesOf(watch.stdout()).flatMap(({ kind, key }) => (kind === "state_committed" ? [key] : []));
  await until(() => expect(committed()).toEqual(["r/a", "r/b", "r/c"]));
  watch.child.kill("SIGINT");
  expect((await watch.ended).code).toBe(130);
  second.child.kill("SIGTERM");
  await second.ended;
  own.remove();
});

test.each([
  [["watch"]],
  [["watch", "k", "--queue", "q"]],
  [["watch", "--txn", "x", "--from-version", "0"]],
  [["top", "--refresh", "1ms"]],
])("%j is a usage error", async (words) => {
  expect((await sandbox.run(words)).code).toBe(2);
});

test("top: one table, and the same as JSON", async () => {
  await sandbox.acquire(["t/a", "--owner", "worker-7", "--ttl", "90s", "-s", url]);
  const words = ["top", "--once", "--filter", "worker-7", "-s", url];
  const { code, stdout } = await sandbox.run(words);
  expect(code).toBe(0);
  const [head, counts, blank, title, row] = stdout.split("\n");
  expect(head).toContain(`lockd ${manifest.version} `);
  expect(head).toMatch(/^lockd \S+ {2}disk:\/\/\S+ {2}up (\d+m )?\d+s$/);
  expect(counts).toMatch(/^\d+ held, 0 staged, 0 waiting$/);
  expect(blank).toBe("");
  expect(title).toMatch(/^KEY +OWNER +TOKEN +LEFT +WAIT +VER$/);
  expect(row).toMatch(/^default\/t\/a +worker-7 +1 +(1m \d\ds|\d+s) +0 +0$/);
  const asJson = await sandbox.run([...words, "--json"]);
  expect(JSON.parse(asJson.stdout)).toMatchObject({
    mode: "server",
    leases: [{ key: "t/a", owner: "worker-7", fencing_token: 1 }],
  });
});

test("a server serves metrics on a separate listener when configured", async () => {
  const own = new Sandbox();
  const server = await own.serve(["--metrics-listen", "127.0.0.1:0"]);
  const at = /metrics\.listening".*?"address":"(http:[^"]+)"/.exec(server.stderr())?.[1];
  const text = await (await fetch(`${at}/metrics`)).text();
  expect(text).toContain(
    `target_info{service_name="lockd",service_version="${manifest.version}"} 1`,
  );
  expect(text).toContain("lockd_lease_active");
  await until(async () => expect((await fetch(`${at}/readyz`)).status).toBe(200));
  server.child.kill("SIGTERM");
  expect((await server.ended).code).toBe(0);
  own.remove();
  const wrong = await sandbox.run(["serve", "--store", "mem://", "--enable-profiling-metrics"]);
  expect(wrong.code).toBe(2);
});
