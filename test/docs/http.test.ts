/** The recipes for HTTP run as printed. `REWRITE=1` puts the real responses into the pages. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import { withNumberedIds } from "../../scripts/recording/normalise.ts";
import { Sandbox } from "../e2e/sandbox.ts";
import { type Host, hostsOf } from "../support/hosts.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { needsProgram } from "../support/needs.ts";
import { startRealServer } from "../support/real-server.ts";
import { servicesHome } from "../support/services.ts";
import { until } from "../support/until.ts";
import { shellBlocks } from "./documented-commands.ts";
import { recipe } from "./recipe.ts";
import { secureServer } from "./secure-server.ts";

const guideFile = path.join(import.meta.dirname, "../../docs/guides/http.md");
const referenceFile = path.join(import.meta.dirname, "../../docs/reference/http.md");
const guide = readFileSync(guideFile, "utf8");
const reference = readFileSync(referenceFile, "utf8");

function section(heading: string): string {
  const found = reference.split(/^(?=## )/m).find((one) => one.startsWith(`## ${heading}\n`));
  return found ?? expect.unreachable(`the reference has no section "${heading}"`);
}

const [plain = "", secure = ""] = guide.split("## With certificates");
const uploading = section("Bytes and files as payloads");
const generating = section("A generated client");
const [locking = "", worker = "", extending = "", withTls = "", generated = ""] = [
  ...(guide + generating).matchAll(/```python\n(.*?)```/gs),
].map(([, block]) => block);

let sandbox: Sandbox;
beforeEach((context) => {
  for (const name of ["curl", "jq", "python3"]) needsProgram(name, context);
  sandbox = new Sandbox();
  // The servers are on this machine, whatever proxy the environment names.
  sandbox.env.no_proxy = "*";
  return () => sandbox.remove();
});

async function serverOnManualClock() {
  const clock = new ManualClock();
  const server = await startRealServer({ clock });
  onTestFinished(() => server.stop());
  return { ...server, clock };
}

function startWorker(url: string, program: string) {
  sandbox.env.URL = url;
  const running = sandbox.startProgram(["python3", "-c", program]);
  onTestFinished(async () => {
    running.child.kill();
    await running.ended;
  });
  return running;
}

test("each step with curl gets the response that the page shows", async () => {
  const { url, lockd, clock } = await serverOnManualClock();
  const steps = shellBlocks(plain + uploading).map((block) => `${block}printf '\\036'\n`);
  const ran = sandbox.runScript(steps.join("").replace("http://127.0.0.1:9341", url));
  await until(async () => (await lockd.queues.list({})).queues[0]?.delayed === 1);
  await clock.advance(2_000);
  const { code, stdout, stderr } = await ran;
  expect(code, stderr).toBe(0);
  // A rewrite must not record a step that has stopped working; only the second acquire may fail.
  expect(stdout.match(/"error":"\w+"/g)).toEqual(['"error":"waiting"']);
  const outputs = withNumberedIds(stdout).split("\x1e");
  const withOutputs = (text: string) =>
    text.replace(/(?<=```json\n).*?(?=```)/gs, () => `${outputs.shift()?.trim()}\n`);
  const shownGuide = withOutputs(guide);
  const shownReference = reference.replace(uploading, withOutputs);
  expect(outputs).toEqual([""]);
  if (process.env.REWRITE) {
    writeFileSync(guideFile, shownGuide);
    writeFileSync(referenceFile, shownReference);
  }
  expect(readFileSync(guideFile, "utf8")).toBe(shownGuide);
  expect(readFileSync(referenceFile, "utf8")).toBe(shownReference);
});

test("the worker extends, acks, and nacks a failed job with a delay", async () => {
  expect(worker.trimEnd().split("\n").length).toBeLessThanOrEqual(20);
  const { url, lockd, clock } = await serverOnManualClock();
  for (const payload of ["{}", '{"to":"ada"}']) {
    const request = { queue: "mail", payloadContentType: "application/json", maxAttempts: 2 };
    await lockd.queues.enqueue(request, Buffer.from(payload));
  }
  const extendsTwice = `$&${`    ${extending}`.repeat(2)}`;
  const running = startWorker(url, worker.replace(/^def handle.*\n/m, extendsTwice));
  const hasCounts = (counts: object) =>
    until(async () => expect((await lockd.queues.list({})).queues).toMatchObject([counts]));
  await hasCounts({ ready: 0, inFlight: 0, delayed: 1, dead: 0 });
  await clock.advance(3_000);
  await hasCounts({ ready: 0, inFlight: 0, delayed: 0, dead: 1 });
  const { letters } = await lockd.queues.deadLetters({ queue: "mail" });
  expect(JSON.stringify(letters[0]?.lastError)).toContain("KeyError('to')");
  await until(() => expect(running.stdout()).toBe("mail to ada\n"));
  // The worker goes on after an empty wait.
  await until(async () => (await lockd.queues.stats({ queue: "mail" })).waitingConsumers === 1);
  await clock.advance(21_000);
  await lockd.queues.enqueue({ queue: "mail" }, Buffer.from("not JSON"));
  await hasCounts({ delayed: 1 });
  expect(running.stdout()).toContain('"error":"waiting"');
  // Without a content type, as `lockd enqueue` sends it.
  await lockd.queues.enqueue({ queue: "mail" }, Buffer.from('{"to":"bob"}'));
  await clock.advance(1_000);
  await until(() => expect(running.stdout()).toContain("mail to bob\n"));
});

const pages = [0, 1, 2].map((page) => `page ${page} with token 1\n`).join("");

test("the lock is released after its work, also if that fails", async () => {
  const { url, lockd } = await serverOnManualClock();
  expect(await startWorker(url, locking).ended).toMatchObject({ code: 0, stdout: pages });
  const failed = await startWorker(url, `${locking}        1 / 0`).ended;
  expect(failed.stderr).toContain("ZeroDivisionError");
  expect(await lockd.status({ key: "report" })).toMatchObject({ held: false });
});

test.each(["expired", "unreachable"])("the lock is renewed until it is %s", async (fault) => {
  const { url, lockd, clock, stop } = await serverOnManualClock();
  // Python's clock stands still until a file appears, so a busy machine cannot cost the lease.
  const late = path.join(sandbox.directory, "late");
  const program = locking
    .replace("\n", `\ntime.monotonic = lambda: 9 if os.path.exists("${late}") else 1\n`)
    .replace("ttl=30", "ttl=3")
    .replace("range(3):", "range(10**6):\n        time.sleep(0.05)");
  const running = startWorker(url, program);
  await until(() => running.stdout() !== "");
  const expiry = async () => (await lockd.status({ key: "report" })).expiresAtUnix ?? 0;
  for (let renewals = 0; renewals < 2; renewals += 1) {
    const before = await expiry();
    await clock.advance(2_000);
    await until(async () => (await expiry()) > before);
  }
  if (fault === "expired") await clock.advance(60_000);
  else {
    await stop();
    writeFileSync(late, "");
  }
  expect((await running.ended).stderr).toMatch(/RuntimeError: lost the lease of report\n$/);
});

test("the lock counts on the time that is granted, whatever the client's date", async () => {
  // The manual clock is years behind that of Python.
  const { url } = await serverOnManualClock();
  const [definitions] = locking.split("\nwith lock(");
  const program = `${definitions}
now, pauses, wait = 0, [], threading.Event.wait
time.monotonic = lambda: now
threading.Event.wait = lambda event, timeout=None: pauses.append(timeout) or wait(event, timeout)
with lock("report", "web-1", ttl=4 * 3600) as (token, check):
    while not any(pauses): time.sleep(0.01)
    now = 29 * 60
    check()
    print("renews after", round(max(filter(None, pauses)) / 60), "min")
    now = 30 * 60
`;
  const { stdout, stderr } = await startWorker(url, program).ended;
  expect(stdout).toBe("renews after 5 min\n");
  expect(stderr).toMatch(/RuntimeError: lost the lease of report\n$/);
});

/** The default from Python 3.13 on. */
const withStrictTls = `${withTls}tls.verify_flags |= ssl.VERIFY_X509_STRICT\n`;

