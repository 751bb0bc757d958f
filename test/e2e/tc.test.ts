import { mkdirSync, writeFileSync } from "node:fs";
import { describe, expect, it, type TestContext } from "vitest";
import { connect } from "../../src/cli/connection/connect.ts";
import { decideAtLeader } from "../../src/features/islands/cli/decide-across.ts";
import { IslandSites, type Site } from "../support/served-islands.ts";
import { until } from "../support/until.ts";
import { type ProcessResult, Sandbox } from "./sandbox.ts";

const islandNames = ["eu", "us"];

/** An operator's machine, which names two islands with a CA each, and only their client bundles. */
async function operator(context: TestContext) {
  const sites = await IslandSites.make(context, { count: 2, ownCas: true });
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const islands = islandNames.map((name, at) => {
    return [name, { server: sites.site(at).url, bundle: sites.site(at).clientBundle }];
  });
  const directory = sandbox.env.LOCKD_CONFIG_DIR ?? "";
  mkdirSync(directory, { recursive: true });
  const client = { islands: Object.fromEntries(islands) };
  writeFileSync(`${directory}/config.yaml`, JSON.stringify({ client }));
  const lockd = (line: string, env = {}): Promise<ProcessResult> =>
    sandbox.run(line.split(" "), { env });
  const json = async (line: string, env = {}) => {
    const { code, stdout, stderr } = await lockd(`${line} --json`, env);
    expect(code, stderr).toBe(0);
    return JSON.parse(stdout);
  };
  return { sites, sandbox, lockd, json };
}

const failed = (code: number, text: string) => ({ code, stderr: expect.stringContaining(text) });

/** What a commit falls back on when the server that it asked cannot reach the leader. */
async function commitAtLeader({ url, directory }: Site, leader: string): Promise<void> {
  const env = { LOCKD_CONFIG_DIR: directory };
  const input = { flags: { server: url }, typed: new Set(["server"]), env, takesTcBundle: true };
  const connection = await connect(input);
  const { lockd } = connection;
  try {
    // Nothing is recorded under such a lease, so only the request says on which island the key is.
    const lease = await lockd.acquire({ key: "c", owner: "me", ttlSeconds: 600 });
    await lockd.update(lease, Buffer.from("1"));
    const participants = [{ namespace: "default", key: "c" }];
    const request = { txnId: lease.txnId, state: "commit", participants };
    await until(async () => {
      const result = await decideAtLeader({ input, connection }, leader, request, {});
      expect(result?.state).toBe("commit");
    });
    await until(async () => expect((await lockd.describe({ key: "c" })).version).toBe(1));
  } finally {
    await lockd.close();
  }
}

