/** The manual's ways out for an enrolled island whose certificates or machine are gone. */
import { copyFileSync, cpSync, readdirSync, renameSync, rmSync } from "node:fs";
import path from "node:path";
import { expect, type TestContext, test } from "vitest";
import { newKey, saveServerBundles } from "../../src/features/islands/security/enrolled-bundles.ts";
import { issueEnrolled } from "../../src/features/islands/security/issue-enrolled.ts";
import { publicKeyText } from "../../src/features/islands/security/token.ts";
import { readCa } from "../../src/security/bundle-file.ts";
import { until } from "../support/until.ts";
import { type Machine, machinesOf } from "./machines.ts";

const slow = { timeout: 600_000 };

const at = ({ directory }: Machine, file: string) => path.join(directory, file);

/** Two islands with a witness. The key `a` on us has a state. */
async function cluster(context: TestContext, isStoreApart = false) {
  const { eu, us, sandbox } = await machinesOf(context, ["eu", "us"]);
  const store = ["--store", `disk://${sandbox.directory}/us-store`];
  await eu.setUp("init", "eu", "--witness", `disk://${sandbox.directory}/witness`);
  await us.setUp("join", await eu.token("us"), ...(isStoreApart ? store : []));
  await us.output("run", "a", "--", "lockd", "mutate", "/n=1");
  return { eu, us, store };
}

async function expectData(us: Machine): Promise<void> {
  expect(JSON.parse(await until(() => us.output("get", "a", "--public")))).toEqual({ n: 1 });
}

/** Replaces the island's certificates by ones that expired a month ago. */
async function expire(machine: Machine, name: string, issuer: Machine): Promise<void> {
  const ca = readCa(at(issuer, "ca.pem"));
  const keys = [newKey(), newKey()];
  const holder = { role: "server", name, hosts: ["127.0.0.1"] } as const;
  const thenMs = Date.now() - 395 * 24 * 3_600_000;
  const issued = await issueEnrolled(ca, holder, keys.map(publicKeyText), thenMs);
  const certificates = { ...issued, ca: String(ca.certificate), revoked: [] };
  await saveServerBundles(at(machine, "server.pem"), certificates, keys);
}

test("a cluster comes back after all its certificates have expired", slow, async (context) => {
  const { eu, us } = await cluster(context);
  await Promise.all([eu.kill(), us.kill()]);
  await expire(eu, "eu", eu);
  await expire(us, "us", eu);
  await eu.serve();
  await until(() => eu.output("tc", "list"));
  const joined = await us.setUp("join", await eu.token("us", "--standby"));
  expect(joined).toMatchObject({ joined: true, voters: ["eu", "us", "witness"] });
  await until(() => eu.output("check", "islands"));
  await expectData(us);
});

test("an island changes its storage key, leaves, and gets its own CA", slow, async (context) => {
  const { eu, us } = await cluster(context);
  await us.output("auth", "new", "server", "--rotate-storage-key");
  await us.kill();
  await us.serve();
  await expectData(us);
  await until(() => eu.output("tc", "leave", "us", "--yes"));
  await us.output("auth", "new", "ca");
  for (const kind of ["server", "tcclient"]) await us.output("auth", "new", kind, "--force");
  await us.kill();
  await us.serve();
  await expectData(us);
  await eu.output("connect", await us.token("--client", "pc"));
  await expectData(eu);
});

test("the first island is rebuilt from its two bundles", slow, async (context) => {
  const { eu, us } = await cluster(context);
  const clusterOn = async (one: Machine) =>
    JSON.parse(await one.output("tc", "list", "--json")).config.cluster_id;
  const id = await clusterOn(us);
  const oldHash = JSON.parse(await eu.output("tc", "list", "--json")).backend_hash;
  await eu.kill();
  const lost = readdirSync(eu.directory).filter((one) => !["ca.pem", "server.pem"].includes(one));
  for (const name of lost) rmSync(at(eu, name), { recursive: true });
  expect((await eu.run(["tc", "init", "eu", "--no-serve"])).code).toBe(2);
  copyFileSync(at(us, "islands.json"), at(eu, "islands.json"));
  await eu.setUp("init", "eu");
  // The other island may report a healthy cluster before it has noticed the empty store.
  await until(async () => expect(await clusterOn(eu)).toBe(id));
  await until(() => us.output("tc", "remove", oldHash, "--yes"));
  await until(() => us.output("check", "islands"));
});

test("another island is rebuilt from server.pem, and joins anew", slow, async (context) => {
  const { eu, us } = await cluster(context);
  await us.kill();
  const lost = readdirSync(us.directory).filter((one) => one !== "server.pem");
  for (const name of lost) rmSync(at(us, name), { recursive: true });
  await until(() => eu.output("tc", "leave", "us", "--yes"));
  expect(await us.setUp("join", await eu.token("us"))).toMatchObject({ joined: true });
  await until(() => eu.output("check", "islands"));
  expect(JSON.parse(await us.output("tc", "list", "--json")).config.voters).toHaveLength(3);
});

test("another island is rebuilt from server.pem on its store", slow, async (context) => {
  const { eu, us, store } = await cluster(context, true);
  await us.kill();
  const lost = readdirSync(us.directory).filter((one) => one !== "server.pem");
  for (const name of lost) rmSync(at(us, name), { recursive: true });
  const flags = [...store, "--storage-key", at(us, "server.pem")];
  const joined = await us.setUp("join", await eu.token("us", "--standby"), ...flags);
  expect(joined).toMatchObject({ joined: true });
  await until(() => eu.output("check", "islands"));
  await expectData(us);
});