/** Calls the server on `locks` under another name, which need not resolve. */
async function expectTrusted(client: Host, name: string): Promise<void> {
  const python = `import socket, urllib.request\n${withStrictTls}
connection = socket.create_connection(("locks", 9341))
tls.wrap_socket(connection, server_hostname="${name}".strip("[]"))`;
  const curl = "curl -fsS --cacert client.pem --cert own.pem --connect-to ::locks:9341";
  const script = `${curl} 'https://${name}/v1/get?key=a&public=1'\npython3 -c '${python}'`;
  expect(await client.run(script), name).toMatchObject({ code: 0, stderr: "" });
}

test("curl and Python on another host trust a server under each of its names", async (context) => {
  const { locks, client } = await hostsOf(context, ["locks", "client"]);
  await locks.serve(`export LOCKD_SELF=https://locks.localhost\n${secureServer.serve}`);
  client.write("client.pem", locks.read("/etc/lockd/client.pem"));
  const [calling = ""] = shellBlocks(secure);
  const asking = "curl -s --cacert client.pem --cert own.pem $URL/openapi.json | jq .openapi";
  expect(await client.output(calling + asking)).toMatch(/"message_id".*\n"3\.1\.0"\n$/);

  client.profile.push(`export ${/^URL=.*/m.exec(calling)?.[0]}`);
  client.write("worker.py", worker.replace("\n", `\n${withStrictTls}`));
  client.write("locking.py", locking.replace("\n", `\n${withStrictTls}`));
  const running = client.start("python3 worker.py");
  await until(() => expect(running.stdout() + running.stderr()).toBe("mail to ada@example.org\n"));
  expect(await client.output("python3 locking.py")).toBe(pages);

  for (const name of ["localhost", "127.0.0.1", "[::1]", "locks.localhost"]) {
    await expectTrusted(client, name);
  }
  await expect(expectTrusted(client, "locks.example.org")).rejects.toThrow();
  locks.profile.push("export LOCKD_CONFIG_DIR=/etc/lockd");
  await locks.output(recipe("operations/security.md", "Host names"));
  await until(() => expectTrusted(client, "locks.example.org"));
});