describe("two islands from a shell", () => {
  it("are joined, get a witness, and commit one transaction", async (context) => {
    const { sites, sandbox, lockd, json } = await operator(context);
    const alone = { "tc-join": "" };
    const [eu, us] = await Promise.all([sites.start(0, alone), sites.start(1, alone)]);
    const atUs = { LOCKD_CONFIG_DIR: us.directory };
    const joined = await json(`tc join --self ${us.url} --endpoint ${eu.url}`, atUs);
    expect(joined.endpoints).toEqual([eu.url, us.url]);
    await sites.untilJoined();

    const { leader_endpoint: leader } = await until(() => json("tc leader --island eu"));
    const follower = leader === eu.url ? "us" : "eu";
    const voted = await lockd(`tc vote eu ${us.url} ${sites.witnessUrl} --island ${follower}`);
    expect(voted.stdout, voted.stderr).toContain(`voters   eu, us, ${sites.witnessUrl}\n`);

    await until(async () => {
      const { code, stdout } = await lockd("check islands --island us");
      expect([code, stdout]).toEqual([0, expect.stringContaining("ISLANDS OK")]);
    });

    await commitAtLeader(follower === "us" ? us : eu, leader);

    const script = await sandbox.runScript(`
      export LOCKD_CLIENT_RETRIES=30
      eval "$(lockd txn begin --islands --island eu)"
      eval "$(lockd acquire a --island eu --ttl 10m)"; echo 1 | lockd update
      eval "$(lockd acquire b --island us --ttl 10m)"; echo 2 | lockd update
      lockd txn prepare -p a@ue || echo "typo $?"
      lockd txn commit -p a@eu`);
    expect(script.stdout, script.stderr).toMatch(/typo 2\ntxn_id=\w+ state=commit\n$/);
    await until(async () => {
      const txnId = /txn_id=(\w+)/.exec(script.stdout)?.[1];
      const { stdout } = await lockd(`txn explain ${txnId} --island us`);
      for (const key of ["default:a@eu", "default:b@us"]) expect(stdout).toContain(key);
    });
    await until(async () => {
      const { code, stdout } = await lockd("describe a --all-islands");
      const parts = { eu: { version: 1 }, us: { error: "not_found" } };
      expect({ code, ...JSON.parse(stdout) }).toMatchObject({ code: 3, ...parts });
    });

    const mistaken = await lockd(`tc leave --endpoint ${eu.url}`, atUs);
    expect(mistaken).toMatchObject({ code: 2, stdout: "" });
    expect(mistaken.stderr).toMatch(/has not left.* lockd tc leave ISLAND\n/);

    const left = await json(`tc leave --endpoint ${us.url}`, atUs);
    expect(left.endpoints).not.toContain(us.url);
    expect((await lockd(`tc leave --endpoint ${us.url}`, atUs)).code).toBe(0);
    const lists = await json("tc list --all-islands");
    expect(lists.eu.endpoints).toEqual([eu.url]);
    expect(lists.us.advice).toContain("has left");
    const back = await json(`tc announce --self ${us.url} --endpoint ${us.url}`, atUs);
    expect(back.endpoints).toContain(us.url);
  });

  it("go on without the only voter, as the operator decides", async (context) => {
    const { sites, sandbox, lockd, json } = await operator(context);
    const [eu] = await sites.startAll();
    const script = await sandbox.runScript(`
      export LOCKD_CLIENT_RETRIES=30
      eval "$(lockd txn begin --islands)"; echo $LOCKD_CLIENT_TXN_ID
      eval "$(lockd acquire a --island us --ttl 10m)"; echo 1 | lockd update >/dev/null
      eval "$(lockd txn begin --islands)"; echo $LOCKD_CLIENT_TXN_ID
      eval "$(lockd acquire b --island us --ttl 10m)"; echo 2 | lockd update >/dev/null`);
    expect(script.code, script.stderr).toBe(0);
    const [forced, open] = script.stdout.split("\n");
    await eu?.stop();

    const resolve = `txn resolve ${forced} rollback --island us`;
    expect(await lockd(resolve)).toMatchObject(failed(8, `--force ${forced} would rollback`));
    expect(await lockd(`${resolve} --force ${open}`)).toMatchObject(failed(2, "once more"));
    expect(await json(`${resolve} --force ${forced}`)).toMatchObject({ heuristic: true });

    expect(await lockd("tc remove eu --island us")).toMatchObject(failed(2, "say --yes"));
    expect(await lockd("tc recover --island us")).toMatchObject(failed(2, "say --yes"));
    const listed = await lockd("tc recover --island us --yes");
    expect(listed).toMatchObject({ code: 4, stdout: `${open}  default:b@us\n` });
    const recovered = await lockd(`tc recover --island us --yes --commit ${open}`);
    expect(recovered.stdout, recovered.stderr).toContain("islands  us\nvoters   us\n");
    const described = () => sites.client(1).describe({ key: "b" });
    await until(async () => expect(await described()).toMatchObject({ version: 1 }));
  });

  it("let a client of one namespace decide an unknown id, while alone", async (context) => {
    const { sites, sandbox, json } = await operator(context);
    const { ca, url } = await sites.start(0, { "tc-join": "", self: "" });
    const bundle = `${sandbox.directory}/narrow.pem`;
    writeFileSync(bundle, (await ca.client({ orders: "rw" })).pem);
    const { txn_id: txnId } = await json("txn begin");
    const decided = await json(`txn rollback ${txnId} --server ${url} --bundle ${bundle}`);
    expect(decided.state).toBe("rollback");
  });
});
