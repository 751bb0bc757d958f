/** Clusters that `tc init`, `tc join TOKEN` and `connect` have set up, as processes. */

import { once } from "node:events";
import { readFileSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import path from "node:path";
import { expect, type TestContext, test } from "vitest";
import { createClient } from "../../src/index.ts";
import { until } from "../support/until.ts";
import { type Machine, machinesOf } from "./machines.ts";

const slow = { timeout: 300_000 };

/** Two islands with a witness, and an ordinary client. */
async function cluster(context: TestContext) {
  // The newcomer's address sorts first, so that it would be the one to bootstrap a cluster.
  const all = await machinesOf(context, ["us", "eu", "ap", "pc"]);
  const { eu, us, pc, sandbox } = all;
  await eu.setUp("init", "eu", "--witness", `disk://${sandbox.directory}/witness`);
  const joined = await us.setUp("join", await eu.token("us"));
  expect(joined).toMatchObject({ island: "us", joined: true, voters: ["eu", "us", "witness"] });
  await pc.output("connect", await eu.token("--client", "pc"));
  return all;
}

async function listOn(machine: Machine) {
  return JSON.parse(await machine.output("tc", "list", "--json"));
}

async function untilHealthy(...machines: readonly Machine[]): Promise<void> {
  for (const one of machines) await until(() => one.output("check", "islands"));
}

/** Warnings about the machine, such as its disk, are not the set-up's. */
async function expectSound(machine: Machine): Promise<void> {
  const report = await until(() => machine.output("doctor"));
  expect(report).toMatch(/^ok +islands /m);
  expect(report).not.toMatch(/^warn\w* +(certificate|encryption|islands|config|credentials) /im);
}

/** Adds 1 to `n` in both keys, in one transaction. */
async function count(pc: Machine, first: string, second: string): Promise<void> {
  const add = (key: string) => `lockd mutate -k ${key.replace("@", " --island ")} /n=+1`;
  const [key = "", island = ""] = first.split("@");
  const script = `${add(first)} && ${add(second)}`;
  await pc.output("run", key, "--island", island, "--also", second, "--", "sh", "-c", script);
}

async function expectCount(pc: Machine, address: string, n: number): Promise<void> {
  const [key = "", island = ""] = address.split("@");
  const read = () => pc.output("get", key, "--public", "--island", island);
  await until(async () => expect(JSON.parse(await read())).toEqual({ n }));
}

test(
  "islands restart without flags in any order, also with an empty store",
  slow,
  async (context) => {
    const { eu, us, pc } = await cluster(context);
    const { config, backend_hash: oldHash } = await listOn(eu);
    const { cluster_id: id } = config;
    let n = 0;
    for (const order of [
      [us, eu],
      [eu, us],
    ]) {
      await Promise.all([eu.kill(), us.kill()]);
      for (const machine of order) await machine.serve();
      await untilHealthy(eu, us);
      await count(pc, "a@eu", "b@us");
      await expectCount(pc, "b@us", ++n);
    }
    for (const machine of [eu, us]) {
      await expectSound(machine);
    }

    await Promise.all([eu.kill(), us.kill()]);
    rmSync(path.join(eu.directory, "store"), { recursive: true });
    await eu.serve();
    await until(async () => expect((await listOn(eu)).awaited).toEqual([us.url]));
    expect((await listOn(eu)).config).toBeUndefined();
    await us.serve();
    // The empty store is a new island. The old one can be removed once its vote has passed on.
    await until(() => us.output("tc", "remove", oldHash, "--yes"));
    await untilHealthy(eu, us);
    expect((await listOn(eu)).config.cluster_id).toBe(id);
    await count(pc, "a@eu", "b@us");
    await expectCount(pc, "b@us", 3);
  },
);

test("no key is on two machines, and no token is in a file or log", slow, async (context) => {
  const { eu, us, ap, pc } = await cluster(context);
  const token = await eu.token("ap");
  const joined = await ap.setUp("join", token);
  expect(joined.voters).toEqual(["eu", "us", "witness"]);
  const secret = /-----BEGIN (?:PRIVATE KEY|KRYPT-SYSTEM-ROOT-KEY)-----\n(.*?)-----END/gs;
  const texts = [eu, us, ap, pc].map((one) => Object.values(one.files()).join("\n"));
  const keys = texts.map((text) => [...new Set([...text.matchAll(secret)].map(([, key]) => key))]);
  expect(keys.map(({ length }) => length)).toEqual([4, 3, 3, 1]);
  expect(new Set(keys.flat()).size).toBe(11);
  const logs = await Promise.all([eu, ap].map((one) => one.kill()));
  expect(JSON.stringify([texts, logs])).not.toContain(token.split("/")[1]);
});

test(
  "an ordinary client commits while the leader is dead, but cannot coordinate",
  slow,
  async (context) => {
    const { eu, us, ap, pc } = await cluster(context);
    await ap.setUp("join", await eu.token("ap"));
    await untilHealthy(eu, us, ap);
    for (const words of [
      ["tc", "vote", "eu"],
      ["tc", "leave", "us", "--yes"],
    ]) {
      const refused = await pc.run(words);
      expect(refused.stderr).toMatch(/tc_forbidden.*invite --client NAME --coordinator --rw-all/s);
      expect(refused.code).toBe(7);
    }
    const islands = { eu, us, ap };
    const { leader_endpoint: leader } = await listOn(pc);
    const [[one, first] = [], [two] = []] = Object.entries(islands).filter(
      ([, { url }]) => url !== leader,
    );
    const bundlePath = path.join(pc.directory, "client.pem");
    const lockd = createClient({ endpoints: first?.url ?? "", bundlePath });
    context.onTestFinished(() => lockd.close());
    const commitThreeWays = async (): Promise<void> => {
      await count(pc, `a@${one}`, `b@${two}`);
      await lockd.transaction(
        async (tx) => {
          await (await tx.acquire("a")).mutate("/n=+1");
          await (await tx.on(two ?? "").acquire("b")).mutate("/n=+1");
        },
        { islands: true },
      );
      await pc.output("enqueue", "jobs", "-d", "x", "--island", one ?? "");
      const job = `lockd run b --island ${two} -- lockd mutate /n=+1`;
      const work = [
        "work",
        "jobs",
        "--island",
        one ?? "",
        "--transaction",
        "--islands",
        "--max",
        "1",
      ];
      await pc.output(...work, "--", "sh", "-c", job);
    };
    await commitThreeWays();
    await Object.values(islands)
      .find(({ url }) => url === leader)
      ?.kill();
    await commitThreeWays();
    await expectCount(pc, `a@${one}`, 4);
    await expectCount(pc, `b@${two}`, 6);
  },
);

test("a client that may not decide by id is led to a release", slow, async (context) => {
  const { eu, us, pc } = await cluster(context);
  await untilHealthy(eu, us);
  for (const [verb, release] of [
    ["commit", "lockd release KEY"],
    ["rollback", "lockd release KEY --rollback"],
  ] as const) {
    const script = `eval "$(lockd txn begin --islands)"
      eval "$(lockd acquire a --island eu)"; lockd mutate /n=+1
      eval "$(lockd acquire b --island us)"; lockd mutate /n=+1
      lockd txn ${verb} || echo "refused with $?"
      ${release.replace("KEY", "a")}`;
    const { code, stdout, stderr } = await pc.shell(`set -e; ${script}`);
    expect(code, stderr).toBe(0);
    expect(stdout).toContain("refused with 7");
    expect(stderr).toContain(`next: run \`${release}\``);
    await expectCount(pc, "a@eu", 1);
    await expectCount(pc, "b@us", 1);
  }
});

test("a coordinator's token allows tc vote", slow, async (context) => {
  const { eu, pc } = await machinesOf(context, ["eu", "pc"]);
  await eu.setUp("init", "eu");
  const input = await eu.output("tc", "invite", "--client", "admin", "--coordinator", "--rw-all");
  await pc.run(["connect"], { input });
  expect(await pc.output("tc", "vote", "eu")).toContain("voters   eu\n");
  await pc.output("run", "a", "--", "lockd", "mutate", "/n=+1");
});

test("a standby gets its island's storage key, and takes over", slow, async (context) => {
  const { eu, us, us2, sandbox } = await machinesOf(context, ["eu", "us", "us2"]);
  const store = ["--store", `disk://${sandbox.directory}/shared?shared=1`, "--ha-lease-ttl", "5s"];
  await eu.setUp("init", "eu", "--witness", `disk://${sandbox.directory}/witness`);
  await us.setUp("join", await eu.token("us"), ...store);
  await untilHealthy(us);
  await expectSound(us);
  await us.output("run", "b", "--", "lockd", "mutate", "/n=+1");
  await us.output("auth", "export-storage-key", "--out", "us.key");
  await eu.output("auth", "export-storage-key", "--out", "eu.key");
  expect(readFileSync(`${sandbox.directory}/us.key`, "utf8")).not.toMatch(/PRIVATE|CERTIFICATE/);
  const token = await eu.token("us", "--standby");
  for (const [words, text] of [
    [store, "needs --storage-key"],
    [["--storage-key", "us.key"], "the --store of its island"],
    [[...store, "--storage-key", "eu.key"], "which this server lacks"],
  ] as const) {
    const refused = await us2.run(["tc", "join", token, "--listen", us2.address, ...words]);
    expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining(text) });
  }
  const joined = await us2.setUp("join", token, ...store, "--storage-key", "us.key");
  expect(joined).toMatchObject({ island: "us", joined: true });
  await us.kill();
  await expectCount(eu, "b@us", 1);
  await until(() => count(eu, "a@eu", "b@us"));
});