test(
  "a lost island that returns is set apart, and its replacement stays",
  slow,
  async (context) => {
    const { eu, us, ap, eu2, sandbox } = await machinesOf(context, ["eu", "us", "ap", "eu2"]);
    const store = `${sandbox.directory}/eu-store`;
    const witness = `disk://${sandbox.directory}/witness`;
    await eu.output("run", "first", "--store", `disk://${store}`, "--", "true");
    cpSync(store, `${store}.new`, { recursive: true });
    await eu.setUp("init", "eu", "--witness", witness, "--store", `disk://${store}`);
    await us.setUp("join", await eu.token("us"));
    await ap.setUp("join", await eu.token("ap"));
    await until(() => expect(us.files()["islands.json"]).toMatch(/holds_?ca/i));
    await eu.kill();
    const left = await us.run(["tc", "leave", "eu", "--yes"]);
    expect(left.stderr).toMatch(/lockd tc leave eu --finish.*restore the backup of ca\.pem/s);
    expect((await us.run(["doctor"])).stdout).toContain("can neither invite nor renew");
    copyFileSync(at(eu, "ca.pem"), at(us, "ca.pem"));
    expect((await us.run(["doctor"])).stdout).not.toContain("can neither invite nor renew");

    // The replacement's store has the same hash, like one from before 0.7.0 at the same path.
    renameSync(store, `${store}.old`);
    renameSync(`${store}.new`, store);
    await eu2.setUp("join", await us.token("eu"), "--store", `disk://${store}`);
    await eu2.kill();
    renameSync(store, `${store}.new`);
    renameSync(`${store}.old`, store);
    await eu.serve();
    await until(async () => expect(await eu.output("tc", "list")).toContain("leave eu --finish"));
    const listOn = async (one: Machine) => JSON.parse(await one.output("tc", "list", "--json"));
    const { config } = await listOn(us);
    expect(config.islands).toContain((await listOn(eu)).backend_hash);
    expect(await us.output("tc", "leave", "eu", "--finish")).toContain("now serves by itself");
    expect(await listOn(eu)).toMatchObject({ left: "island" });
    expect((await listOn(us)).config).toEqual(config);
    await eu.kill();
    renameSync(store, `${store}.old`);
    renameSync(`${store}.new`, store);
    await eu2.serve();
    await until(() => us.output("check", "islands"));
    for (const unknown of [eu.url, "usa"]) {
      expect(await us.run(["tc", "leave", unknown, "--yes"])).toMatchObject({ code: 2 });
    }
    const second = await us.output("tc", "leave", "eu", "--yes", "--json");
    expect(JSON.parse(second)).toMatchObject({ holds_ca: false });
  },
);

test("an island that has left is told to join with a token", slow, async (context) => {
  const { eu, us } = await cluster(context);
  await until(() => eu.output("tc", "leave", "us", "--yes"));
  const token = await eu.token("us");
  const before = us.files();
  for (const [words, code, text] of [
    [[], 2, "lockd tc join TOKEN"],
    [["--endpoint", eu.url], 8, "lockd tc join TOKEN"],
    [[token], 2, "stop the server of us first"],
  ] as const) {
    const refused = await us.run(["tc", "join", ...words]);
    expect(refused).toMatchObject({ code, stderr: expect.stringContaining(text) });
  }
  expect(us.files()).toEqual(before);
  expect(await us.output("tc", "list")).toContain("has left its cluster");
  await us.kill();
  expect(await us.setUp("join", token)).toMatchObject({ joined: true });
  await expectData(us);
});

test.for(["left", "left while down", "expired"])(
  "join --no-serve needs a new token once the island has %s",
  slow,
  async (fate, context) => {
    const { eu, us, sandbox } = await machinesOf(context, ["eu", "us"]);
    await eu.setUp("init", "eu", "--witness", `disk://${sandbox.directory}/witness`);
    const first = await eu.token("us");
    await us.setUp("join", first);
    const join = (token: string) => us.run(["tc", "join", token, "--no-serve"]);
    expect((await join(first)).code).toBe(0);
    if (fate !== "left") await us.kill();
    if (fate === "expired") await expire(us, "us", eu);
    else await until(() => eu.output("tc", "leave", "us", "--yes"));
    const stderr = expect.stringContaining("needs a new token");
    expect(await join(first)).toEqual({ code: 8, stdout: "", stderr });
    const second = await eu.token("us", ...(fate === "expired" ? ["--standby"] : []));
    expect((await join(second)).code).toBe(0);
    await eu.kill();
    expect((await join(second)).code).toBe(0);
  },
);

test(
  "tc leave with another server's bundle fails before it removes a member",
  slow,
  async (context) => {
    const { eu, us } = await cluster(context);
    await until(() => us.output("check", "islands"));
    const mistaken = await eu.run(["tc", "leave", "--island", "us"]);
    expect([mistaken.code, mistaken.stderr]).toEqual([2, expect.stringContaining("tc leave us")]);
    const named = await us.run(["tc", "leave", "--endpoint", eu.url, "--server-name", "127.0.0.1"]);
    expect([named.code, named.stderr]).toEqual([2, expect.stringContaining("has not left")]);
    const log = (await us.kill("SIGTERM"))?.stderr;
    expect(log).toContain("tc.cluster.member.joined");
    expect(log).not.toContain("tc.cluster.member.left");
    const stopped = await us.run(["tc", "leave", "--endpoint", eu.url]);
    expect(stopped).toMatchObject({ code: 0, stdout: `${eu.url}\n` });
  },
);

test(
  "the bundle of an island's server makes it leave from another machine",
  slow,
  async (context) => {
    const { eu, us } = await cluster(context);
    const left = await eu.output(
      "tc",
      "leave",
      "--island",
      "us",
      "--server-bundle",
      at(us, "server.pem"),
    );
    expect(left).toBe(`${eu.url}\n`);
  },
);