/** Beyond the page: every module can be imported, and the calls with bytes and states work. */
const beyondThePage = `
import importlib, io, pkgutil, lockd_client
for module in pkgutil.walk_packages(lockd_client.__path__, "lockd_client."):
    importlib.import_module(module.name)
from lockd_client.api.attachments import attachments_attach
from lockd_client.api.backups.backups_restore import sync
from lockd_client.api.keys import keys_update
from lockd_client.types import File
lease = call(keys_acquire, models.KeysAcquireRequest(key="report", owner="web-2", block_seconds=-1))
held = dict(key="report", x_lease_id=lease.lease_id, x_txn_id=lease.txn_id,
            x_fencing_token=lease.fencing_token)
print(call(keys_update, {"n": 1}, **held).new_version)
print(call(attachments_attach, File(io.BytesIO(b"abc")), name="pdf", **held).attachment.size)
`;

test("a generated client takes a lock and a job", async (context) => {
  const bin = path.join(servicesHome, "generator/bin");
  if (!existsSync(path.join(bin, "openapi-python-client"))) {
    context.skip("needs openapi-python-client (scripts/service.sh install generator)");
  }
  const { url, lockd } = await serverOnManualClock();
  const env = { URL: url, PATH: `${bin}:${process.env.PATH}`, PYTHONDONTWRITEBYTECODE: "1" };
  const made = await sandbox.runProgram(["sh", "-ec", shellBlocks(generating).join("")], { env });
  const said = made.stdout + made.stderr;
  expect(made.code, said).toBe(0);
  const warned = [...said.matchAll(/^WARNING.*\n+(.*)/gm)].map(([, reason]) => reason);
  expect(warned.filter((reason) => !reason?.includes("multipart/related"))).toEqual([]);
  const ran = await sandbox.runProgram(["python3", "-c", generated + beyondThePage], { env });
  expect(ran).toEqual({ code: 0, stdout: "report of month 5 with token 1\n1\n3\n", stderr: "" });
  expect((await lockd.queues.list({})).queues.filter((one) => one.ready + one.inFlight)).toEqual(
    [],
  );
});