test(
  "join names an address that is unreachable, and resumes with a correct one",
  slow,
  async (context) => {
    const { eu, us, wrong, sandbox } = await machinesOf(context, ["eu", "us", "wrong"]);
    const closing = createServer((socket) => socket.destroy()).listen(
      Number(new URL(wrong.url).port),
      "127.0.0.1",
    );
    context.onTestFinished(() => void closing.close());
    await once(closing, "listening");
    await eu.setUp("init", "eu", "--witness", `disk://${sandbox.directory}/witness`);
    const env = { LOCKD_TOKEN: await eu.token("us") };
    const words = ["tc", "join", "--listen", us.address, "--self"];
    const failed = await us.run([...words, wrong.url, "--wait", "2s"], { env });
    expect(failed.stderr).toContain(`${eu.url} cannot reach ${wrong.url}`);
    expect(failed.code).toBe(8);
    expect((await us.run([...words, us.url, "--no-serve"], { env })).code).toBe(0);
    // The witness is named although the first island restarts before the admission.
    await eu.kill();
    await Promise.all([us.serve(), eu.serve()]);
    await until(async () => expect((await listOn(us)).config.voters).toHaveLength(3));
    await untilHealthy(eu, us);
    for (const one of [eu, us]) expect(JSON.stringify(one.files())).not.toContain(wrong.address);
  },
);

