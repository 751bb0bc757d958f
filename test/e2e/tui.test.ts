/** The dashboard of the built program, over a real server, in a real terminal. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { needsProgram } from "../support/needs.ts";
import { until } from "../support/until.ts";
import { Terminal } from "../tui/support/tmux.ts";
import { type RunningProcess, Sandbox } from "./sandbox.ts";

const root = path.join(import.meta.dirname, "../..");
const program = path.join(root, "bin/lockd.js");

let sandbox: Sandbox;
const open: Terminal[] = [];
const servers: RunningProcess[] = [];

beforeEach(() => {
  sandbox = new Sandbox();
});
afterEach(async () => {
  for (const terminal of open.splice(0)) terminal.close();
  for (const { child, ended } of servers.splice(0)) {
    child.kill("SIGTERM");
    await ended;
  }
  sandbox.remove();
});

async function served(): Promise<RunningProcess & { readonly url: string }> {
  const server = await sandbox.serve(["--drain-grace", "0s"]);
  servers.push(server);
  return server;
}

function terminal(words: string): Terminal {
  const env = `LOCKD_CONFIG_DIR=${path.join(sandbox.directory, "config")}`;
  const command = `${env} ${process.execPath} ${program} ${words}; echo "ended with $?"; cat`;
  const one = new Terminal(command, { columns: 100, rows: 24 });
  open.push(one);
  return one;
}

describe("without a terminal", () => {
  test("the dashboard is refused with exit code 2 and says what to do", async () => {
    for (const words of [["tui"], ["dev"]]) {
      const { code, stdout, stderr } = await sandbox.run(words);
      expect([code, stdout]).toEqual([2, ""]);
      expect(stderr).toContain("needs a terminal");
    }
  });

  test("--once prints one screen, as text and as JSON, inline and over HTTP", async () => {
    const inline = await sandbox.run(["tui", "--once"]);
    expect(inline.code).toBe(0);
    for (const word of ["LEASES", "QUEUES", "TRANSACTIONS", "local mode"]) {
      expect(inline.stdout).toContain(word);
    }
    expect(inline.stdout).not.toContain("\u001b");
    // As after `eval "$(lockd acquire -n orders k)"`.
    const env = { LOCKD_CLIENT_NAMESPACE: "orders" };
    expect(await sandbox.run(["tui", "--once"], { env })).toMatchObject({ code: 0, stderr: "" });
    const { url } = await served();
    for (const words of [["--output", "json"], ["--json"]]) {
      const { code, stdout } = await sandbox.run(["tui", "--once", "-s", url, ...words]);
      expect(code).toBe(0);
      const printed = JSON.parse(stdout) as Record<string, unknown>;
      expect(printed).toMatchObject({
        server: url,
        qrf_state: "disengaged",
        tc: { mode: "local" },
      });
      for (const name of ["leases", "queues", "txns"]) expect(printed[name]).toBeInstanceOf(Array);
    }
  });

  test("--each polls every server separately and names the unreachable one", async () => {
    const { url } = await served();
    const both = `${url},http://127.0.0.1:1`;
    const { code, stdout } = await sandbox.run(["tui", "--once", "--each", "-s", both, "--json"]);
    expect(code).toBe(0);
    const { servers: all } = JSON.parse(stdout) as { servers: Record<string, unknown>[] };
    expect(all.map(({ server }) => server)).toEqual([url, "http://127.0.0.1:1"]);
    expect(all[1]?.error).toBe("transport");
    const none = await sandbox.run(["tui", "--once", "-s", "http://127.0.0.1:1"]);
    expect([none.code, none.stdout]).toEqual([8, ""]);
    expect(none.stderr).toContain("transport");
  });

  test("--all-islands takes the servers of the config file", async () => {
    const { url } = await served();
    const config = path.join(sandbox.directory, "islands.yaml");
    writeFileSync(config, `client:\n  islands:\n    east:\n      server: ${url}\n`);
    const words = ["tui", "--once", "--json", "--all-islands", "-c", config];
    const { stdout } = await sandbox.run(words);
    expect(JSON.parse(stdout)).toMatchObject({ server: "east", mode: "server" });
    const missing = await sandbox.run(["tui", "--once", "--all-islands"]);
    expect(missing.code).toBe(2);
  });

  test.each([
    ["--refresh", "100ms"],
    ["--refresh", "fast"],
    ["--write", "--readonly"],
  ])("%s %s is a usage error", async (...words) => {
    const { code, stderr } = await sandbox.run(["tui", "--once", ...words]);
    expect(code).toBe(2);
    expect(stderr).toContain(words[0]);
  });

  test.each([
    { flags: [], line: "listening", queues: "no queue" },
    { flags: ["--samples"], line: "export LOCKD_CLIENT_SERVER=", queues: "sample" },
  ])("dev --no-tui $flags serves from memory until it gets a signal", async (one) => {
    const started = sandbox.start(["dev", "--no-tui", "--listen", "127.0.0.1:0", ...one.flags]);
    servers.push(started);
    await started.waitForStderr(one.line);
    const url = /http:\/\/127\.0\.0\.1:\d+/.exec(started.stderr())?.[0] ?? "";
    const { stdout, stderr } = await sandbox.run(["queue", "list", "-s", url]);
    expect(stdout + stderr).toContain(one.queues);
    started.child.kill("SIGTERM");
    expect((await started.ended).code).toBe(0);
  });
});

test("the dashboard's rendering code is bundled separately", () => {
  const launch = readFileSync(path.join(root, "dist/launch.cjs"), "utf8");
  expect(launch).not.toContain("yoga");
  expect(launch).not.toContain("react.element");
  expect(existsSync(path.join(root, "dist/dashboard.js"))).toBe(true);
});

describe("in a terminal", () => {
  beforeEach((context) => needsProgram("tmux", context));

  test("a server is shown as gone while it is down, and as live when it returns", async () => {
    const first = await served();
    const address = new URL(first.url).host;
    const one = terminal(`tui -s ${first.url} --refresh 250ms`);
    await one.shows("live");
    servers.pop();
    first.child.kill("SIGTERM");
    await first.ended;
    await one.shows("not reachable", "old");
    const again = sandbox.start(["serve", "--store", sandbox.storeUrl, "--listen", address]);
    servers.push(again);
    await again.waitForStderr('"network":"tcp"');
    await one.shows(" live");
    one.press("q");
    await one.shows("ended with 0");
  });

  test(":key shows any key, held or not, with its state", async () => {
    const { url } = await served();
    const lease = await sandbox.acquire(["orders", "-s", url, "--owner", "web-7"]);
    await sandbox.run(["update"], { input: '{"step":2}', env: lease });
    await sandbox.run(["release"], { env: lease });
    const one = terminal(`tui -s ${url}`);
    await one.shows("live");
    one.type(":key orders");
    one.press("Enter");
    const screen = await one.shows("committed state");
    expect(screen).toContain('"step": 2');
    expect(screen).toMatch(/held by +nobody/);
  });

  test("a key's holder is shown, and --write allows releasing it", async () => {
    const { url } = await served();
    const first = await sandbox.acquire(["orders", "-s", url, "--owner", "web-7"]);
    await sandbox.run(["update"], { input: '{"step":2}', env: first });
    await sandbox.run(["release"], { env: first });
    await sandbox.acquire(["orders", "-s", url, "--owner", "web-8", "--ttl", "5m"]);
    const one = terminal(`tui -s ${url} --refresh 250ms --write`);
    await one.shows("live");
    one.press("2");
    const screen = await one.shows("default/orders", "web-8");
    expect(screen).toMatch(/web-8 +2 /);
    one.press("R");
    await one.shows("held by web-8 (token 2)?");
    one.type("yes");
    one.press("Enter");
    await one.shows("no key is held");
    one.press("6");
    await one.shows("lease released");
    const status = await sandbox.run(["status", "orders", "-s", url, "--json"]);
    expect(JSON.parse(status.stdout)).toMatchObject({ held: false, version: 1 });
  });

  test("a failing job is found by its error, and retried", async () => {
    const { url } = await served();
    for (const reason of ["no address", "card declined"]) {
      await sandbox.run(["enqueue", "invoices", "-d", "1", "-s", url]);
      const job = await sandbox.run(["dequeue", "invoices", "-s", url]);
      const env = Object.fromEntries(
        [...job.stdout.matchAll(/^export (\w+)="(.*)"$/gm)].map(([, name, value]) => [name, value]),
      );
      await sandbox.run(["nack", "--reason", reason, "--delay", "10m", "-s", url], { env });
    }
    const once = await sandbox.run(["tui", "--once", "--json", "-s", url]);
    expect(JSON.parse(once.stdout)).toMatchObject({ queues: [{ delayed: 2, retrying: 2 }] });
    const one = terminal(`tui -s ${url} --refresh 250ms --write`);
    await one.shows("Failing: 2 failed jobs retrying");
    one.press("Enter");
    await one.shows("failures by error", "no address", "card declined");
    one.press(..."/card", "Enter");
    expect(await one.shows("1 fit", "Esc clears it")).not.toContain("no address");
    one.press("t");
    await one.shows("Retry message");
    one.type("yes");
    one.press("Enter");
    await one.shows("1 ready, 1 delayed (1 retrying)");
  });

  test("dev shows its server, which others reach, and ends with the dashboard", async () => {
    const one = terminal("dev --listen 127.0.0.1:0");
    const panels =
      /anna@laptop.*leases.*ci-runner-9.*demo-images .* ↑.*staged.*orders\/1042 +billing-2/s;
    await until(() => expect(one.screen()).toMatch(panels));
    const screen = await one.shows("the image is damaged", "export LOCKD_CLIENT_SERVER=");
    const url = /http:\/\/127\.0\.0\.1:\d+/.exec(screen)?.[0] ?? "";
    expect(screen).toContain("WRITE");
    expect((await sandbox.run(["acquire", "k", "-s", url])).code).toBe(0);
    one.press("q");
    await one.shows("ended with 0");
    expect((await sandbox.run(["status", "k", "-s", url, "--retries", "-1"])).code).toBe(8);
  });

  test("top redraws after a resize, or after others wrote to the terminal", async () => {
    const { url } = await served();
    const keys = Array.from({ length: 12 }, (_, at) => `customers/of/the/shop/${at}`);
    for (const key of keys) await sandbox.run(["acquire", key, "-s", url, "--ttl", "10m"]);
    const one = terminal(`top -s ${url} --refresh 10m`);
    const before = await one.shows("TOKEN", "shop/0", "shop/11");
    expect(one.flag("history_size")).toBe("0");
    one.resize({ columns: 60, rows: 12 });
    const small = await one.shows("... and 5 more");
    expect(small.split("\n").slice(0, 2)).toEqual([
      expect.stringMatching(/^lockd /),
      expect.stringMatching(/^12 held/),
    ]);
    one.resize({ columns: 100, rows: 24 });
    await until(() => expect(one.screen()).toBe(before));
    writeFileSync(one.flag("pane_tty"), "\r\nreboot in five minutes\r\n");
    await one.shows("reboot in");
    process.kill(one.programPid, "SIGCONT");
    await until(() => expect(one.screen()).toBe(before));
  });

  test("top fits a window that was resized while it was stopped", async () => {
    const { url } = await served();
    for (let at = 0; at < 6; at += 1)
      await sandbox.run(["acquire", `k${at}`, "-s", url, "--ttl", "10m"]);
    const one = new Terminal("bash --norc --noprofile -i", { columns: 100, rows: 24 });
    open.push(one);
    one.type(`${sandbox.command} top -s ${url} --refresh 10m\n`);
    await one.shows("TOKEN", "k5");
    one.press("C-z");
    await one.shows("Stopped");
    one.resize({ columns: 60, rows: 8 });
    one.type("stty size\n");
    await one.shows("8 60");
    one.type("fg\n");
    await one.shows("6 held", "... and 3 more");
  });

  test("inline, on the store of this machine", async () => {
    const one = terminal("tui");
    await one.shows("inline", "live");
    one.press("C-c");
    await one.shows("ended with 0");
  });
});