test(
  "join refuses the directory of another island or CA, and keeps the token",
  slow,
  async (context) => {
    const { eu, us, ap, other } = await machinesOf(context, ["eu", "us", "ap", "other"]);
    await eu.setUp("init", "eu");
    await other.output("tc", "init", "other", "--no-serve", "--listen", other.address);
    const prepare = (token: string, { address }: Machine) => [
      "tc",
      "join",
      token,
      "--no-serve",
      "--listen",
      address,
    ];
    await us.output(...prepare(await eu.token("us"), us));
    const token = await eu.token("ap");
    // The running server adds its cluster to this file some seconds after its start.
    await until(() => eu.files()["islands.json"]?.includes('"epoch"'));
    for (const [machine, text] of [
      [us, "belongs to another island"],
      [other, "another CA"],
      [eu, "made the token"],
    ] as const) {
      const before = machine.files();
      const { code, stderr } = await machine.run(prepare(token, machine));
      expect([code === 0, stderr]).toEqual([false, expect.stringContaining(text)]);
      expect(machine.files()).toEqual(before);
    }
    expect((await us.run(["tc", "init", "us"])).stderr).toContain("has joined a cluster");
    await ap.output(...prepare(token, ap));
  },
);

test(
  "connect works for a bootstrapped server, which init then makes an island",
  slow,
  async (context) => {
    const { eu, us, pc, sandbox } = await machinesOf(context, ["eu", "us", "pc"]);
    const store = `disk://${eu.home}/data`;
    const words = ["serve", "--bootstrap", eu.directory, "--store", store, "--listen", eu.address];
    const server = sandbox.start(words, { env: eu.env });
    context.onTestFinished(() => void server.child.kill("SIGKILL"));
    await server.waitForStderr('"network":"tcp"');
    await pc.output("auth", "new", "ca");
    await pc.output("auth", "new", "client");
    await pc.output("context", "add", "old", "--store", `disk://${pc.home}/old`, "--use");
    const before = pc.files();
    const printed = await pc.output("connect", await eu.token("--client", "pc"));
    expect(printed).toContain(`Connected to ${eu.url} with default=rw.\n`);
    expect(printed).toContain("lockd context use old");
    expect(pc.files()).toMatchObject({
      ...before,
      "contexts.json": expect.stringContaining(`${pc.home}/old`),
    });
    await pc.output("run", "a", "--", "lockd", "mutate", "/n=+1");
    // A new token renews the same bundle.
    const first = pc.files();
    await pc.output("connect", await eu.token("--client", "pc"));
    const second = pc.files();
    const onlyIn = (files: typeof first, others: typeof first) =>
      Object.keys(files)
        .filter((name) => files[name] !== others[name])
        .sort();
    // The progress file of the new token replaces that of the old one.
    const renewed = [expect.stringMatching(/^\.enrolment-.+\.pem$/), "connect-127.0.0.1.pem"];
    expect([onlyIn(first, second), onlyIn(second, first)]).toEqual([renewed, renewed]);
    const [progress = ""] = onlyIn(second, first);
    expect(second[progress]).not.toContain("PRIVATE KEY");
    server.child.kill("SIGKILL");
    await server.ended;

    const ca = eu.files()["ca.pem"];
    expect(await eu.setUp("init", "eu")).toMatchObject({ store, self: eu.url });
    expect(eu.files()["ca.pem"]).toBe(ca);
    await us.setUp("join", await eu.token("us"));
    await count(pc, "a@eu", "b@us");
    await expectCount(pc, "a@eu", 2);
  },
);
